package nfstest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
)

// The procedures of NLM that are used (X/Open XNFS, chapter 10).
const procLock, procUnlock, procFreeAll = 2, 4, 23

func (c *Client) open3(ctx context.Context, at Handle, name string, how How) (f *File, err error) {
	f = &File{c: c, owner: c.takeOwner(), Attr: Attr{Handle: at}}
	switch {
	case how.Deny != 0:
		err = errors.New("an open cannot deny access in NFS 3")
	case name == "":
		f.Attr, err = c.getAttr3(ctx, at)
	case how.Create == Existing:
		f.Attr, err = c.lookup3(ctx, at, name)
	default:
		f.Attr, err = c.create3(ctx, at, name, how)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// create3 makes a file. An exclusive create cannot set the mode.
func (c *Client) create3(ctx context.Context, dir Handle, name string, how How) (a Attr, err error) {
	var verifier [8]byte
	rand.Read(verifier[:]) // never fails
	err = c.do3(ctx, procCreate, dir, func(q *call) {
		q.Text(name)
		if q.Uint32([...]uint32{Unchecked: 0, Guarded: 1, Exclusive: 2}[how.Create]); how.Create == Exclusive {
			q.Fixed(verifier[:])
		} else {
			q.mode3(cmp.Or(how.Mode, 0o644))
		}
	}, func(r *reply) { a = r.made3() })
	return a, err
}

func (f *File) close3(ctx context.Context) error {
	err := f.Unlock(ctx, 0, ToEnd)
	if err == nil {
		f.c.giveOwner(f.owner)
	}
	return err
}

func (f *File) truncate3(ctx context.Context, size uint64) error {
	return f.c.do3(ctx, procSetAttr, f.Attr.Handle, func(q *call) {
		q.words(0, 0, 0, 1) // no mode, user or group
		q.Uint64(size)
		q.words(0, 0, 0) // no times, and no guard
	}, func(*reply) {})
}

// lock3 sets a lock without blocking, because this client takes no callbacks.
func (f *File) lock3(ctx context.Context, t LockType, off, n uint64) error {
	f.locked3 = true
	return f.c.nlm(ctx, procLock, func(q *call) {
		q.Bool(false)
		q.Bool(t == WriteLock || t == WriteLock+waited)
		f.nlmLock(q, off, n)
		q.words(0, 0) // not reclaimed, and no state of a status monitor
	})
}

func (f *File) unlock3(ctx context.Context, off, n uint64) error {
	if !f.locked3 {
		return nil
	}
	return f.c.nlm(ctx, procUnlock, func(q *call) { f.nlmLock(q, off, n) })
}

// nlmLock writes an nlm4_lock.
func (f *File) nlmLock(q *call, off, n uint64) {
	if n == ToEnd {
		n = 0
	}
	q.Text(f.c.conf.Name)
	q.Text(string(f.Attr.Handle))
	q.Text(f.c.conf.Name)
	q.Uint32(uint32(f.owner))
	q.Uint64(off)
	q.Uint64(n)
}

// nlm makes a call whose arguments and results begin with a cookie.
func (c *Client) nlm(ctx context.Context, procedure uint32, write func(*call)) error {
	const granted, denied, gracePeriod = 0, 1, 4
	return c.rpcPatiently(ctx, nlm4, procedure, func(q *call) {
		q.Text("")
		write(q)
	}, func(r *reply) {
		r.Opaque(opaqueMax)
		switch st := r.Uint32(); st {
		case granted:
		case denied:
			r.fail(ErrDenied)
		case gracePeriod:
			r.fail(errDelay)
		default:
			r.fail(fmt.Errorf("NLM status %d", st))
		}
	})
}

// freeAll releases all locks of the client.
func (c *Client) freeAll(ctx context.Context) error {
	return c.rpc(ctx, nlm4, procFreeAll, func(q *call) {
		q.Text(c.conf.Name)
		q.Uint32(0)
	}, func(*reply) {})
}
