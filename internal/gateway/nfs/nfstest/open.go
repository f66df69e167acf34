package nfstest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
)

// Share is what an open is for, or denies others.
type Share uint32

// The shares; they may be combined.
const (
	Read Share = 1 << iota
	Write
)

// Create says whether an open makes its file.
type Create int

// The ways to make a file.
const (
	Existing  Create = iota // it does not
	Unchecked               // if there is none
	Guarded                 // and fails if there is one
	Exclusive               // likewise, by a verifier: O_EXCL of Linux
)

// How says how a file is opened. The zero value reads and writes one that is there.
type How struct {
	Access, Deny Share
	Create       Create
	Mode         uint32 // of one that is made; 0 is 0o644

	delegable bool // the file is opened by its handle, and a delegation is welcome
}

// ChangeInfo is a change_info4: a directory's change attribute before and after an operation.
type ChangeInfo struct {
	Atomic        bool // nothing else changed the directory in between
	Before, After uint64
}

// stateID is a stateid4.
type stateID [16]byte

// File is an open file, with an owner of its own for the open and for locks. Reads, and writes that do
// not overlap, may be concurrent; all else is done one at a time.
type File struct {
	// Attr is what was told when it was opened: only the handle, if GETATTR failed.
	Attr Attr
	// Dir is what the OPEN reported about the directory.
	Dir ChangeInfo

	c          *Client
	clientID   uint64
	owner      uint64
	open, lock stateID // the second is zero before the first lock
	timesUnset bool    // the server keeps the verifier of an exclusive create in the file's times
	locked3    bool    // it has asked for an NLM lock

	mu          sync.Mutex
	uncommitted []written
}

// takeOwner returns an owner that has nothing. They are used again, since servers keep each for a while.
func (m *mount) takeOwner() (owner uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.idle); n > 0 {
		owner, m.idle = m.idle[n-1], m.idle[:n-1]
		return owner
	}
	m.owners++
	return m.owners
}

func (m *mount) giveOwner(owner uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.idle = append(m.idle, owner)
}

func (q *call) owner(owner uint64) {
	q.Uint64(q.clientID)
	q.Uint32(8)
	q.Uint64(owner)
}

// Open opens a file of a directory or, if name is "", the file whose handle at is.
func (c *Client) Open(ctx context.Context, at Handle, name string, how How) (*File, error) {
	if c.Version3() {
		return c.open3(ctx, at, name, how)
	}
	const wantNoDelegation, claimNull, claimFH = 0x400, 0, 4
	f := &File{c: c, owner: c.takeOwner()}
	want := uint32(wantNoDelegation)
	if how.delegable {
		want = 0
	}
	var verifier [8]byte
	if how.Create == Exclusive {
		rand.Read(verifier[:]) // never fails
	}
	err := c.do(ctx, changes, func(q *call) {
		f.clientID = q.clientID
		q.at(at).op(opOpen).words(0, uint32(cmp.Or(how.Access, Read|Write))|want, uint32(how.Deny))
		q.owner(f.owner)
		if q.Bool(how.Create != Existing); how.Create != Existing {
			if q.Uint32([...]uint32{Unchecked: 0, Guarded: 1, Exclusive: 3}[how.Create]); how.Create == Exclusive {
				q.Fixed(verifier[:])
			}
			q.mode(cmp.Or(how.Mode, 0o644))
		}
		if name == "" {
			q.Uint32(claimFH)
		} else {
			q.Uint32(claimNull)
			q.Text(name)
		}
		q.op(opGetFH).getAttr()
	}, func(r *reply) {
		r.op(opPutFH, opOpen)
		copy(f.open[:], r.Fixed(len(f.open)))
		f.Dir = ChangeInfo{r.Bool(), r.Uint64(), r.Uint64()}
		r.Uint32() // flags
		f.timesUnset = r.bitmap()[1]&(attrAccessed|attrModified) != 0
		c.cache.readDelegation(r, at, how.delegable)
		f.Attr = r.made()
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// ResetTimes sets the times of a new file to the present, if the reply to an exclusive OPEN has asked
// for that. Linux does so before open(2) returns (nfs4_exclusive_attrset in fs/nfs/nfs4proc.c).
func (f *File) ResetTimes(ctx context.Context) error {
	if !f.timesUnset {
		return nil
	}
	const serverTime = 0
	return f.do(ctx, changes, opSetAttr, func(q *call) {
		f.state(q)
		q.words(2, 0, attrSetAccessed|attrSetModified, 8, serverTime, serverTime)
	}, func(*reply) {})
}

// Counts returns what the file's mount has recovered from so far.
func (f *File) Counts() Counts { return f.c.Counts() }

// do makes a call of one operation on the file. read is called if that has succeeded.
func (f *File) do(ctx context.Context, keep bool, op uint32, write func(*call), read func(*reply)) error {
	lost := false
	return f.c.do(ctx, keep, func(q *call) {
		if lost = q.clientID != f.clientID; !lost {
			write(q.at(f.Attr.Handle).op(op))
		}
	}, func(r *reply) {
		if lost {
			r.fail(ErrLost)
		} else if r.op(opPutFH, op) {
			read(r)
		}
	})
}

// Close commits what was written, gives up locks, and closes the file.
func (f *File) Close(ctx context.Context) error {
	if f.c.Version3() {
		return f.close3(ctx)
	}
	err := errors.Join(f.Sync(ctx), f.freeLocks(ctx), f.do(ctx, changes, opClose, func(q *call) {
		q.Uint32(0)
		q.Fixed(f.open[:])
	}, func(*reply) {}))
	if err == nil {
		f.c.giveOwner(f.owner)
	}
	return err
}
