// Package file makes files out of metadata and objects: the view that one
// mount or one SDK client has of a volume. It keeps names and attributes with
// the leader and bytes in objects, caches what it has leases on, buffers writes,
// and is coherent with other clients: what was done before a call returned on
// one is seen by a call that begins on another afterwards. It is not a kernel
// file system (fusefs), does not resolve paths (client) and knows nothing of
// replicas (object).
//
// An FS is the names and attributes of its volume (package metacache) and, here, the files
// that are open, with what was written to them. Imports go one way: names asks for open files
// through metacache.Files.
//
// # Writing
//
// A write is copied into extents of dirty data, bounded per file and per FS.
// Extents become writebacks: pieces of at most PieceSize that are on their way to
// the object and do not change any more. A writeback waits for every older writeback that
// it overlaps. Writebacks are made when a piece is full, when much is dirty, after
// FlushAge, and by Flush, Sync, Truncate and Close.
//
//	write -> extents (mutable) -> writebacks waiting -> writebacks in flight -> object
//	read  <- object, then the writebacks and extents above it, oldest first
//
// After data has been written, size and mtime are committed to the leader: at
// Flush, at Sync, when the lease is given back, and once in FlushAge while a
// file stays open. Data is always in the object before the commit that tells of
// it.
//
// A failed writeback is dropped and its error reported once to every handle that
// was open then, at its next Flush, Sync or Close, as Linux does.
//
// # What is lost
//
// With this process: writes to files that are still open. Closed files and metadata changes
// are in the spool, if the FS has one (spooled.go). With
// its session: only buffered changes that conflict with other clients' changes, and the locks
// and writes of files that others have locked since (resume.go, relock.go, metacache/replay.go).
// Each such loss is reported.
// Nothing for which Sync returned.
//
// With the power of the chunkservers: data that was not synced. FS.Sync and Close sync every
// file that was written here (syncall.go). Replacing a file syncs its new content (replace.go).
//
// # Lock order
//
//	FS.expiring         an expired session, or the end of a suspension; before files.mu
//	inode.io            writers share it, truncation holds it; of two files the lower inode's first
//	 inode.cloning      readers share it
//	  inode.commitMu    one Commit of a file at a time
//	    files.mu        the table of open files, who has them open, releases
//	      leases.mu     of package metacache: what is known under leases
//	    grants.mu       locks that are granted here
//	      leases.mu
//	    inode.mu        what one file is made of
//
// leases.mu, headrooms.mu and inode.mu are leaves but for drops.mu, of package metacache, too: none
// is taken under another, and no call that may block is made under any of these.
package file
