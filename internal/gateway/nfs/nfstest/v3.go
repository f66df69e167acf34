package nfstest

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
)

// With Config.Version3 a Client speaks NFS 3 (RFC 1813), with MOUNT and NLM on the same connection.
// An open file is only its handle and a lock owner.

// program3 is an RPC program of NFS 3.
type program3 struct{ number, version uint32 }

var nfs3, mount3, nlm4 = program3{100003, 3}, program3{100005, 3}, program3{100021, 4}

// The procedures of NFS 3 that are used.
const (
	procGetAttr     = 1
	procSetAttr     = 2
	procLookup      = 3
	procRead        = 6
	procWrite       = 7
	procCreate      = 8
	procMkdir       = 9
	procRemove      = 12
	procRmdir       = 13
	procRename      = 14
	procLink        = 15
	procReadDirPlus = 17
	procCommit      = 21
)

// Version3 reports whether the client speaks NFS 3.
func (c *Client) Version3() bool { return c.conf.Version3 }

// rpc makes one call. A retransmission keeps its xid.
func (c *Client) rpc(ctx context.Context, p program3, procedure uint32, write func(*call), read func(*reply)) error {
	const authSys = 1
	q := calls.Get().(*call)
	defer q.free()
	q.words(0, 0, 0, 2, p.number, p.version, procedure)
	q.words(authSys, 20, 0, 0, c.uid, 0, 0, 0, 0)
	q.count = q.Len() - 4 // there are no operations, and the verifier's length is 0 too
	write(q)
	r, err := c.roundTrip(ctx, q)
	if err != nil {
		return err
	}
	r.accepted()
	read(r)
	return r.end()
}

// rpcPatiently repeats a call, with a new xid, for as long as it fails with errDelay.
func (c *Client) rpcPatiently(ctx context.Context, p program3, procedure uint32, write func(*call), read func(*reply)) error {
	for wait := delayFirst; ; {
		err := c.rpc(ctx, p, procedure, write, read)
		if !errors.Is(err, errDelay) {
			return err
		}
		if err := c.delay(ctx, &wait); err != nil {
			return err
		}
	}
}

// do3 calls an NFS procedure, whose arguments begin with a handle. read is called if it succeeds.
func (c *Client) do3(ctx context.Context, procedure uint32, h Handle, write func(*call), read func(*reply)) error {
	return c.rpcPatiently(ctx, nfs3, procedure, func(q *call) {
		q.Text(string(h))
		write(q)
	}, func(r *reply) {
		if st := Status(r.Uint32()); st != 0 {
			r.fail(st)
		} else {
			read(r)
		}
	})
}

// mount3 finds the root, and releases the locks of an earlier client with the same name.
func (c *Client) mount3(ctx context.Context) error {
	const procMount = 1
	var xid [4]byte
	rand.Read(xid[:]) // never fails
	c.xid.Store(binary.BigEndian.Uint32(xid[:]))
	err := c.rpc(ctx, mount3, procMount, func(q *call) { q.Text(c.conf.Path) }, func(r *reply) {
		if st := Status(r.Uint32()); st != 0 {
			r.fail(st)
		}
		c.root = Handle(r.Opaque(handleMax))
	})
	if err != nil {
		return err
	}
	return c.freeAll(ctx)
}

// attr3 reads an fattr3.
func (r *reply) attr3(h Handle) Attr {
	a := Attr{Handle: h, Dir: r.Uint32() == typeDir, Mode: r.Uint32(), Links: r.Uint32(), UID: r.Uint32()}
	r.Uint32() // the group
	a.Size = r.Uint64()
	r.Fixed(24) // used space, device, file system
	a.FileID = r.Uint64()
	r.Fixed(16) // atime and mtime
	a.Change = r.Uint64()
	return a
}

// postOp reads a post_op_attr. Without attributes there is only the handle.
func (r *reply) postOp(h Handle) Attr {
	if !r.Bool() {
		return Attr{Handle: h}
	}
	return r.attr3(h)
}

// wcc skips a wcc_data.
func (r *reply) wcc() {
	if r.Bool() {
		r.Fixed(24)
	}
	r.postOp("")
}

// made3 reads the results of CREATE and MKDIR.
func (r *reply) made3() Attr {
	if !r.Bool() {
		r.fail(errors.New("the reply has no handle of the new file"))
	}
	return r.postOp(Handle(r.Opaque(handleMax)))
}

// mode3 writes an sattr3 that sets the mode.
func (q *call) mode3(mode uint32) { q.words(1, mode, 0, 0, 0, 0, 0) }

func (c *Client) getAttr3(ctx context.Context, h Handle) (a Attr, err error) {
	err = c.do3(ctx, procGetAttr, h, func(*call) {}, func(r *reply) { a = r.attr3(h) })
	return a, err
}

func (c *Client) lookup3(ctx context.Context, dir Handle, name string) (a Attr, err error) {
	err = c.do3(ctx, procLookup, dir, func(q *call) { q.Text(name) }, func(r *reply) { a = r.postOp(Handle(r.Opaque(handleMax))) })
	if err == nil && a.FileID == 0 {
		return c.getAttr3(ctx, a.Handle)
	}
	return a, err
}

func (c *Client) mkdir3(ctx context.Context, dir Handle, name string, mode uint32) (a Attr, err error) {
	err = c.do3(ctx, procMkdir, dir, func(q *call) {
		q.Text(name)
		q.mode3(mode)
	}, func(r *reply) { a = r.made3() })
	return a, err
}

func (c *Client) remove3(ctx context.Context, procedure uint32, dir Handle, name string) error {
	return c.do3(ctx, procedure, dir, func(q *call) { q.Text(name) }, func(*reply) {})
}

// Rmdir removes an empty directory. In NFS 4 it is the same as Remove.
func (c *Client) Rmdir(ctx context.Context, dir Handle, name string) error {
	if c.Version3() {
		return c.remove3(ctx, procRmdir, dir, name)
	}
	return c.Remove(ctx, dir, name)
}

func (c *Client) rename3(ctx context.Context, dir Handle, name string, toDir Handle, to string) error {
	return c.do3(ctx, procRename, dir, func(q *call) {
		q.Text(name)
		q.Text(string(toDir))
		q.Text(to)
	}, func(*reply) {})
}

func (c *Client) link3(ctx context.Context, file, dir Handle, name string) error {
	return c.do3(ctx, procLink, file, func(q *call) {
		q.Text(string(dir))
		q.Text(name)
	}, func(*reply) {})
}

func (c *Client) readDir3(ctx context.Context, dir Handle) (all []Entry, err error) {
	var cookie, verifier uint64
	for eof := false; !eof && err == nil; {
		err = c.do3(ctx, procReadDirPlus, dir, func(q *call) {
			q.Uint64(cookie)
			q.Uint64(verifier)
			q.words(listBytes, listBytes)
		}, func(r *reply) {
			r.postOp(dir)
			for verifier = r.Uint64(); r.Bool(); {
				r.Uint64() // the file ID
				e := Entry{Name: string(r.Opaque(opaqueMax))}
				cookie = r.Uint64()
				if e.Attr = r.postOp(""); r.Bool() {
					e.Handle = Handle(r.Opaque(handleMax))
				}
				if e.Name != "." && e.Name != ".." {
					all = append(all, e)
				}
			}
			eof = r.Bool()
		})
	}
	return all, err
}
