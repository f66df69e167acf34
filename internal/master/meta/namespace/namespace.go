// Package namespace decides the file system operations of the masters: given
// a transaction over the state, the leader's time and an operation, it makes
// the key writes, the reply and a line for the change log. Volumes, inodes,
// names, attributes, layouts of files, and the queues of what is left to do in
// the background (orphans, layers to delete, cuts) are its records.
//
// It is not a server: it has no clock, no randomness, no goroutine, and keeps
// nothing between calls, so ten million inodes need no memory. Exactly-once
// and sessions are meta's and meta/session's.
//
// Local invariants:
//
//	N-1  An operation that fails has written nothing: every function checks
//	     first and writes last. Operations on buckets run on a key.Buffer instead.
//	N-2  A name is one dentry key and one cookie key that agree on inode, type
//	     and cookie.
//	N-3  An inode's Nlink is its names (of a directory: 2 plus its
//	     subdirectories, 0 once removed). The first name is in the inode's
//	     home, each other has a link key.
//	N-4  Directories form a tree: following home leads to the volume's root.
//	N-5  A volume's usage counts its inodes, orphans included, and the sizes
//	     of its regular files; a project's those of its own and of the projects
//	     within it.
//	N-6  What is in a directory is of its project, or the directory of a project
//	     within that, unless the directory is marked to be counted again. A file
//	     with names in several projects is of one of them.
//	N-7  A layer with a record lies over its parent's, which names it. It is the
//	     head of one file, or frozen with one or two layers over it; with one it
//	     is marked to be merged.
//	N-8  A file without a name is an orphan, an entry in an index of a bucket, or a
//	     file of a multipart upload. Its hold counts its index entries. A holder of
//	     data for snapshots has no name either, and is not counted.
//	N-9  Inodes, dentries, cookies, links and extended attributes are written only
//	     by op.set and op.unset, which save their old values for snapshots.
//	     Holds and the indexes of versions and unmapped objects use op.setBucketKey.
//	N-10 A trashed inode is the other exception to N-8 and N-5. It has an entry in
//	     the trash, belongs to no project and counts in no usage.
//	N-11 The pools of a volume include the pool of each of its layouts and assignments.
//	     Each of them has the key pool-volume, so it cannot be deleted.
//	N-12 In a volume with user or group quotas, each inode of N-5 also counts towards
//	     its user and its group, unless the initial count has yet to visit it.
//
// Errors follow the precedence of Linux's VFS, so that a program sees the
// errno it would see on a local file system.
package namespace

import (
	"errors"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CookieFirst is the cookie of the first name made in a directory; those
// below it are free for "." and "..".
const CookieFirst = 3

// XattrsMax limits the extended attributes of one inode, except for uncountedXattrs.
const XattrsMax = 1024

// OpenTable tells who has a file open: the leader's memory. While it is not
// complete yet (a new leader still collecting hellos) it answers true.
type OpenTable interface {
	// IsOpen tells whether any session has the inode open.
	IsOpen(ino ashlar.Inode) bool
	// OpenElsewhere tells whether a session other than by has it open.
	OpenElsewhere(ino ashlar.Inode, by ashlar.SessionID) bool
}

// Placer chooses groups for new data of a pool: at most n, at least one
// unless it fails. The same seed and state give the same choice. If all are full it
// fails with NoSpace and returns some nevertheless.
type Placer interface {
	Choose(pool uint32, n int, seed uint64) ([]ashlar.PGID, error)
}

// Space tells a pool's space in bytes of user data.
type Space interface {
	Space(pool uint32) (total, free uint64)
	// FreeInodes returns how many more files with data the pool's disks can store, or math.MaxUint64.
	FreeInodes(pool uint32) uint64
	// Allow returns how much a session may have closed and not written, at any moment of
	// the next time.
	Allow(pool uint32, to ashlar.SessionID) (bytes uint64, d time.Duration)
}

// Env is what an evaluation knows beyond the state.
type Env struct {
	Now    int64 // time of day, in nanoseconds since 1970; goes back only if the masters' clocks were wrong
	Opens  OpenTable
	Placer Placer
	Space  Space
	// CutDone tells whether every group of a layer has recorded a generation
	// and cut; nil for no.
	CutDone func(ashlar.LayerID, ashlar.Generation) bool
	// Together has new files lie in the same group as those that their client made before
	// them: TogetherMax at most.
	Together bool
	// Uptime is the time for which the cluster has had a leader, in nanoseconds. It never jumps forward.
	Uptime int64
	// StepsMax, unless 0, lowers the limits on the work of one operation on a bucket. Tests set it.
	StepsMax int
	// Quotas, unless nil, records quotas that disappear with their directories.
	Quotas QuotaLog
	// Summarize, unless nil, asks the leader to call the function Summarize for a directory soon.
	Summarize func(ashlar.Inode)
	// Spreader, unless nil, gives large objects more than two segments.
	Spreader Spreader
	// Outgrown, unless nil, asks the leader to make the LimitCut of a file soon.
	Outgrown func(ashlar.Inode)
	// Sealed, unless 0, is the ID of the pending snapshot that the leader has taken for the operation.
	Sealed uint64
	// TrashRetention is the retention of a new volume's trash, in nanoseconds. 0 means no trash.
	TrashRetention int64
	// PutDocument writes a configuration record in the same transaction. Only a rollback uses it.
	PutDocument func(wire.Document) error
	// Discarded, unless nil, collects the data that the operation discards.
	Discarded *Discarded
}

// TogetherMax is how many files lie together: those of one directory on a disk (internal/chunkserver/chunkstore).
const TogetherMax = 128

// Call is one operation to evaluate.
type Call struct {
	Session ashlar.SessionID
	Cred    *ashlar.Cred
	Body    wire.Message
	By      *wire.Holder // the key that asks, nil for who administers
	// Client is as in wire.Operation.
	Client ashlar.Incarnation
	// Given is the number of the inode to be made, 0 for the next one.
	Given ashlar.Inode
}

// op is an evaluation under way.
type op struct {
	tx      key.Tx
	known   Known // instead of the inodes and names in tx, nil at the masters
	env     *Env
	session ashlar.SessionID
	cred    *ashlar.Cred
	name    string       // what errors say was tried
	note    []byte       // change-log line
	changed []*Inode     // put so far, in order
	given   ashlar.Inode // number of the inode to be made, 0 for the next one
	done    bool         // its client has done it already: no limit refuses it
	// predicted is set for a journal. Its client has computed the results too, and relies on them.
	predicted bool

	unprivileged bool         // user 0 has only the permissions that the files give it
	bucketRoot   ashlar.Inode // of the bucket on which an S3 request operates

	by       *wire.Holder // as in Call
	reserved Reserved     // of its numbers, those looked at last

	incarnation ashlar.Incarnation // of the client

	// What is counted towards quotas and the volume, written once at the end.
	volume    ashlar.VolumeID
	partition ashlar.Partition
	accounts  []*account
	marks     []marking
	damage    error   // an account, or a stack of layers, could not be read
	memory    *memory // nil: what is needed is allocated

	ownerAccounts *ownerAccounts // nil until a table is read
	quotaChanges  []QuotaChange
	summaryWork   summaryWork
	snapshotCache snapshotCache
	client        bool // the operation is a client's, not background work
	trashWork     trashWork
}

// Evaluate evaluates a call. handled is false, and nothing was done, for a
// body that is not namespace's. note is empty when nothing was changed.
func Evaluate(tx key.Tx, env *Env, call *Call) (reply wire.Message, note string, handled bool, err error) {
	o := &op{tx: tx, env: env, session: call.Session, cred: call.Cred, by: call.By, client: true}
	o.trashWork.now = env.Now
	o.incarnation = call.Client
	reply, handled, err = o.dispatch(call.Body)
	if !handled || err != nil {
		return nil, "", handled, err
	}
	marks := o.marks
	if err := o.settle(); err != nil {
		return nil, "", true, err
	}
	if err := o.quota().logQuotaChanges(); err != nil {
		return nil, "", true, err
	}
	if m, ok := call.Body.(*wire.Rename); ok && m.Flags&wire.RenameAcrossQuotas != 0 {
		if err := recountMoved(tx, marks); err != nil {
			return nil, "", true, err
		}
	}
	if e, ok := reply.(*wire.Entry); ok {
		o.also(e)
	}
	return reply, string(o.note), true, nil
}

func (o *op) dispatch(body wire.Message) (wire.Message, bool, error) {
	reply, ok, err := o.read(body)
	if ok {
		return reply, true, err
	}
	switch m := body.(type) {
	case *wire.SetAttr:
		reply, err = o.setAttr(m)
	case *wire.Make:
		reply, err = o.make(m)
	case *wire.Link:
		reply, err = o.link(m)
	case *wire.CloneTogether:
		reply, err = o.cloneTogether(m)
	case *wire.Clone:
		reply, err = o.clone(m)
	case *wire.CloneInto:
		reply, err = o.cloneInto(m)
	case *wire.Remove:
		reply, err = o.remove(m)
	case *wire.Rename:
		reply, err = o.rename(m)
	case *wire.SetXattr:
		reply, err = o.setXattr(m)
	case *wire.RemoveXattr:
		reply, err = o.removeXattr(m)
	case *wire.Reserve:
		reply, err = o.reserve(m)
	case *wire.Commit:
		reply, err = o.commit(m)
	case *wire.Commits:
		reply, err = o.commits(m)
	case *wire.Grow:
		reply, err = o.grow(m)
	case *wire.Accessed:
		reply, err = o.accessed(m)
	case *wire.Journal:
		reply, err = o.journal(m)
	case *wire.JournalCommit:
		reply, err = o.journalCommit(m)
	case *wire.Replay:
		reply, err = o.replay(m)
	case *wire.ReserveInodes:
		reply, err = o.reserveInodes(m)
	case *wire.SetVolume:
		reply, err = o.setVolume(m)
	case *wire.DeleteVolume:
		reply, err = o.deleteVolume(m)
	case *wire.SetQuota:
		reply, err = o.quota().setQuota(m)
	case *wire.SetOwnerQuota:
		reply, err = o.owners().setOwnerQuota(m)
	default:
		return o.dispatchFeatures(body)
	}
	return reply, true, err
}

// read dispatches the operations that carry no sequence.
func (o *op) read(body wire.Message) (reply wire.Message, ok bool, err error) {
	switch m := body.(type) {
	case *wire.Lookup:
		reply, err = o.lookup(m)
	case *wire.GetAttr:
		reply, err = o.getAttr(m)
	case *wire.FindHome:
		reply, err = o.findHome(m)
	case *wire.FindPath:
		reply, err = o.findPath(m)
	case *wire.Readlink:
		reply, err = o.readlink(m)
	case *wire.Readdir:
		reply, err = o.readdir(m)
	case *wire.Open:
		reply, err = o.open(m)
	case *wire.Release:
		reply = &wire.Empty{}
	case *wire.GetXattr:
		reply, err = o.getXattr(m)
	case *wire.ListXattr:
		reply, err = o.listXattr(m)
	case *wire.GetXattrs:
		reply, err = o.getXattrs(m)
	case *wire.StatFS:
		reply, err = o.quota().statFS(m.Inode, false)
	case *wire.StatSpace:
		reply, err = o.quota().statFS(m.Inode, true)
	case *wire.GetAllowance:
		reply, err = o.quota().getAllowance(m)
	case *wire.GetQuotas:
		reply, err = o.quota().getQuotas(m)
	case *wire.GetOwnerQuotas:
		reply, err = o.owners().getOwnerQuotas(m)
	case *wire.GetRoom:
		reply, err = o.owners().getRoom(m)
	case *wire.Access:
		reply, err = o.access(m)
	case *wire.FindVolume:
		reply, err = o.findVolume(m)
	case *wire.GetClock:
		reply = &wire.ClockReply{Cluster: o.env.Now}
	case *wire.GetJournalKinds:
		reply = &wire.JournalKinds{Kinds: wire.JournalLinks | wire.JournalXattrs}
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// fail returns the operation's error for a subject, such as a file name.
func (o *op) fail(kind ashlar.Kind, subject string) error {
	return ashlar.E(o.name, kind, subject, nil)
}

// reject returns the operation's error with a reason, which is printed after the kind.
func (o *op) reject(kind ashlar.Kind, reason string) error {
	return ashlar.E(o.name, kind, "", errors.New(reason))
}

// The change-log line is built by hand: it is made for every change.

func (o *op) say(s string) *op {
	if o.known != nil {
		return o
	}
	if n := len(o.note); n > 0 && o.note[n-1] != '\n' {
		o.note = append(o.note, ' ')
	}
	o.note = append(o.note, s...)
	return o
}

func (o *op) sayInode(ino ashlar.Inode) *op {
	if o.known != nil {
		return o
	}
	o.note = strconv.AppendUint(append(o.note, ' '), uint64(ino)&(1<<(64-ashlar.PartitionBits)-1), 10)
	return o
}

func (o *op) sayNumber(n uint64) *op {
	if o.known != nil {
		return o
	}
	o.note = strconv.AppendUint(append(o.note, ' '), n, 10)
	return o
}

func (o *op) sayName(dir ashlar.Inode, name string) *op {
	if o.known != nil {
		return o
	}
	o.sayInode(dir)
	o.note = strconv.AppendQuote(append(o.note, '/'), name)
	return o
}
