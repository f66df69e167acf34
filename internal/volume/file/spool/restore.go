package spool

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// lostAndFound is the directory in a volume's root for data whose file cannot take it.
	lostAndFound = "lost+found"
	// triesMax bounds the attempts to find a free name, or the current location of a file's data.
	triesMax = 100
	// failuresMax is how many recoveries try a file for which the chunkservers report I/O errors.
	failuresMax = 12
)

var errChanged = ashlar.E("", ashlar.Stale, "", errors.New("another client has changed the file, deleted it or taken its name"))

// restore writes the data of a closed file into that file, or else into a new file in lost+found.
func (r *Recovery) restore(ctx context.Context, e *Entry) error {
	f := &e.record
	data := make([]byte, f.size)
	if err := read(r.spool.storage, data, dataStart+int64(f.offset)); err != nil {
		return err
	}
	if checksum.Of(data) != f.sum {
		r.log.Error("write lost: the spooled data of a closed file is damaged", "name", f.Name, "inode", f.Inode)
		e.Release()
		return nil
	}
	cause := r.complete(ctx, e, data)
	if cause != nil && !e.givesUp(cause) {
		return fmt.Errorf("cannot write the closed file %q: %w", f.Name, cause)
	}
	if cause != nil && !f.Deleted && len(data) > 0 {
		path, err := r.saveCopy(ctx, &f.File, data)
		if err != nil {
			return fmt.Errorf("cannot save the closed file %q in %s: %w", f.Name, lostAndFound, err)
		}
		r.log.Error("cannot write a closed file, so its data was saved under another name", "name", f.Name, "inode", f.Inode, "saved", path, "why", cause)
	}
	e.Release()
	return nil
}

// givesUp counts a failure, and reports whether the file is not expected to take its data later.
func (e *Entry) givesUp(err error) bool {
	switch ashlar.KindOf(err) {
	case ashlar.Stale, ashlar.Permission, ashlar.NotOwner:
		return true
	case ashlar.IO, ashlar.Corrupt:
		e.Update(func(f *File) { f.Failures = min(f.Failures+1, failuresMax) })
		return e.record.Failures == failuresMax
	}
	return false
}

// complete writes the data into its file, unless another client has changed the file. It only
// appends to the committed size, so it overwrites nothing that a reader could have seen.
func (r *Recovery) complete(ctx context.Context, e *Entry, data []byte) error {
	f := &e.record
	file, err := r.lease(ctx, f.Inode)
	if err != nil && !errors.Is(err, ashlar.Stale) {
		return err
	}
	if err != nil || file.Attr.Nlink == 0 || !ContentOf(&file.Attr).Unchanged(f.Base, f.Sent) {
		return errChanged
	}
	commit := func(m *wire.Commit) error {
		base := ContentOf(&file.Attr)
		e.Update(func(f *File) { f.Base, f.Sent = base, base.After(m) })
		return r.commit(ctx, file, m)
	}
	if size := file.Attr.Size; size < uint64(len(data)) {
		// As for any writer, the version rises before the data changes, and snapshots get their layer.
		if err := commit(&wire.Commit{Mtime: f.Mtime}); err != nil {
			return err
		}
		if err := r.write(ctx, file, data[size:], size); err != nil {
			return err
		}
	}
	return commit(f.finalCommit(data))
}

// finalCommit returns the commit that gives a file its size and times, even beyond a quota.
func (f *File) finalCommit(data []byte) *wire.Commit {
	m := &wire.Commit{Size: uint64(len(data)), Mtime: f.Mtime, Set: f.Times}
	m.Set.Valid |= wire.CommitClosed
	return m
}

// lease returns a file as it is under an exclusive lease.
func (r *Recovery) lease(ctx context.Context, ino ashlar.Inode) (*wire.Entry, error) {
	file := new(wire.Entry)
	if r.holds(ino) { // AcquireLease would wait for this session to answer a recall
		return file, r.do(ctx, &wire.GetAttr{Inode: ino}, file)
	}
	if err := r.do(ctx, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive}, file); err != nil {
		return nil, err
	}
	if file.Lease != wire.LeaseExclusive {
		return nil, ashlar.E("acquire lease", ashlar.Busy, "", errors.New("the leader has granted no exclusive lease"))
	}
	r.hold(ino)
	return file, nil
}

// withObject calls f until the location of the data in file is current.
func (r *Recovery) withObject(ctx context.Context, file *wire.Entry, f func() error) (err error) {
	for range triesMax {
		var update wire.Message
		switch err = f(); {
		case errors.Is(err, ashlar.WrongGeneration):
			update = &wire.GetAttr{Inode: file.Attr.Inode}
		case errors.Is(err, ashlar.ErrBeyondLayout):
			update = &wire.Grow{Inode: file.Attr.Inode, Layer: file.Object.Layer, Chunk: file.Object.Layout.Limit}
		default:
			return err
		}
		if err := r.ask(ctx, file, update); err != nil {
			return err
		}
	}
	return err
}

// ask replaces file with the reply to an operation, unless that fails.
func (r *Recovery) ask(ctx context.Context, file *wire.Entry, m wire.Message) error {
	var reply wire.Entry
	err := r.do(ctx, m, &reply)
	if err == nil {
		*file = reply
	}
	return err
}

func (r *Recovery) commit(ctx context.Context, file *wire.Entry, m *wire.Commit) error {
	return r.withObject(ctx, file, func() error {
		m.Inode, m.Layer, m.Gen = file.Attr.Inode, file.Object.Layer, file.Object.Gen
		return r.ask(ctx, file, m)
	})
}

func (r *Recovery) write(ctx context.Context, file *wire.Entry, data []byte, off uint64) error {
	return r.withObject(ctx, file, func() error {
		a := &file.Attr
		ref := &object.Ref{Object: file.Object, Owner: a.Inode, UID: a.UID, GID: a.GID, Mode: a.Mode, Hint: file.Hint}
		return r.data.WriteAt(ctx, ref, data, off, wire.WriteSync|wire.WriteAllowed) // the close had reserved the space
	})
}

// saveCopy stores the data in a new file in lost+found that only the owner may read, and returns its path.
func (r *Recovery) saveCopy(ctx context.Context, f *File, data []byte) (string, error) {
	var dir, file wire.Entry
	dirName, err := firstFree(lostAndFound, func(name string) error {
		root := r.spool.header.root
		err := r.do(ctx, &wire.Make{Parent: root, Name: name, Type: ashlar.TypeDir, Mode: 0o700, Exclusive: true}, &dir)
		if !errors.Is(err, ashlar.Exist) {
			return err
		}
		if err := r.do(ctx, &wire.Lookup{Parent: root, Name: name}, &dir); err != nil || dir.Attr.Type == ashlar.TypeDir && dir.Attr.UID == 0 {
			return err
		}
		return err // the name belongs to a user
	})
	if err != nil {
		return "", err
	}
	owner := ashlar.Cred{UID: f.UID, GID: f.GID, Checked: true}
	unnamed := &wire.Make{Parent: dir.Attr.Inode, Type: ashlar.TypeFile, Mode: 0o600, Open: true, Unnamed: true}
	if err := r.masters.DoIn(ctx, r.in, owner, unnamed, &file); err != nil {
		return "", err
	}
	if err := r.write(ctx, &file, data, 0); err != nil {
		return "", err
	}
	if err := r.commit(ctx, &file, f.finalCommit(data)); err != nil {
		return "", err
	}
	const kept = ashlar.NameMax - 32 // leaves space for the suffixes
	base := fmt.Sprintf("%s.%d", strings.ToValidUTF8(f.Name[:min(len(f.Name), kept)], ""), f.Inode)
	name, err := firstFree(base, func(name string) error {
		return r.do(ctx, &wire.Link{Inode: file.Attr.Inode, Parent: dir.Attr.Inode, Name: name}, new(wire.Entry))
	})
	return "/" + dirName + "/" + name, err
}

// firstFree calls use with base, and with numbered variants while it fails with ashlar.Exist.
func firstFree(base string, use func(name string) error) (name string, err error) {
	name = base
	for n := 1; ; n++ {
		if err = use(name); !errors.Is(err, ashlar.Exist) || n == triesMax {
			return name, err
		}
		name = fmt.Sprintf("%s.%d", base, n)
	}
}
