// Package chunkstore keeps chunks on one disk: a directory on a local file
// system. It stores, checks and returns blocks, remembers which of them may
// be torn after power was lost (I-8), and keeps what a member of a placement
// group must not forget: group records (I-4), generations (I-10) and writes
// in flight (I-4, I-7). It is not a protocol: it orders nothing, talks to no
// one, and whoever uses it serialises writes that overlap.
//
//	<dir>/disk        identity                       identity.go
//	<dir>/lock        held while the disk is open
//	<dir>/marks       log of dirty marks             marks.go
//	<dir>/groups      log of group records           groups.go
//	<dir>/catalog.log, catalog/   the chunks it must have   catalog.go
//	<dir>/inflight    table of writes, while the disk is not open   table.go
//	<dir>/chunks/<group>/<XX>/<layer>.<index>        names.go, format.go
//
// A layer may lie over another, and shows that where its blocks are absent
// (stack.go, merge.go, fold.go). Reads, writes of a part of a block, runs and syncs go down
// the stack; everything else is about one layer.
//
// The bytes of a block can be in an erasure-coded stripe on other disks (cold.go, release.go). The package
// reads them through a StripeReader, and otherwise treats such a block like any other.
//
// # What survives a crash
//
// Of the process (kill -9): every operation that returned, and every record
// in the in-flight table. A write cut short leaves blocks whose checksum may
// not match; it stands in the in-flight table. Of the machine: what
// SyncChunk, SyncLayer, SyncGroup, SetGroup, SetGeneration, Truncate, Cut and the
// deletes covered when they returned; of the rest, any chunk that may be torn
// is listed by Suspect until ClearSuspect. After an error of fsync or write
// nothing at all is served: the disk is lost. So it is after GiveUp, of a disk that
// does not answer; once it does, it can be opened anew, as after kill -9.
//
// # Lock order
//
//	audit.mu            one call of Audit
//	chunk.wmu           one writer of a chunk; opening it; second reads
//	  chunk.wmu         of the chunk in the layer below
//	  catalog.checkpointMu
//	  nameDir.syncMu    one sync of a directory
//	  nameDir.mu        names in one directory
//	  unsynced.mu       which chunks were written since their last sync
//	  Unresolved.writing   then marks.mu or Unresolved.mu
//	  marks.expireMu
//	  marks.mu, groups.order: held while their log is written anew
//	    unsynced.mu
//	    marks.spareMu
//	    journal.mu
//	    marks.suspectMu, groups.mu   never held while the disk is waited for
//	  catalog.listMu
//	  catalogLog.syncMu, catalogLog.mu
//	  catalog.mu        then only groups.mu
//	  chunk.mu          cached header and records; then marks.suspectMu
//	  handles.mu, dirs.mu, Inflight.mu, space.mu   leaves
package chunkstore
