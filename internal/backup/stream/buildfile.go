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
	journal    *journal
	dir        *directory
	create     *Record
	buffer     []*Record
	buffered   uint64
	attributes *Record // set by finish
	opened     bool
	name       string // under which the file is written
	complete   bool   // the interrupted restore has finished the file after its last checkpoint
	node       node   // nil before the file is opened, and if it could not be created
	damage     error  // the cause of the first unreadable range
	missing    uint64
}

func (f *fileWriter) path() string { return path.Join(f.dir.path, f.create.Name) }

func (f *fileWriter) stampOf(attributes *Record) stamp {
	return newStamp(f.create.Type, attributes.Mode, attributes.UID, attributes.GID, f.create.Size, attributes.Mtime)
}

// damagedName is the name of a file that lacks data, so that no program takes it for the original.
func (f *fileWriter) damagedName() string { return f.markedName("damaged") }

func (f *fileWriter) markedName(mark string) string {
	name, suffix := f.create.Name, fmt.Sprintf(".%s-%d", mark, f.create.Inode)
	if nameMax := ashlar.NameMax - len(suffix); len(name) > nameMax {
		name = strings.ToValidUTF8(name[:nameMax], "")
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

// open creates the file, unless the last checkpoint lies within it. A large file gets its name only when it is
// complete. Another program's write to it would otherwise be hidden by the file's attributes.
func (f *fileWriter) open(ctx context.Context) (err error) {
	dir, r := f.dir.node, *f.create
	resumes, isOwn := r.At.Before(f.journal.start), f.isUnfinished(ctx)
	switch isLarge := resumes || f.attributes == nil || r.Size > bufferMax; {
	case f.journal.isSingleFile: // whose directory is private
		isOwn = isFile
	case isLarge:
		r.Name, isOwn = f.markedName("incomplete"), isFile
	}
	if f.name = r.Name; dir == nil || !resumes {
		f.node, err = f.journal.create(ctx, f.dir, f.create.Name, &r, isOwn)
		return err
	}
	if _, err := dir.stat(ctx, f.name); isMissing(err) { // the interrupted restore has continued after the checkpoint
		if err := dir.rename(ctx, f.damagedName(), dir, f.name); isMissing(err) {
			f.complete = true
			return nil
		} else if err != nil {
			return err
		}
	}
	f.node, err = dir.open(ctx, &r)
	return err
}

// isFile is the ownership of a name that only the restore uses.
func isFile(s stamp) (bool, error) { return s.kind != ashlar.TypeDir, nil }

// isUnfinished returns the ownership of a small file. The interrupted restore has left each of its bytes either right or zero.
func (f *fileWriter) isUnfinished(ctx context.Context) ownership {
	return func(have stamp) (bool, error) {
		switch {
		case have.kind != f.create.Type || have.size > f.create.Size:
			return false, nil
		case have.size == 0 || f.dir.node.keeps(have, f.stampOf(f.attributes)):
			return true, nil
		}
		got, err := f.dir.node.read(ctx, f.create.Name)
		want := make([]byte, f.create.Size)
		for _, r := range f.buffer {
			copy(want[min(r.Offset, f.create.Size):], r.Data)
		}
		for i, b := range got {
			if b != 0 && (i >= len(want) || b != want[i]) {
				return false, nil
			}
		}
		return true, err
	}
}

// finish completes and closes the file.
func (f *fileWriter) finish(ctx context.Context, attributes *Record) error {
	isLarge, want := f.opened, f.stampOf(attributes)
	switch f.attributes = attributes; {
	case f.dir.node == nil:
		return nil
	case attributes.At.Before(f.journal.start):
		return f.journal.checkRestored(ctx, f.dir, f.create.Name, want)
	case f.damage != nil && f.missing == f.create.Size:
		f.journal.lose(f.path(), f.damage.Error(), "")
		return nil
	case f.damage != nil:
		attributes.Mode &^= ashlar.ModeSetuid | ashlar.ModeSetgid
	}
	err := f.flush(ctx)
	if f.complete {
		return f.journal.checkRestored(ctx, f.dir, f.create.Name, want)
	} else if f.node == nil {
		return err
	}
	if err == nil {
		err = f.node.setAttributes(ctx, attributes)
	}
	// Some FUSE file systems ignore the final sync of the directory. A file that a checkpoint lies in must be durable when it gets its name.
	if err == nil && (isLarge || f.journal.isSingleFile || f.create.At.Before(f.journal.start)) {
		err = f.node.sync(ctx)
	}
	if err = errors.Join(err, f.node.close(ctx)); err != nil {
		return err
	}
	return f.publish(ctx, want)
}

// publish gives a closed file its final name.
func (f *fileWriter) publish(ctx context.Context, want stamp) error {
	dir, name := f.dir.node, f.create.Name
	rename := func(to string, isOwn ownership) error {
		return f.journal.replace(ctx, f.dir, to, isOwn, func() error { return dir.rename(ctx, f.name, dir, to) })
	}
	if f.damage != nil {
		if err := rename(f.damagedName(), isFile); err != nil {
			return err
		}
		f.journal.lose(f.path(), fmt.Sprintf("%d of %d bytes are missing: %v", f.missing, f.create.Size, f.damage), path.Join(f.dir.path, f.damagedName()))
		return nil
	}
	if f.name != name {
		err := rename(name, func(have stamp) (bool, error) { return dir.keeps(have, want), nil })
		if _, refused := errors.AsType[refusal](err); refused || isExisting(err) {
			f.journal.lose(f.path(), "another file has its name", path.Join(f.dir.path, f.name))
			return nil
		} else if err != nil {
			return err
		}
	}
	return f.journal.finished(ctx, f.dir, name, 0)
}
