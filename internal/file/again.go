package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file/background"
	"github.com/ashlarfs/ashlar/internal/file/names"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// again is what is to be written once more. inode.mu guards it.
type again struct {
	kept *kept // what the last session did not write
	due  bool  // it is to be written, or is being
}

// kept is the data of a closed file that was not written when its session was
// lost. It is written again under the next if nobody touched the file meanwhile:
// there was no handle to report an error.
type kept struct {
	attr ashlar.Attr // as the leader knew the file
	seq  uint64
	end  uint64  // how far its writes reached
	data []above // what was not in the object yet
	set  wire.Behind
}

// keep keeps what lose is about to drop of a file that waits to be written behind
// its close, and is open no more. alone says that it is. mu must be held.
func (i *inode) keep(alone bool) {
	if !alone || !i.known.bare || i.known.attr.Size > 0 || i.unsaved.end == 0 || i.unsaved.end > BehindSize {
		return
	}
	data, _ := i.above(0, i.unsaved.end)
	i.again.kept = &kept{attr: i.known.attr, seq: i.unsaved.seq, end: i.unsaved.end, data: data, set: i.unsaved.set}
	i.again.due = true
}

// writtenAgain returns when what was kept is written, or can not be: until then the
// file seems to be empty, and if it is changed it stays so.
func (i *inode) writtenAgain(ctx context.Context) error {
	for pause := background.PauseMin; i.isKept(); {
		if err := i.fs.work.Pause(ctx, &pause); err != nil {
			return err
		}
	}
	return nil
}

// isKept tells whether something was kept that is still to be written.
func (i *inode) isKept() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.again.due
}

// isClosed tells whether all handles of a file are closed and wait for its data.
func (i *inode) isClosed() bool {
	i.fs.files.mu.Lock()
	defer i.fs.files.mu.Unlock()
	return i.opens.closing > 0 && i.opens.closing == i.opens.n
}

// writtenAgain is that of an inode that may be open.
func (fs *FS) writtenAgain(ctx context.Context, ino ashlar.Inode) error {
	if i := fs.files.state(ino); i != nil {
		return i.writtenAgain(ctx)
	}
	return nil
}

// writeAgain writes what was kept. False says that there was nothing, or that it
// can not be.
func (i *inode) writeAgain(ctx context.Context) bool {
	i.mu.Lock()
	k := i.again.kept
	i.again.kept = nil
	i.mu.Unlock()
	if k == nil {
		return false
	}
	t, end, err := i.fs.useIn(ctx, i, names.Demand{Mode: ashlar.LeaseExclusive})
	if err != nil {
		return false
	}
	errs, ok := i.restore(ctx, t, k)
	end()
	if !ok || i.flush(ctx, false) != nil || i.failures() != errs || i.commit(ctx) != nil {
		return false
	}
	i.fs.o.Logger.Info("written under the next session", "inode", i.id)
	return i.failures() == errs
}

// restore buffers what was kept, unless the file was touched meanwhile, and
// returns how many failures there were before.
func (i *inode) restore(ctx context.Context, t *term, k *kept) (errs uint64, ok bool) {
	// The present attributes: what was told with the lease may be missing here.
	var e wire.Entry
	if err := i.fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: i.id}, &e); err != nil {
		return 0, false
	}
	i.merge(&e, false)
	i.io.Lock()
	defer i.io.Unlock()
	i.mu.Lock()
	errs = i.failed.n
	same := i.unsaved.seq == k.seq && !i.unsaved.changed && names.SameButAtime(&e.Attr, &k.attr) && names.SameButAtime(&i.known.attr, &k.attr)
	i.mu.Unlock()
	if !same {
		return errs, false
	}
	for _, a := range k.data {
		if i.bufferAll(ctx, t, a.data, a.off) != nil {
			return errs, false
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.fs.term.Load() != t {
		return errs, false
	}
	i.unsaved.wrote(k.end, i.stamp()) // some of it may have been in the object before
	i.unsaved.set = k.set
	return errs, true
}
