// Package meta is what the leader of the masters decides: given the state, an
// operation and the time it makes a batch of key writes, a reply and a line
// for the change log. Followers apply the batches and never run any of this.
//
// It is pure: no clock, disk, network, goroutine, randomness or order of a map
// decides anything, so the same state, environment and operation always give
// the same batch. It caches nothing; all state is in the Tx.
//
// meta itself holds the entry point for clients' operations, exactly-once
// (I-3) around them, and the identity of the cluster. The parts are packages:
//
//	meta/key        the key layout and how records are read and written
//	meta/namespace  volumes, inodes, names, attributes, layouts of files; below it buckets, snapshots and the trash
//	meta/session    sessions, kept results, fences
//	meta/lock       locks of files: who holds, who waits
//	meta/event      the event log
//	meta/nfsclient     clients of gateways: their hosts, notes and open files
//	meta/authority  the authority, and the keys of clients and nodes
//	meta/placement  pools, disks, placement groups
//	meta/document   small versioned records by name
//
// A Tx belongs to one evaluation at a time; there are no locks.
package meta

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The words of the parts that a caller of Evaluate needs.
type (
	// Tx is what an evaluation reads and writes.
	Tx = key.Tx
	// OpenTable tells who has a file open.
	OpenTable = namespace.OpenTable
	// Placer chooses groups for new data.
	Placer = namespace.Placer
	// Space tells a pool's space.
	Space = namespace.Space
	// NeedLayerChange is the error of an operation that waits for a layer change (I-10).
	NeedLayerChange = namespace.NeedLayerChange
)

// Namespace evaluates operations on files, buckets, snapshots and the trash. It keeps no state.
var Namespace = &namespace.Evaluator{
	Buckets:  bucket.FileHooks{},
	Handlers: []namespace.Handler{bucket.Dispatch, snapshot.Dispatch, trash.Dispatch},
}

// Env is what an evaluation knows beyond the state.
type Env struct {
	Now int64 // operation time, nanoseconds since 1970; never goes back
	// Ahead is how far Now is ahead of the time of day, because the masters' clocks were set back.
	Ahead  int64
	Opens  OpenTable
	Placer Placer
	Space  Space
	// Discarded is as in namespace.Env.
	Discarded *namespace.Discarded
	// LayerChangeDone tells whether every group of a layer has recorded a generation
	// and cut; nil for no.
	LayerChangeDone func(ashlar.LayerID, ashlar.Generation) bool
	// Together has new files lie together with others of their client.
	Together bool
	// Uptime is the time for which the cluster has had a leader, in nanoseconds. It never jumps forward.
	Uptime int64
	// StepsMax, unless 0, lowers the limits on the work of one operation on a bucket. Tests set it.
	StepsMax int
	// Quotas, unless nil, records quotas that disappear with their directories.
	Quotas namespace.QuotaLog
	// Summarize, unless nil, asks the leader to call bucket.Summarize for a directory soon.
	Summarize func(ashlar.Inode)
	// Spreader and Outgrown are as in namespace.Env.
	Spreader namespace.Spreader
	Outgrown func(ashlar.Inode)
	// Sealed is as in namespace.Env.
	Sealed uint64
	// TrashRetention is as in namespace.Env.
	TrashRetention int64
	// Sender is the capability of the program that has sent an operation of the operation table.
	Sender wire.Capability
	// Locks is who waits for locks; nil for a read, which sees nobody wait.
	Locks *lock.Queue
	// Cluster evaluates what is not the namespace's: pools, disks, nodes,
	// groups. Like Evaluate it writes nothing when it fails.
	Cluster func(tx Tx, now int64, body wire.Message) (reply wire.Message, note string, err error)
}

// Timestamp returns the time for everything that users see, such as the times of files.
func (e *Env) Timestamp() int64 { return e.Now - e.Ahead }

// Evaluate evaluates an operation of a client. A change that was answered
// before is answered the same again and changes nothing (I-3). note is one
// line for the change log, empty if nothing changed.
//
// When err is not nil, tx holds no write but the kept result of a change whose
// refusal is a result (EEXIST); the caller proposes tx's writes either way. Of
// an error of kind ashlar.Corrupt it discards them: a record is damaged. A
// *NeedLayerChange asks for a layer change, and a *lock.ExpiredHolder for the removal of an NFS client; see there.
func Evaluate(tx Tx, env *Env, o *wire.Operation) (reply wire.Message, note string, err error) {
	s, err := session.Live(tx, o.Session)
	if err != nil {
		return nil, "", err
	}
	if m, ok := o.Body.(*wire.Outcome); ok {
		reply, err := session.Outcome(tx, m)
		return reply, "", err
	}
	if !wire.Changes(o.Body) {
		reply, note, err = evaluate(tx, env, o) // a lock that is waited for is written without a sequence
		if note != "" {
			note = fmt.Sprintf("session %d: %s", uint64(o.Session), note)
		}
		return reply, note, err
	}
	reply, failure, done, err := session.Begin(tx, s, o.Seq, o.Lowest)
	if err != nil {
		return nil, "", err
	}
	if done && !vanished(tx, o.Body, reply) {
		return reply, "", failure
	}
	reply, note, err = evaluate(tx, env, o)
	if err == nil || session.IsResult(err) {
		session.Keep(tx, s, o.Seq, o.Lowest, reply, err)
	}
	if err != nil {
		return nil, "", err
	}
	if note != "" {
		note = fmt.Sprintf("session %d op %d: %s", uint64(o.Session), o.Seq, note)
	}
	return reply, note, nil
}

// vanished tells whether a kept result is a file that was made without a name and is
// gone. Its maker has not had the answer, told the next leader of no such file, and so
// nobody had it open. As nobody can have seen it, it is made anew.
func vanished(tx Tx, body, reply wire.Message) bool {
	for _, ino := range wire.Unnamed(body, reply) {
		if _, there := tx.Get(key.Inode(ino)); !there {
			return true
		}
	}
	return false
}

func evaluate(tx Tx, env *Env, o *wire.Operation) (wire.Message, string, error) {
	if o.For.ID != 0 {
		return evaluateFor(tx, env, o)
	}
	return evaluateBody(tx, env, o)
}

func evaluateBody(tx Tx, env *Env, o *wire.Operation) (wire.Message, string, error) {
	ns := namespace.Env{
		Now: env.Timestamp(), Opens: env.Opens, Placer: env.Placer, Space: env.Space, LayerChangeDone: env.LayerChangeDone, Together: env.Together,
		Uptime: env.Uptime, StepsMax: env.StepsMax, Quotas: env.Quotas, Summarize: env.Summarize,
		Spreader: env.Spreader, Outgrown: env.Outgrown, Sealed: env.Sealed,
		TrashRetention: env.TrashRetention, Discarded: env.Discarded,
	}
	call := namespace.Call{Session: o.Session, Cred: &o.Cred, Body: o.Body, By: o.By, Client: o.Client}
	if _, ok := o.Body.(wire.BucketMessage); ok && wire.Changes(o.Body) {
		return changeBucket(tx, &ns, &call, env.Sender)
	}
	switch m := o.Body.(type) {
	case *wire.RestoreTrash: // it has many steps too, and may restore objects
		return changeBucket(tx, &ns, &call, env.Sender)
	case *wire.CheckBase:
		return &wire.Empty{}, "", snapshot.CheckBase(tx, m)
	case *wire.ReportRestore: // the operation table adds the event
		return &wire.Empty{}, "restore reported", nil
	case *wire.GetImageWriter:
		w, err := loadImageWriter(tx, m.Inode)
		return w, "", err
	case *wire.SetImageWriter:
		note, err := setImageWriter(tx, env, m)
		return &wire.Empty{}, note, err
	}
	reply, note, handled, err := Namespace.Evaluate(tx, &ns, &call)
	if handled {
		return reply, note, err
	}
	if reply, note, handled, err = evaluateLock(tx, env, o); handled {
		return reply, note, err
	}
	if reply, note, handled, err = document.Evaluate(tx, o.Body, env.Sender); handled {
		return reply, note, err
	}
	if reply, note, handled, err = evaluateNFSClients(tx, o); handled {
		return reply, note, err
	}
	if env.Cluster == nil {
		return nil, "", ashlar.E("evaluate", ashlar.Unsupported, fmt.Sprintf("%T", o.Body), nil)
	}
	return env.Cluster(tx, env.Now, o.Body)
}

// AsNeedLayerChange returns the NeedLayerChange in an error's chain, nil if there is none.
func AsNeedLayerChange(err error) *NeedLayerChange {
	n, _ := errors.AsType[*NeedLayerChange](err)
	return n
}
