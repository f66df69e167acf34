// Package randomtree makes random changes to a volume, and describes a tree for comparisons.
package randomtree

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var superuser = ashlar.Cred{Checked: true}

// acl grants user 7 all rights.
var acl = []byte("\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x07\x00\x07\x00\x00\x00" +
	"\x04\x00\x05\x00\xff\xff\xff\xff" + "\x10\x00\x07\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff")

type entry struct {
	dir        ashlar.Inode
	name, path string
	attr       ashlar.Attr
}

// walk returns the root and all entries below it in a fixed order. It omits /.snapshots.
func walk(ctx context.Context, fs *file.FS, root ashlar.Inode) ([]entry, error) {
	a, err := fs.GetAttr(ctx, superuser, root)
	if err != nil {
		return nil, err
	}
	all := []entry{{attr: a}}
	for i := 0; i < len(all); i++ {
		dir := all[i]
		if dir.attr.Type != ashlar.TypeDir {
			continue
		}
		reply, err := fs.Readdir(ctx, superuser, &wire.Readdir{Inode: dir.attr.Inode, Limit: 1000, Plus: true})
		if err != nil {
			return nil, err
		}
		byName := map[string]ashlar.Attr{}
		for _, e := range reply.Entries {
			byName[e.Name] = e.Attr
		}
		delete(byName, wire.SnapshotsDir)
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			all = append(all, entry{dir.attr.Inode, name, dir.path + "/" + name, byName[name]})
		}
	}
	return all, nil
}

// Describe returns, for each path below root, everything that a copy must keep except the access time.
func Describe(ctx context.Context, fs *file.FS, root ashlar.Inode) (map[string]string, error) {
	all, err := walk(ctx, fs, root)
	out, firstName := map[string]string{}, map[ashlar.Inode]string{}
	for _, e := range all {
		a := e.attr
		if first, ok := firstName[a.Inode]; ok {
			out[e.path] = fmt.Sprintf("link to %q", first)
			continue
		}
		firstName[a.Inode] = e.path
		text := fmt.Sprintf("type %d mode %o owner %d:%d device %d mtime %d", a.Type, a.Mode, a.UID, a.GID, a.Rdev, a.Mtime)
		content, err := content(ctx, fs, a)
		if err != nil {
			return nil, err
		}
		names, err := fs.ListXattr(ctx, superuser, a.Inode)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(slices.Values(names)) {
			value, err := fs.GetXattr(ctx, superuser, a.Inode, name)
			if err != nil {
				return nil, err
			}
			text += fmt.Sprintf(" %s=%x", name, value)
		}
		out[e.path] = text + " " + content
	}
	return out, err
}

func content(ctx context.Context, fs *file.FS, a ashlar.Attr) (string, error) {
	if a.Type == ashlar.TypeSymlink {
		return fs.Readlink(ctx, superuser, a.Inode)
	} else if a.Type != ashlar.TypeFile {
		return "", nil
	}
	h, err := fs.Open(ctx, superuser, a.Inode, file.Read)
	if err != nil {
		return "", err
	}
	b := make([]byte, a.Size)
	_, err = h.ReadAt(ctx, b, 0)
	return fmt.Sprintf("links %d size %d %x", a.Nlink, a.Size, sha256.Sum256(b)), errors.Join(err, h.Close(ctx))
}

// Change makes n random changes in a volume. No file grows much beyond span bytes.
func Change(ctx context.Context, fs *file.FS, random *rand.Rand, n int, span uint64) error {
	var all []entry
	for i := range n {
		var err error
		if i%4 == 0 {
			if all, err = walk(ctx, fs, fs.Root()); err != nil {
				return err
			}
		}
		err = (&changer{fs, random, all, span}).change(ctx)
		refusals := []ashlar.Kind{ashlar.Exist, ashlar.NotExist, ashlar.Stale, ashlar.NotEmpty, ashlar.IsDir, ashlar.NotDir, ashlar.Loop, ashlar.NoAttr}
		if err != nil && !slices.Contains(refusals, ashlar.KindOf(err)) {
			return err
		}
	}
	return fs.Sync(ctx)
}

type changer struct {
	fs     *file.FS
	random *rand.Rand
	all    []entry
	span   uint64
}

// pick returns a random entry of one of the types, or the root.
func (c *changer) pick(types ...ashlar.FileType) entry {
	for _, i := range c.random.Perm(len(c.all)) {
		if len(types) == 0 || slices.Contains(types, c.all[i].attr.Type) {
			return c.all[i]
		}
	}
	return c.all[0]
}

func (c *changer) change(ctx context.Context) (err error) {
	fs, r := c.fs, c.random
	dir, name := c.pick(ashlar.TypeDir).attr.Inode, []string{"a", "b", "c", "d e", "\xff\n"}[r.IntN(5)]
	e, f := c.pick(), c.pick(ashlar.TypeFile)
	switch choice := r.IntN(20); {
	case choice < 3:
		_, err = fs.Make(ctx, superuser, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true})
	case choice < 6 || f.name == "":
		h, _, err := fs.Create(ctx, superuser, &wire.Make{Parent: dir, Name: name, Mode: 0o644, Exclusive: true}, file.Write)
		if err != nil {
			return err
		}
		return errors.Join(c.write(ctx, h), h.Close(ctx))
	case choice < 7:
		m := []wire.Make{{Type: ashlar.TypeSymlink, Target: "../x", Mode: 0o777}, {Type: ashlar.TypeFIFO}, {Type: ashlar.TypeChar, Rdev: 0x103}}[r.IntN(3)]
		m.Parent, m.Name, m.Exclusive = dir, name, true
		_, err = fs.Make(ctx, superuser, &m)
	case choice < 8:
		_, err = fs.Link(ctx, superuser, f.attr.Inode, dir, name)
	case choice < 11 && e.name != "":
		_, _, err = fs.Rename(ctx, superuser, &wire.Rename{OldParent: e.dir, OldName: e.name, NewParent: dir, NewName: name})
	case choice < 13 && e.name != "":
		_, err = fs.Remove(ctx, superuser, e.dir, e.name, e.attr.Type == ashlar.TypeDir)
	case choice < 15:
		return c.changeAttributes(ctx, c.pick(ashlar.TypeFile, ashlar.TypeDir).attr)
	case choice < 16:
		source := c.pick(ashlar.TypeFile)
		if source.attr.Inode != f.attr.Inode {
			_, err = fs.Clone(ctx, superuser, &wire.Clone{Source: source.attr.Inode, Parent: f.dir, Name: f.name, Replace: true})
		}
		if errors.Is(err, ashlar.Invalid) || errors.Is(err, ashlar.Busy) { // the name has changed its type, or a close is on its way
			return nil
		}
	default:
		h, err := fs.Open(ctx, superuser, f.attr.Inode, file.Write)
		if err != nil {
			return err
		}
		if err := errors.Join(c.write(ctx, h), c.write(ctx, h), h.Close(ctx)); err != nil {
			return err
		}
		// A change of the data must be found although the modification time is the old one.
		_, err = fs.SetAttr(ctx, superuser, &wire.SetAttr{Inode: f.attr.Inode, Valid: wire.SetMtime, Mtime: f.attr.Mtime})
		return err
	}
	return err
}

func (c *changer) write(ctx context.Context, h *file.Handle) error {
	r := c.random
	offset := r.Uint64N(c.span) >> r.IntN(10)
	switch r.IntN(6) {
	case 0:
		return h.Truncate(ctx, offset*r.Uint64N(2))
	case 1:
		return h.Zero(ctx, offset, 1+r.Uint64N(c.span/4), true)
	}
	b := make([]byte, 1+r.IntN(10000))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return h.WriteAt(ctx, b, offset)
}

func (c *changer) changeAttributes(ctx context.Context, a ashlar.Attr) (err error) {
	r, name := c.random, "user.0"
	switch r.IntN(6) {
	case 0:
		return c.fs.RemoveXattr(ctx, superuser, a.Inode, name)
	case 1:
		for i := range 1 + 50*(r.IntN(8)/7) { // sometimes more than one record holds
			err = errors.Join(err, c.fs.SetXattr(ctx, superuser, a.Inode, fmt.Sprint("user.", i), []byte{byte(r.Uint32())}, 0))
		}
		return err
	case 2, 3:
		if name = "system.posix_acl_access"; a.Type == ashlar.TypeDir {
			name = "system.posix_acl_default"
		}
		return c.fs.SetXattr(ctx, superuser, a.Inode, name, acl, 0)
	}
	m := &wire.SetAttr{Inode: a.Inode, Valid: wire.SetUID | wire.SetGID | wire.SetMode, UID: r.Uint32N(9), GID: r.Uint32N(9), Mode: uint16(r.IntN(0o10000))}
	_, err = c.fs.SetAttr(ctx, superuser, m)
	return err
}
