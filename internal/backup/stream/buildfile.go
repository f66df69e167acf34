package stream

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// fileWriter restores one file that is not a directory.
type fileWriter struct {
	journal  *journal
	dir      *directory
	create   *Record
	buffer   []*Record
	buffered uint64
	opened   bool
	node     node  // nil before the file is opened, and if it could not be created
	damage   error // the cause of the first unreadable range
	missing  uint64
}

func (f *fileWriter) path() string { return path.Join(f.dir.path, f.create.Name) }

// damagedName is the name of a file that lacks data, so that no program takes it for the original.
func (f *fileWriter) damagedName() string {
	name, suffix := f.create.Name, fmt.Sprintf(".damaged-%d", f.create.Inode)
	if room := ashlar.NameMax - len(suffix); len(name) > room {
		name = strings.ToValidUTF8(name[:room], "")
	}
	return name + suffix
}

// add buffers a record. It writes the file once the buffer is full.
func (f *fileWriter) add(ctx context.Context, r *Record) error {
	if r.Kind == Unreadable {
		if f.missing += r.Size; f.damage == nil {
			f.damage = r.Cause
		}
		return nil
	}
	f.buffer, f.buffered = append(f.buffer, r), f.buffered+uint64(len(r.Data))+recordWork
	if f.buffered < bufferMax && !f.opened {
		return nil
	}
	<-f.dir.created
	return f.flush(ctx)
}

func (f *fileWriter) flush(ctx context.Context) (err error) {
	if !f.opened {
		f.opened, err = true, f.open(ctx)
	}
	for i := 0; i < len(f.buffer) && f.node != nil && err == nil; i++ {
		err = f.node.write(ctx, f.buffer[i])
	}
	f.buffer = nil
	return err
}

// open creates the file, unless the last checkpoint lies within it.
func (f *fileWriter) open(ctx context.Context) (err error) {
	dir, name := f.dir.node, f.create.Name
	if dir == nil || !f.create.At.Before(f.journal.start) {
		f.node, err = f.journal.create(ctx, f.dir, f.create)
		return err
	}
	if isMissing(dir.lookup(ctx, name)) { // the interrupted restore may have found damage after the checkpoint
		if err := dir.rename(ctx, f.damagedName(), dir, name); isMissing(err) {
			return f.journal.checkRestored(ctx, f.dir, name)
		} else if err != nil {
			return err
		}
	}
	f.node, err = dir.open(ctx, f.create)
	return err
}

// finish completes and closes the file.
func (f *fileWriter) finish(ctx context.Context, attributes *Record) error {
	isLarge := f.opened
	switch {
	case f.dir.node == nil:
		return nil
	case attributes.At.Before(f.journal.start):
		return f.journal.checkRestored(ctx, f.dir, f.create.Name)
	case f.damage != nil && f.missing == f.create.Size:
		f.journal.lose(f.path(), f.damage.Error(), "")
		return nil
	case f.damage != nil:
		attributes.Mode &^= ashlar.ModeSetuid | ashlar.ModeSetgid
	}
	err := f.flush(ctx)
	if f.node == nil {
		return err
	}
	if err == nil {
		err = f.node.setAttributes(ctx, attributes)
	}
	if err == nil && (isLarge || f.journal.isSingleFile) { // some FUSE file systems ignore the final sync of the directory
		err = f.node.sync(ctx)
	}
	if err = errors.Join(err, f.node.close(ctx)); err != nil || f.damage == nil {
		return err
	}
	name := f.damagedName()
	if err := f.journal.replace(ctx, f.dir, name, func() error { return f.dir.node.rename(ctx, f.create.Name, f.dir.node, name) }); err != nil {
		return err
	}
	f.journal.lose(f.path(), fmt.Sprintf("%d of %d bytes are missing: %v", f.missing, f.create.Size, f.damage), path.Join(f.dir.path, name))
	return nil
}
