package file

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A store through a shared mapping is heard of when the kernel writes the page or drops it,
// as fuse_page_mkwrite in fs/fuse/file.c tells nobody. Several mounts may have stored into
// their copies of one page by then, all read under shared leases. So what is written of a
// page under such a lease is a patch: the bytes that are not those in the file. As long as
// the lease is here nobody has changed the file, and its bytes are those that the kernel
// had read.
//
// A patch is written under an exclusive lease. The kernel waits for that: munmap(2) ends when
// others see what was stored. But if another wants the lease, which waits for the kernel to
// drop the page, it goes on; reads of this mount find the patch. Others may write before the
// patch is there, and after the store: bytes that are not those that the patch was made of by
// then are left alone.

// patchesMax is how much there is of a file's patches, in bytes. What is beyond is written whole.
const patchesMax = 256 << 20

// patch is what was stored into some pages.
type patch struct {
	term    *term
	off     uint64
	before  []byte // what the file had
	after   []byte
	changed []metacache.Span // parts of the file in which they differ
}

// WriteBack is WriteAt of what a cache above held, and may be waiting to get rid
// of.
func (h *Handle) WriteBack(ctx context.Context, p []byte, off uint64) error {
	if err := h.writable(off, len(p)); err != nil || len(p) == 0 {
		return err
	}
	i, discards := h.i, h.i.discards()
	err := h.retrying(ctx, func() error { return h.writeBack(ctx, p, off, discards) })
	if errors.Is(err, metacache.ErrSessionExpired) {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.failHandles(err)
	}
	return err
}

// writeBack refuses the pages if the file's lease was lost and not reclaimed since the count was discards.
func (h *Handle) writeBack(ctx context.Context, p []byte, off, discards uint64) error {
	taken, err := h.patch(ctx, p, off)
	switch {
	case err != nil:
		return err
	case taken:
		return h.i.waitPatched(ctx)
	}
	a := metacache.Demand{Mode: wire.LeaseExclusive, Span: metacache.Span{Off: off, End: off + uint64(len(p))}, Paged: true, Cached: true}
	t, end, err := h.i.fs.useIn(ctx, h.i, a)
	if err != nil {
		return err
	}
	defer end()
	if h.i.discards() != discards {
		return metacache.ErrSessionExpired
	}
	return h.write(ctx, t, p, off)
}

// patch takes in pages that a cache above has written, if the file's lease is shared.
func (h *Handle) patch(ctx context.Context, p []byte, off uint64) (taken bool, err error) {
	i, fs := h.i, h.i.fs
	t := fs.term.Load()
	end, shared := fs.UseShared(i.id)
	if !shared || i.patches.bytes.Load() > patchesMax {
		return false, nil
	}
	defer end()
	there := make([]byte, len(p))
	n, err := i.read(ctx, there, off)
	if err != nil {
		return false, err
	}
	x := patch{term: t, off: off, before: there[:n], changed: differences(there[:n], p[:n], off)} // beyond the end is nothing
	if len(x.changed) == 0 {
		return true, nil
	}
	x.after = bytes.Clone(p[:n])
	i.mu.Lock()
	if !i.continues(t) {
		i.mu.Unlock()
		return false, metacache.ErrSessionExpired
	}
	i.patches.set(append(i.patches.list, x))
	first := len(i.patches.list) == 1
	i.mu.Unlock()
	if first {
		i.patchLater()
	}
	return true, nil
}

// patches is those of a file. inode.mu guards it.
type patches struct {
	list    []patch
	bytes   atomic.Int64 // in them; may be read without mu
	writing sync.Mutex   // held while they are written
	// waited ends when there are none, or it is not to be waited for that; nil if
	// nobody waits.
	waited chan struct{}
}

// set replaces them.
func (q *patches) set(all []patch) {
	q.list = all
	if len(all) == 0 {
		q.waitNoMore()
	}
	n := 0
	for _, x := range all {
		n += len(x.before) + len(x.after)
	}
	q.bytes.Store(int64(n))
}

func (q *patches) any() bool { return q.bytes.Load() > 0 }

// differences returns the parts in which b is not a, of which the first byte is at off.
func differences(a, b []byte, off uint64) (out []metacache.Span) {
	for k := 0; k < len(a); {
		if a[k] == b[k] {
			k += same(a[k:], b[k:])
			continue
		}
		from := k
		for k < len(a) && a[k] != b[k] {
			k++
		}
		out = append(out, metacache.Span{Off: off + uint64(from), End: off + uint64(k)})
	}
	return out
}

// same returns how many bytes a and b begin with that are the same.
func same(a, b []byte) (n int) {
	const step = 256
	for len(a)-n >= step && bytes.Equal(a[n:n+step], b[n:n+step]) {
		n += step
	}
	for n < len(a) && a[n] == b[n] {
		n++
	}
	return n
}

// waitPatched waits until the file has all patches, or another wants its lease.
func (i *inode) waitPatched(ctx context.Context) error {
	i.mu.Lock()
	if len(i.patches.list) == 0 {
		i.mu.Unlock()
		return nil
	}
	if i.patches.waited == nil {
		i.patches.waited = make(chan struct{})
	}
	ch := i.patches.waited
	i.mu.Unlock()
	if i.fs.IsWanted(i.id) {
		return nil
	}
	return i.fs.work.WaitAtMost(ctx, ch, -1)
}

// waitNoMore ends that.
func (q *patches) waitNoMore() {
	if q.waited != nil {
		close(q.waited)
		q.waited = nil
	}
}

// cut takes what lies at and beyond off out of the patches: to write them first, one
// would wait for an exclusive lease while the kernel can drop no page (isSizing).
func (q *patches) cut(off uint64) {
	if len(q.list) == 0 {
		return
	}
	var left []patch
	for _, x := range q.list {
		var changed []metacache.Span
		for _, c := range x.changed {
			if c.Off < off {
				changed = append(changed, metacache.Span{Off: c.Off, End: min(c.End, off)})
			}
		}
		if x.changed = changed; len(changed) > 0 {
			left = append(left, x)
		}
	}
	q.set(left)
}

// patched waits until the file has all patches. The kernel must be free to write pages.
func (i *inode) patched(ctx context.Context) error {
	if !i.patches.any() {
		return nil
	}
	end, err := i.use(ctx, metacache.Demand{Mode: wire.LeaseExclusive}) // which writes them
	if err == nil {
		end()
	}
	return err
}

// patchLater writes patches for which nobody waits. A handle must be open.
func (i *inode) patchLater() {
	fs := i.fs
	fs.files.mu.Lock()
	i.opens.n++ // the state stays
	fs.files.mu.Unlock()
	fs.work.Go(func() {
		defer i.letGo(Direct)
		for pause := background.NewBackoff(); fs.work.Base.Err() == nil; {
			ctx, cancel := fs.work.Context()
			err := i.patched(ctx)
			late := ctx.Err() != nil
			cancel()
			if err == nil {
				return
			}
			if !late {
				i.losePatches(err)
				return
			}
			_ = fs.work.Pause(fs.work.Base, &pause)
		}
	})
}

// losePatches gives up what can not be written.
func (i *inode) losePatches(err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.patches.list) == 0 {
		return
	}
	i.patches.set(nil)
	if !errors.Is(err, ashlar.Stale) { // otherwise nobody has the file any more
		i.fail(err)
	}
}

// use is that of a lease, of a file that has all patches if it may be written to.
func (i *inode) use(ctx context.Context, a metacache.Demand) (end func(), err error) {
	end, err = i.fs.Use(ctx, i.id, a)
	if err != nil || a.Mode != wire.LeaseExclusive {
		return end, err
	}
	if err := i.writePatches(ctx); err != nil {
		end()
		return nil, err
	}
	return end, nil
}

// writePatches writes what there is into the file's buffers. The exclusive lease must be in
// use, and io not held.
func (i *inode) writePatches(ctx context.Context) error {
	if !i.patches.any() {
		return nil
	}
	i.patches.writing.Lock()
	defer i.patches.writing.Unlock()
	if err := i.shareIO(ctx); err != nil { // nobody cuts them between
		return err
	}
	defer i.io.RUnlock()
	for {
		i.mu.Lock()
		if len(i.patches.list) == 0 {
			i.mu.Unlock()
			return nil
		}
		x := i.patches.list[0]
		i.mu.Unlock()
		if err := i.writePatch(ctx, &x); err != nil {
			if ctx.Err() != nil {
				return err
			}
			i.losePatches(err)
			return nil
		}
		i.mu.Lock()
		if len(i.patches.list) > 0 { // otherwise they were lost with the session
			i.patches.set(i.patches.list[1:])
		}
		i.mu.Unlock()
	}
}

// writePatch writes from the first byte to the last that changed, with what the file has
// between. io must be shared.
func (i *inode) writePatch(ctx context.Context, x *patch) error {
	off := x.changed[0].Off
	p := make([]byte, x.changed[len(x.changed)-1].End-off)
	n, err := i.read(ctx, p, off) // with the patches, up to the end that the file has by now
	if err != nil {
		return err
	}
	return i.bufferAll(ctx, x.term, p[:n], off)
}

// apply puts the patch into what was read of the file at off.
func (x *patch) apply(p []byte, off uint64) {
	if off >= x.off+uint64(len(x.after)) || x.off >= off+uint64(len(p)) {
		return
	}
	for _, c := range x.changed {
		for at := max(c.Off, off); at < min(c.End, off+uint64(len(p))); at++ {
			if p[at-off] == x.before[at-x.off] {
				p[at-off] = x.after[at-x.off]
			}
		}
	}
}
