package stream

import (
	"context"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A receiver changes a live volume, and a transfer can end at any record. An incremental stream therefore starts
// with Attributes records that close inodes to the users whom either snapshot keeps out. The last part of
// the stream gives each of these inodes its final attributes.

// restrictionItem is the item of these records. Their offset is the inode, so they move no other record.
const restrictionItem = 0

// restrictor finds the inodes that a stream must close first.
type restrictor struct {
	*treeWalk
	opened sync.Map // the results of opens for directories
}

// restrictions adds the first records of an incremental stream. A backup needs none, because it restores only whole trees.
func (w *treeWalk) restrictions(ctx context.Context) error {
	if w.enabled || w.start.Item > restrictionItem {
		return nil
	}
	r := &restrictor{treeWalk: w}
	return w.eachChangedInode(ctx, func(page []wire.Change) error {
		for _, c := range page {
			if c.Name != "" || c.Before == 0 || c.After == 0 {
				continue
			}
			if err := w.add(ctx, restrictionItem, func() ([]*Record, error) { return r.restriction(ctx, c) }); err != nil {
				return err
			}
		}
		return nil
	})
}

// protected is an inode of one snapshot.
type protected struct {
	attr ashlar.Attr
	acl.Protection
}

// readBoth reads an inode in the older and in the newer snapshot.
func (r *restrictor) readBoth(ctx context.Context, ino ashlar.Inode) (before, after protected, err error) {
	if before, err = r.read(ctx, in(r.from, ino)); err == nil {
		after, err = r.read(ctx, in(r.to, ino))
	}
	return before, after, err
}

func (r *restrictor) read(ctx context.Context, ino ashlar.Inode) (p protected, err error) {
	if p.attr, err = r.fs.GetAttr(ctx, superuser, ino); err == nil {
		p.Protection, err = acl.ReadProtection(&p.attr, func(name string) ([]byte, error) { return r.fs.GetXattr(ctx, superuser, ino, name) })
	}
	return p, err
}

// restriction returns the record that closes a changed inode, if it needs one.
func (r *restrictor) restriction(ctx context.Context, c wire.Change) ([]*Record, error) {
	before, after, err := r.readBoth(ctx, c.Inode)
	if err != nil || after.attr.Type == ashlar.TypeSymlink {
		return nil, err
	}
	if included, err := r.filter.continues(ctx, after.attr); err != nil || !included {
		return nil, err
	}
	interim, needed := before.Toward(after.Protection)
	if hasNewData(c, &before.attr, &after.attr) {
		reveals, err := r.revealsOldData(ctx, &before.attr, &after.attr)
		if err != nil {
			return nil, err
		} else if reveals {
			interim.Mode, needed = interim.Mode&^0o077, true
		}
		needed = needed || before.Mode&^after.Mode&setID != 0
	}
	if !needed {
		return nil, nil
	}
	return []*Record{interimRecord(&before.attr, interim)}, nil
}

const setID = ashlar.ModeSetuid | ashlar.ModeSetgid

// hasNewData leaves out an unchanged file that the masters list, because a resumed stream might not open it again.
func hasNewData(c wire.Change, before, after *ashlar.Attr) bool {
	return after.Type == ashlar.TypeFile && (before.Size != after.Size || c.Data && (before.Version != after.Version || before.Ctime != after.Ctime))
}

// revealsOldData reports whether further users might reach a file before its new data has replaced the old data.
func (r *restrictor) revealsOldData(ctx context.Context, before, after *ashlar.Attr) (bool, error) {
	if before.Nlink > 1 || after.Nlink > 1 { // the masters locate only one name
		return true, nil
	}
	return r.opensPathTo(ctx, after.Inode)
}

// opensPathTo reports whether the stream moves an inode to another directory, or moves or opens a directory above it.
func (r *restrictor) opensPathTo(ctx context.Context, ino ashlar.Inode) (bool, error) {
	if in(r.to, ino) == r.to.Root {
		return false, nil
	}
	var found wire.InodeLocations
	if err := r.do(ctx, &wire.LocateInodes{Inodes: []ashlar.Inode{in(r.from, ino), in(r.to, ino)}}, &found); err != nil {
		return false, err
	} else if len(found.List) != 2 {
		return false, errors.New("cannot locate a changed file: the reply of the masters is incomplete")
	}
	dir := found.List[0].Parent & inodeMask
	if dir == 0 || dir != found.List[1].Parent&inodeMask {
		return true, nil
	}
	return r.opens(ctx, dir)
}

// opens reports whether further users might reach the entries of a directory that both snapshots have.
func (r *restrictor) opens(ctx context.Context, dir ashlar.Inode) (bool, error) {
	if known, ok := r.opened.Load(dir); ok {
		return known.(bool), nil
	}
	before, after, err := r.readBoth(ctx, dir)
	opens := after.Exceeds(before.Protection)
	if err == nil && !opens {
		opens, err = r.opensPathTo(ctx, dir)
	}
	if err == nil {
		r.opened.Store(dir, opens)
	}
	return opens, err
}

// interimRecord returns a record without setuid and setgid bits for a file, and with no extended attributes except ACLs.
func interimRecord(a *ashlar.Attr, p acl.Protection) *Record {
	ino := a.Inode & inodeMask
	r := &Record{
		Kind: Attributes, At: Position{restrictionItem, uint64(ino)}, Inode: ino, Type: a.Type, Mode: p.Mode,
		UID: p.UID, GID: p.GID, Nlink: a.Nlink, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime,
	}
	if a.Type != ashlar.TypeDir {
		r.Mode &^= setID
	}
	if len(p.Windows) > 0 {
		r.Xattrs = append(r.Xattrs, Xattr{acl.Windows, p.Windows})
	}
	if len(p.ACL) > 0 {
		r.Xattrs = append(r.Xattrs, Xattr{acl.Access, p.ACL.WithMode(p.Mode).Encode()})
	}
	if len(p.Default) > 0 {
		r.Xattrs = append(r.Xattrs, Xattr{acl.Default, p.Default.Encode()})
	}
	return r
}
