package fusefs

import (
	"errors"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// readdirBatch is how many entries are asked for at once.
const readdirBatch = 1024

// openDir is a directory open by the kernel. Positions are 0 before ".", 1
// before "..", and 2 more than the leader's cookies from then on.
type openDir struct {
	mu    sync.Mutex
	reply *wire.ReaddirReply // the last batch
	after uint64             // the cookie it begins after
	plus  bool
	file.Listing
}

const dots = 2

func (f *filesystem) OpenDir(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.Fh = f.dirs.add(&openDir{})
	return fuse.OK
}

func (f *filesystem) ReleaseDir(in *fuse.ReleaseIn) { f.dirs.remove(in.Fh) }

func (f *filesystem) FsyncDir(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	return f.status("fsync", f.fs.SyncNamesOf(ctx, f.inode(in.NodeId)))
}

func (f *filesystem) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return f.readdir(in, false, func(d *wire.DirEntry, off uint64) bool {
		return out.AddDirEntry(f.dirent(d, off))
	})
}

func (f *filesystem) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return f.readdir(in, true, func(d *wire.DirEntry, off uint64) bool {
		e := out.AddDirLookupEntry(f.dirent(d, off))
		if e == nil {
			return false
		}
		if d.Name != "." && d.Name != ".." && !f.shown.fresh(place{f.inode(in.NodeId), d.Name}, d.Inode, f.o.EntryTimeout) { // those stay without a node
			f.entry(&in.InHeader, "readdir", f.inode(in.NodeId), d.Name, e, d.Attr, nil)
			if e.EntryTimeout() == 0 || e.AttrTimeout() == 0 { // of a batch asked for before something changed
				*e = fuse.EntryOut{}
			}
		}
		return true
	})
}

func (f *filesystem) dirent(d *wire.DirEntry, off uint64) fuse.DirEntry {
	return fuse.DirEntry{Name: d.Name, Ino: f.numbering.Show(d.Inode), Mode: uint32(d.Type) << 12, Off: off}
}

// readdir gives add the entries from a position on, until it has no space.
func (f *filesystem) readdir(in *fuse.ReadIn, plus bool, add func(d *wire.DirEntry, off uint64) bool) fuse.Status {
	d, ok := f.dirs.get(in.Fh)
	if !ok {
		return fuse.EBADF
	}
	ctx, cancel := f.context()
	defer cancel()
	d.mu.Lock()
	defer d.mu.Unlock()
	if in.Offset == 0 {
		d.reply, d.Listing = nil, file.Listing{} // from the start: look again
		f.deleters.listed(f.inode(in.NodeId))
	}
	for pos := in.Offset; ; {
		after := uint64(0)
		if pos > dots {
			after = pos - dots
		}
		if d.reply == nil || plus && !d.plus || !d.covers(after) {
			r, err := f.fs.ReadOn(ctx, f.cred(&in.InHeader), &d.Listing, &wire.Readdir{
				Inode: f.inode(in.NodeId), Cookie: after, Limit: readdirBatch, Plus: plus,
			})
			if errors.Is(err, ashlar.Stale) { // it was removed, and is empty, as on a local file system
				return fuse.ENOENT
			}
			if err != nil {
				return f.status("readdir", err)
			}
			d.reply, d.after, d.plus = r, after, plus
		}
		f.accessed(d.reply.Dir.Attr, in.Flags)
		for ; pos < dots; pos++ {
			e := wire.DirEntry{Name: ".", Inode: f.inode(in.NodeId), Type: ashlar.TypeDir}
			if pos == 1 {
				e.Name, e.Inode = "..", d.reply.Parent
			}
			if !add(&e, pos+1) {
				return fuse.OK
			}
		}
		for k := range d.reply.Entries {
			e := &d.reply.Entries[k]
			if e.Cookie <= after {
				continue
			}
			unlisted, err := f.fs.Unlisted(ctx, f.inode(in.NodeId), e)
			if err != nil {
				return f.status("readdir", err)
			}
			if !unlisted && !add(e, e.Cookie+dots) {
				return fuse.OK
			}
			after, pos = e.Cookie, e.Cookie+dots
		}
		if d.reply.EOF {
			return fuse.OK
		}
	}
}

// covers tells whether the batch has entries after a cookie, or shows that
// there are none.
func (d *openDir) covers(after uint64) bool {
	if after < d.after {
		return false
	}
	n := len(d.reply.Entries)
	return d.reply.EOF || n > 0 && d.reply.Entries[n-1].Cookie > after
}
