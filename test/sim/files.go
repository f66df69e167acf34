package sim

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/names"
)

// What clients do with files that they cache under leases.
const (
	sharedPrefix = "shared" // of their names, and of their keys in the history
	sharedFiles  = 2
	sharedBlocks = 3 // of each, next to one another
	recordSize   = 64
	syncTimeout  = 15 * time.Second
	openMax      = 300 * time.Millisecond  // between a write or fsync and the close
	bufferedMax  = 1500 * time.Millisecond // between a write and its fsync
)

// openFiles gives a client the mount that most of its workers share.
func (k *client) openFiles(ctx context.Context) error {
	defer setNode(setNode(k.node))
	v, err := k.mount(ctx, "files")
	if err != nil {
		return err
	}
	k.files = v
	k.keepLock(volumeName+":"+k.name+"-files", v.conn, k.filesProcess()) // a mount's key can take only such names
	if !k.c.conf.has("leased") {
		return nil
	}
	// After a lost session one refused change of names drops all later ones of its mount. So
	// the names that hosts compete for have a mount of their own.
	if k.contended, err = k.mount(ctx, "names"); err == nil {
		k.keepLock(volumeName+":"+k.name+"-names", k.contended.conn, k.namesProcess())
	}
	return err
}

func sharedName(f int) string { return fmt.Sprint(sharedPrefix, f) }

// makeShared makes the files that clients share, and mounts the volume.
func (r *run) makeShared(ctx context.Context) error {
	for i := range sharedFiles + 1 {
		var e wire.Entry
		m := &wire.Make{Parent: r.c.volume.Root, Name: sharedName(i), Type: ashlar.TypeFile, Mode: 0o666}
		if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &e); err != nil {
			return fmt.Errorf("make file: %w", err)
		}
		if i == sharedFiles {
			r.c.journal.ino = e.Attr.Inode
			break
		}
		r.c.shared = append(r.c.shared, r.c.expect(&item{name: m.Name, inode: e.Attr.Inode, offsets: spaced(sharedBlocks, history.BlockSize), key: m.Name}))
		size := &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: sharedBlocks * history.BlockSize}
		if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, size, &e); err != nil {
			return fmt.Errorf("make file: %w", err)
		}
	}
	for _, k := range r.clients {
		if err := k.openFiles(ctx); err != nil {
			return fmt.Errorf("open client %d: %w", k.id, err)
		}
	}
	return nil
}

// journal is a file that clients append records to, and what is known of it.
type journal struct {
	ino     ashlar.Inode
	mu      sync.Mutex
	end     uint64    // some client saw, or synced, this much
	records []*record // asked for
}

type record struct {
	value  uint64
	off    uint64 // nowhere as long as that is not known
	synced bool
}

const nowhere = math.MaxUint64

// saw notes a size, which is never smaller afterwards.
func (j *journal) saw(size uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.end = max(j.end, size)
}

// useFiles reads, writes, appends to or looks at a file.
func (w *worker) useFiles() {
	if w.writesDelegated() {
		return
	}
	switch w.rng.IntN(8) {
	case 0:
		w.append()
	case 1:
		w.look()
	case 2, 3, 4:
		w.writeShared()
	default:
		f, b := w.rng.IntN(sharedFiles), w.rng.IntN(sharedBlocks)
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		_ = w.readShared(ctx, f, b) // who can not reach the cluster reads nothing
	}
}

func (k *client) wrong(format string, args ...any) {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	k.c.errs = append(k.c.errs, fmt.Errorf(format, args...))
}

// open opens a shared file.
func (w *worker) open(ctx context.Context, ino ashlar.Inode, flags file.Flags) (*file.Handle, error) {
	return w.files.fs.Open(ctx, ashlar.Cred{Checked: true}, ino, flags)
}

// leave closes a file; what was lost of it has been told to whoever synced it.
func leave(h *file.Handle) { tolerate(shut(h)) }

// shut closes a file.
func shut(h *file.Handle) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return h.Close(ctx)
}

// op begins an operation on a block of a shared file. Its session is not that of
// the client's other operations.
func (w *worker) op(kind history.Kind, f *item, b int) history.Op {
	return history.Op{Client: w.id, Process: w.filesProcess(), Kind: kind, Key: fmt.Sprintf("%s/%d", f.key, b), Call: w.now()}
}

func (w *worker) readShared(ctx context.Context, f, b int) error {
	o := w.op(history.BlockRead, w.c.shared[f], b)
	h, err := w.open(ctx, w.c.shared[f].inode, file.Read)
	if tolerate(err) {
		return err
	}
	defer leave(h)
	p := make([]byte, history.BlockSize)
	buffered := w.files.fs.Pending(w.c.shared[f].inode)
	n, err := h.ReadAt(ctx, p, uint64(b)*history.BlockSize)
	if err == nil && n < len(p) {
		w.wrong("%s: a file that is never cut has %d bytes of the block", o.Key, n)
	}
	if buffered {
		w.c.mu.Lock()
		w.c.bufferedReads = append(w.c.bufferedReads, o)
		w.c.mu.Unlock()
	}
	w.answerRead(&o, p, err)
	return err
}

// withoutUnconfirmedReads removes the reads in which a mount has seen its own buffered write before that
// write counted. The mount can still lose the write, or send it later, if its session expires.
func (c *Cluster) withoutUnconfirmedReads(ops []history.Op) []history.Op {
	writes := map[uint64]history.Op{}
	for _, o := range ops {
		if o.Kind == history.BlockWrite {
			writes[o.Value] = o
		}
	}
	return slices.DeleteFunc(ops, func(o history.Op) bool {
		w, written := writes[o.Value]
		same := func(b history.Op) bool { return b.Client == o.Client && b.Call == o.Call && b.Key == o.Key }
		return exUnacknowledgedWrite.applies(o.Kind == history.BlockRead && written && w.Process == o.Process && o.Return < w.Return &&
			slices.ContainsFunc(c.bufferedReads, same))
	})
}

// writeShared writes a random block of a shared file.
func (w *worker) writeShared() {
	w.writeBlock(w.c.shared[w.rng.IntN(sharedFiles)], w.rng.IntN(sharedBlocks))
}

// writeBlock writes a block and syncs it some time later, or closes the file at once:
// either keeps it if the process is killed. The write counts from when it returned, if
// nothing was lost until then; and in any case others must see it from there on, or never
// have seen it. If the session ended meanwhile, the next one may have sent it: then it counts
// from the fsync or close.
func (w *worker) writeBlock(f *item, b int) {
	o := w.op(history.BlockWrite, f, b)
	if w.c.unanswered.full(o.Key) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	h, err := w.open(ctx, f.inode, file.Read|file.Write)
	if tolerate(err) {
		return
	}
	session := w.files.conn.Session()
	o.Value = w.value()
	w.begin(&o)
	p := make([]byte, history.BlockSize)
	history.Fill(p, o.Value)
	err = h.WriteAt(ctx, p, uint64(b)*history.BlockSize)
	o.Return = w.now()
	synced := err == nil && (w.c.conf.syncs(w.rng) || w.rng.IntN(w.c.conf.SyncOneIn) == 0) // twice as often as other writes
	if err == nil && !synced {
		w.linger(openMax)
	}
	if synced {
		err = w.syncLater(h)
		o.Sync = err == nil
		w.linger(openMax)
	}
	if cerr := shut(h); err == nil && !synced {
		err = cerr
	}
	if tolerate(err) {
		o.Return, o.GaveUp = history.Never, w.now()
	} else if exExpiredOrder.applies(session == 0 || w.files.conn.Session() != session) {
		o.Return = w.now()
	}
	w.c.trace.add("answer %s %v", &o, err)
	w.end(&o)
}

// syncLater syncs a file after a while.
func (w *worker) syncLater(h *file.Handle) error {
	<-time.After(time.Duration(w.rng.Int64N(int64(bufferedMax))))
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	return h.Sync(ctx, w.rng.IntN(2) == 0)
}

// append appends a record to the journal.
func (w *worker) append() {
	j := &w.c.journal
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	h, err := w.open(ctx, j.ino, file.Write|file.Append)
	if tolerate(err) {
		return
	}
	defer leave(h)
	p, r := make([]byte, recordSize), &record{value: w.value(), off: nowhere}
	history.Fill(p, r.value)
	j.mu.Lock()
	j.records = append(j.records, r)
	j.mu.Unlock()
	off, err := h.Append(ctx, p, 0)
	if r.off = off; err == nil {
		err = w.syncLater(h)
	}
	r.synced = !tolerate(err)
	w.c.trace.add("client %d appends %d at %d: %v", w.id, r.value, r.off, err)
	if r.synced {
		j.saw(off + recordSize)
	}
}

// look looks at the journal's size, which is never smaller than it was.
func (w *worker) look() {
	j, fs := &w.c.journal, w.files.fs
	j.mu.Lock()
	end := j.end
	j.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	own := fs.Pending(j.ino)
	a, err := fs.GetAttr(ctx, ashlar.Cred{Checked: true}, j.ino)
	w.c.trace.add("client %d sees %d bytes: %v", w.id, a.Size, err)
	if tolerate(err) {
		return
	}
	if a.Size < end {
		w.wrong("client %d sees %d bytes of a file that had %d", w.id, a.Size, end)
	}
	if !exUnacknowledgedWrite.applies(own || fs.Pending(j.ino)) { // what it has buffered itself may be lost with its session
		j.saw(a.Size)
	}
}

// awaitLateWrites waits for the minute in which a client keeps a shared file from the others, because an
// unanswered attempt of its failed write may still be applied.
func (r *run) awaitLateWrites() error {
	inodes := []ashlar.Inode{r.c.journal.ino}
	for _, it := range r.c.shared {
		inodes = append(inodes, it.inode)
	}
	for _, k := range r.clients {
		kept := func(ino ashlar.Inode) bool { return len(k.files.fs.LateWrites(ino, 0, ashlar.FileSizeMax)) > 0 }
		if exRequestTimeout.applies(slices.ContainsFunc(inodes, kept)) {
			time.Sleep(object.LateWriteMax)
		}
	}
	return nil
}

// endFiles has every client read all shared files once more.
func (r *run) endFiles() error {
	for _, k := range r.clients {
		if err := k.endFiles(); err != nil {
			return fmt.Errorf("files at the end, through %s: %w", k.name, err)
		}
	}
	return nil
}

func (k *client) endFiles() error {
	defer setNode(setNode(k.node))
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	w := &worker{client: k, id: k.number(), rng: k.rng}
	for _, d := range k.c.documents {
		if err := w.readDocument(ctx, d); k.c.unlessDamaged(err) != nil {
			return err
		}
	}
	for f := range sharedFiles {
		for b := range sharedBlocks {
			if err := w.readShared(ctx, f, b); k.c.unlessDamaged(err) != nil {
				return err
			}
		}
	}
	all := &names.Worker{Ask: asker{k.files.fs}, Notes: w, Trees: slices.Concat(k.c.leased, k.c.own), Rand: w.rng, NewID: w.value}
	if err := all.ReadAll(ctx); err != nil {
		return fmt.Errorf("names: %w", err)
	}
	h, err := w.open(ctx, k.c.journal.ino, file.Read)
	if err != nil {
		return err
	}
	defer leave(h)
	a, err := k.files.fs.GetAttr(ctx, ashlar.Cred{Checked: true}, k.c.journal.ino)
	if err != nil {
		return err
	}
	p := make([]byte, a.Size+recordSize)
	n, err := h.ReadAt(ctx, p, 0)
	if err != nil {
		return k.c.unlessDamaged(err)
	}
	if err := k.c.journal.judge(p[:n]); err != nil && !w.hasAmbiguousBlock(ctx, k.c.journal.ino) {
		return err
	}
	return nil
}

// judge compares what the journal has with what was appended: every record that
// was synced is there, where its writer was told, and none twice; what is no record
// is where one was lost.
func (j *journal) judge(p []byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if uint64(len(p)) < j.end || len(p)%recordSize != 0 {
		return fmt.Errorf("the journal has %d bytes, and had %d", len(p), j.end)
	}
	there := map[uint64]uint64{}
	for off := uint64(0); off < uint64(len(p)); off += recordSize {
		v, err := history.Value(p[off : off+recordSize])
		if err != nil {
			return fmt.Errorf("journal at %d: %w", off, err)
		}
		lost := slices.ContainsFunc(j.records, func(r *record) bool { return !r.synced && r.off == off })
		_, twice := there[v]
		known := slices.ContainsFunc(j.records, func(r *record) bool { return r.value == v })
		if v == 0 && !exUnacknowledgedWrite.applies(lost) || v != 0 && (twice || !known) {
			return fmt.Errorf("journal at %d: record %d, twice %v, appended %v", off, v, twice, known)
		}
		there[v] = off
	}
	for _, r := range j.records {
		if off, ok := there[r.value]; r.synced && (!ok || off != r.off) {
			return fmt.Errorf("record %d was synced at %d, and is there %v, at %d", r.value, r.off, ok, off)
		}
	}
	return nil
}
