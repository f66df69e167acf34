package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An Evaluator evaluates the operations of this package, and those of the packages above it.
type Evaluator struct {
	Buckets BucketHooks
	// Handlers are offered each request that this package does not know.
	Handlers []Handler
}

// A Handler evaluates a request. It reports false, and changes nothing, if the request is not its own.
type Handler func(o *Op, body wire.Message) (reply wire.Message, handled bool, err error)

// BucketHooks lets package bucket keep the rules of S3 when a file protocol changes a file. These are the
// only calls from this package into a package above it. Unless noted, the caller writes the inode.
type BucketHooks interface {
	// CheckVersionKept comes before a change of a file's content. It fails with a NeedLayerChange if the change would destroy a version.
	CheckVersionKept(o *Op, i *Inode) error
	// KeepVersion ends such a freeze, and writes the inode. It reports whether it has called newClone, which
	// returns an unnamed file with the old content.
	KeepVersion(o *Op, i *Inode, newClone func() (*Inode, error)) (kept bool, err error)
	// EndVersion follows a change of a file's content.
	EndVersion(o *Op, i *Inode)
	// BeforeRename comes after all checks of a rename, and before any name changes.
	BeforeRename(o *Op, m Move) error
	// RestrictHistory follows a change of a file's permissions, and comes before the removal of a name.
	RestrictHistory(o *Op, i *Inode)
	// LimitSavedLock returns the value to store when a client key sets wire.SavedObjectXattr.
	LimitSavedLock(o *Op, value []byte) []byte
	// UpdateSummaries ends an operation that has changed files in summarized directories, or made directories large.
	UpdateSummaries(o *Op, files []ashlar.Inode, grown []*Inode) error
}

// Move describes a rename to BucketHooks.
type Move struct {
	From, To       *Inode // To is nil if the new name is free
	OldDir, NewDir *Inode // one pointer if they are one directory
	Exchange       bool
}

// hooks returns o.Buckets, or hooks that do nothing.
func (o *Op) hooks() BucketHooks {
	if o.Buckets == nil {
		return noBuckets{}
	}
	return o.Buckets
}

// noBuckets is for a Client, whose changes the leader evaluates again, and for background work that changes neither
// the content nor the permissions of a file with a name.
type noBuckets struct{}

func (noBuckets) CheckVersionKept(*Op, *Inode) error                            { return nil }
func (noBuckets) KeepVersion(*Op, *Inode, func() (*Inode, error)) (bool, error) { return false, nil }
func (noBuckets) EndVersion(*Op, *Inode)                                        {}
func (noBuckets) BeforeRename(*Op, Move) error                                  { return nil }
func (noBuckets) RestrictHistory(*Op, *Inode)                                   {}
func (noBuckets) LimitSavedLock(_ *Op, value []byte) []byte                     { return value }
func (noBuckets) UpdateSummaries(*Op, []ashlar.Inode, []*Inode) error           { return nil }

// Evaluate evaluates a call. handled is false, and nothing was done, for a
// body that neither this package nor a handler knows. note is empty when nothing was changed.
func (e *Evaluator) Evaluate(tx key.Tx, env *Env, call *Call) (reply wire.Message, note string, handled bool, err error) {
	o := &Op{Tx: tx, Env: env, Session: call.Session, Cred: call.Cred, By: call.By, ForClient: true, Buckets: e.Buckets}
	o.trashWork.now = env.Now
	o.Client = call.Client
	if reply, handled, err = o.dispatch(call.Body); !handled {
		reply, handled, err = e.dispatch(o, call.Body)
	}
	if !handled || err != nil {
		return nil, "", handled, err
	}
	marks := o.marks
	if err := o.Finish(); err != nil {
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
	if entry, ok := reply.(*wire.Entry); ok {
		o.addChanged(entry)
	}
	return reply, string(o.line.buf), true, nil
}

// dispatch offers a request to each handler.
func (e *Evaluator) dispatch(o *Op, body wire.Message) (reply wire.Message, handled bool, err error) {
	for _, handle := range e.Handlers {
		if reply, handled, err = handle(o, body); handled {
			break
		}
	}
	return reply, handled, err
}
