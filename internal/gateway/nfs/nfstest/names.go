package nfstest

import (
	"context"
	"errors"
	"strconv"
)

// Handle is a file handle.
type Handle string

// Attr is what is told of a file or directory.
type Attr struct {
	Handle Handle
	Dir    bool
	Change uint64
	Size   uint64
	FileID uint64
	Mode   uint32
	Links  uint32
	UID    uint32 // 0 if the server tells owners by name
}

// Entry is a name in a directory.
type Entry struct {
	Name string
	Attr
}

const (
	// Attributes, as bits of the first word of a bitmap and of the second.
	attrType, attrChange, attrSize, attrHandle, attrFileID = 1 << 1, 1 << 3, 1 << 4, 1 << 19, 1 << 20
	attrMode, attrLinks, attrOwner                         = 1 << (33 - 32), 1 << (35 - 32), 1 << (36 - 32)
	attrAccessed, attrSetAccessed                          = 1 << (47 - 32), 1 << (48 - 32)
	attrModified, attrSetModified                          = 1 << (53 - 32), 1 << (54 - 32)

	wanted0, wanted1 = attrType | attrChange | attrSize | attrFileID, attrMode | attrLinks | attrOwner

	typeDir         = 2
	changeInfoBytes = 20
	listBytes       = 32 << 10 // of one READDIR
)

func (q *call) getAttr()         { q.op(opGetAttr).words(2, wanted0, wanted1) }
func (q *call) mode(mode uint32) { q.words(2, 0, attrMode, 4, mode) }

func (r *reply) bitmap() (words [2]uint32) {
	for i := range r.Count(4) {
		if v := r.Uint32(); i < len(words) {
			words[i] = v
		}
	}
	return words
}

// attr reads attributes, of a file whose handle is known or among them.
func (r *reply) attr(h Handle) Attr {
	told := r.bitmap()
	if told[0]&^attrHandle != wanted0 || told[1] != wanted1 {
		r.fail(errors.New("other attributes are told than were asked for"))
	}
	r.Uint32() // their length
	a := Attr{Handle: h, Dir: r.Uint32() == typeDir, Change: r.Uint64(), Size: r.Uint64()}
	if told[0]&attrHandle != 0 {
		a.Handle = Handle(r.Opaque(handleMax))
	}
	a.FileID, a.Mode, a.Links = r.Uint64(), r.Uint32(), r.Uint32()
	if uid, err := strconv.ParseUint(string(r.Opaque(opaqueMax)), 10, 32); err == nil {
		a.UID = uint32(uid)
	}
	return a
}

// made reads GETFH and GETATTR after a change. That is done even if GETATTR has failed: then there is only the handle.
func (r *reply) made() Attr {
	h := r.handle()
	if r.status != 0 || !r.op(opGetAttr) {
		return Attr{Handle: h}
	}
	return r.attr(h)
}

// GetAttr returns attributes.
func (c *Client) GetAttr(ctx context.Context, h Handle) (a Attr, err error) {
	if c.Version3() {
		return c.getAttr3(ctx, h)
	}
	err = c.do(ctx, reads, func(q *call) { q.at(h).getAttr() }, func(r *reply) {
		r.op(opPutFH, opGetAttr)
		a = r.attr(h)
	})
	return a, err
}

// Lookup looks up a name, which may be "..".
func (c *Client) Lookup(ctx context.Context, dir Handle, name string) (a Attr, err error) {
	if c.Version3() {
		return c.lookup3(ctx, dir, name)
	}
	op := uint32(opLookup)
	if name == ".." {
		op = opLookupParent
	}
	err = c.do(ctx, reads, func(q *call) {
		if q.at(dir).op(op); op == opLookup {
			q.Text(name)
		}
		q.op(opGetFH).getAttr()
	}, func(r *reply) {
		r.op(opPutFH, op)
		h := r.handle()
		r.op(opGetAttr)
		a = r.attr(h)
	})
	return a, err
}

// Mkdir makes a directory. If that is gone at once, only its handle is told.
func (c *Client) Mkdir(ctx context.Context, dir Handle, name string, mode uint32) (a Attr, err error) {
	if c.Version3() {
		return c.mkdir3(ctx, dir, name, mode)
	}
	err = c.do(ctx, changes, func(q *call) {
		q.at(dir).op(opCreate).Uint32(typeDir)
		q.Text(name)
		q.mode(mode)
		q.op(opGetFH).getAttr()
	}, func(r *reply) {
		r.op(opPutFH, opCreate)
		r.Fixed(changeInfoBytes)
		r.bitmap()
		a = r.made()
	})
	return a, err
}

// Remove removes a name of a file, or in NFS 4 an empty directory.
func (c *Client) Remove(ctx context.Context, dir Handle, name string) error {
	if c.Version3() {
		return c.remove3(ctx, procRemove, dir, name)
	}
	return c.do(ctx, changes, func(q *call) { q.at(dir).op(opRemove).Text(name) }, func(r *reply) { r.op(opPutFH, opRemove) })
}

// Rename moves a name, and replaces what is there.
func (c *Client) Rename(ctx context.Context, dir Handle, name string, toDir Handle, to string) error {
	if c.Version3() {
		return c.rename3(ctx, dir, name, toDir, to)
	}
	return c.do(ctx, changes, func(q *call) {
		q.at(dir).op(opSaveFH).at(toDir).op(opRename).Text(name)
		q.Text(to)
	}, func(r *reply) { r.op(opPutFH, opSaveFH, opPutFH, opRename) })
}

// Link gives a file another name.
func (c *Client) Link(ctx context.Context, file, dir Handle, name string) error {
	if c.Version3() {
		return c.link3(ctx, file, dir, name)
	}
	return c.do(ctx, changes, func(q *call) {
		q.at(file).op(opSaveFH).at(dir).op(opLink).Text(name)
	}, func(r *reply) { r.op(opPutFH, opSaveFH, opPutFH, opLink) })
}

// ReadDir lists a directory, in the server's order.
func (c *Client) ReadDir(ctx context.Context, dir Handle) (all []Entry, err error) {
	if c.Version3() {
		return c.readDir3(ctx, dir)
	}
	var cookie, verifier uint64
	for eof := false; !eof && err == nil; {
		err = c.do(ctx, reads, func(q *call) {
			q.at(dir).op(opReadDir).Uint64(cookie)
			q.Uint64(verifier)
			q.words(listBytes, listBytes, 2, wanted0|attrHandle, wanted1)
		}, func(r *reply) {
			if !r.op(opPutFH, opReadDir) {
				return
			}
			for verifier = r.Uint64(); r.Bool(); {
				cookie = r.Uint64()
				all = append(all, Entry{string(r.Opaque(opaqueMax)), r.attr("")})
			}
			eof = r.Bool()
		})
	}
	return all, err
}
