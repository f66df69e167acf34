package client

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/sparse"
)

// Sizes of transfers.
const (
	// transferPiece is what is copied and checked as one.
	transferPiece = 4 << 20
	// transferParallel is how many pieces are under way.
	transferParallel = 4
	// transferHole is the least that is left out where there are only zeros.
	transferHole = 64 << 10
	// transferLook is how much of an image is asked at once for where data is.
	transferLook = 1 << 30
	// transferTries is how often a piece is copied that is not there afterwards.
	transferTries = 3
)

// Transfer holds the options of [Image.Export] and [Image.Import].
type Transfer struct {
	// State is the path of a file that records the progress, or "" for none. If a transfer is
	// interrupted, repeat it with the same image, file and State to resume it. The state file is
	// removed when the transfer completes.
	State string
	// KeepState keeps the state file after the transfer. Repeating the transfer then only verifies
	// the copied data.
	KeepState bool
	// Progress, if set, is called with the current position in the image, in bytes.
	Progress func(done uint64)
}

// Export copies the image in raw format to a file or block device. A file is written sparsely. A
// block device must be at least as large as the image, and receives the zeros too. The written data
// is read back and verified by checksum.
//
// The copy shows the image at one instant, even while a client writes to it. That instant does not outlast
// the call, so only the export of a snapshot resumes. Any other export starts over.
func (i *Image) Export(ctx context.Context, f *os.File, o Transfer) error {
	room, device, err := fileSize(f)
	if err != nil {
		return err
	}
	t := &transfer{
		o: o, what: "export", size: i.Size(), id: i.dataID(), read: i.ReadAt, data: i.Data, restart: i.live,
		check: func(_ context.Context, p []byte, off uint64) error {
			return readFile(f, p, off)
		},
		write: func(_ context.Context, p []byte, off uint64) error {
			_, err := f.WriteAt(p, int64(off))
			return err
		},
		sync: func(context.Context) error { return syncFile(f) },
	}
	if i.live {
		switch frozen, err := i.freeze(ctx); {
		case err != nil:
			return err
		case frozen == nil:
			t.read = func(context.Context, []byte, uint64) error { return nil } // a new piece has only zeros
			t.data = func(context.Context, uint64, uint64) ([][2]uint64, error) { return nil, nil }
		default:
			defer func() { _ = frozen.Close(ctx) }() // it continues in the background
			t.size, t.read, t.data = frozen.Size(), frozen.ReadAt, frozen.Data
		}
	}
	switch {
	case !device:
		t.begin = func() error {
			if !t.resumed { // earlier contents would show in the image's holes
				if err := f.Truncate(0); err != nil {
					return err
				}
			}
			return f.Truncate(int64(t.size))
		}
	case t.size > room:
		return ashlar.E("export", ashlar.TooBig, f.Name(), fmt.Errorf("the image has %d bytes, but the device has only %d", t.size, room))
	default: // there is something in its holes
		t.resumed = true
		t.data = func(_ context.Context, off, n uint64) ([][2]uint64, error) { return [][2]uint64{{off, off + n}}, nil }
	}
	return t.run(ctx)
}

// Import copies a raw file or block device to the image. The image must contain only zeros and be
// at least as large as the source. Holes in the source are not allocated. The written data is read
// back and verified by checksum. The call fails with [ashlar.Conflict] if a file is modified meanwhile.
func (i *Image) Import(ctx context.Context, f *os.File, o Transfer) error {
	size, device, err := fileSize(f)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err != nil {
		return err
	}
	id := fmt.Sprintf("%s/%d", i.dataID(), st.ModTime().UnixNano())
	if device {
		id = i.dataID() + "/device" // when it was written to is not known
	}
	t := &transfer{
		o: o, what: "import", size: size, id: id, reread: device,
		read:  func(_ context.Context, p []byte, off uint64) error { return readFile(f, p, off) },
		check: func(ctx context.Context, p []byte, off uint64) error { return i.ReadAt(ctx, p, off) },
		write: func(ctx context.Context, p []byte, off uint64) error { return i.WriteAt(ctx, p, off, false) },
		data:  func(_ context.Context, off, n uint64) ([][2]uint64, error) { return sparse.Ranges(f, off, n) },
		sync:  i.Sync,
	}
	if b := uint64(i.BlockSize()); t.size%b != 0 { // the last block is filled up
		t.size += b - t.size%b
	}
	if t.size > i.Size() {
		return ashlar.E("import", ashlar.TooBig, f.Name(), fmt.Errorf("the source has %d bytes, but the image has only %d", t.size, i.Size()))
	}
	if err := t.run(ctx); err != nil || device {
		return err
	}
	now, err := f.Stat()
	if err == nil && (now.Size() != st.Size() || !now.ModTime().Equal(st.ModTime())) {
		err = ashlar.E("import", ashlar.Conflict, f.Name(), errors.New("the file was modified during the import; stop its writer, delete the incomplete image, and import again"))
	}
	return err
}

// dataID tells the data of an image from that of its snapshots.
func (i *Image) dataID() string { return fmt.Sprintf("%s/%d", i.Info().UUID, uint64(i.inode)) }

// fileSize returns the size of a file or block device; Stat tells only that of a file.
func fileSize(f *os.File) (size uint64, device bool, err error) {
	st, err := f.Stat()
	if err != nil {
		return 0, false, err
	}
	switch st.Mode().Type() {
	case 0:
		return uint64(st.Size()), false, nil
	case os.ModeDevice:
		end, err := f.Seek(0, io.SeekEnd)
		return uint64(end), true, err
	}
	return 0, false, ashlar.E("image transfer", ashlar.Invalid, f.Name(), errors.New("expected a regular file or a block device"))
}

// syncFile puts a file on stable storage, or empties it. What could not be written counts as
// written from then on: it is read as if it were there, and no later sync fails for it. Who
// goes on with the file would believe that. A block device forgets it when it is closed.
func syncFile(f *os.File) error {
	err := f.Sync()
	if err == nil {
		return nil
	}
	terr := f.Truncate(0)
	if errors.Is(terr, syscall.EINVAL) {
		terr = nil
	}
	return errors.Join(err, terr)
}

// readFile fills p, with zeros beyond the end of the file.
func readFile(f *os.File, p []byte, off uint64) error {
	n, err := f.ReadAt(p, int64(off))
	clear(p[n:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// transfer is one copy between an image and a file.
type transfer struct {
	o     Transfer
	what  string
	size  uint64
	id    string
	read  func(ctx context.Context, p []byte, off uint64) error // from the source
	check func(ctx context.Context, p []byte, off uint64) error // from the destination
	write func(ctx context.Context, p []byte, off uint64) error
	data  func(ctx context.Context, off, n uint64) ([][2]uint64, error)
	sync  func(ctx context.Context) error
	begin func() error // once the state is known to be this transfer's; nil for nothing

	restart bool // the source is another instant each time, so recorded progress is ignored
	resumed bool // the destination may have something already
	reread  bool // the source may have changed since the copy was broken off
	mu      sync.Mutex
	sums    map[uint64]uint32 // of the pieces that are done, by number
	state   *os.File
}

func (t *transfer) run(ctx context.Context) error {
	t.sums = map[uint64]uint32{}
	if err := t.open(); err != nil {
		return err
	}
	if t.state != nil {
		defer t.state.Close()
	}
	if t.begin != nil {
		if err := t.begin(); err != nil {
			return err
		}
	}
	for try := 0; ; try++ {
		if err := t.copyAll(ctx); err != nil {
			return err
		}
		if err := t.sync(ctx); err != nil {
			return err
		}
		bad, err := t.verify(ctx)
		if err != nil {
			return err
		}
		if bad == 0 {
			break
		}
		if try == transferTries {
			return ashlar.E(t.what, ashlar.Corrupt, "", fmt.Errorf("verification of the copy failed repeatedly: %d pieces of %d bytes, when read back, differ from"+
				" the data that was written", bad, transferPiece))
		}
	}
	if t.state != nil && !t.o.KeepState {
		_ = t.state.Close() // Windows cannot remove an open file
		return os.Remove(t.state.Name())
	}
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// copyAll copies all pieces with data that are not done.
func (t *transfer) copyAll(ctx context.Context) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(transferParallel)
	next := uint64(0) // pieces below it are under way
	for at := uint64(0); at < t.size && gctx.Err() == nil; at += transferLook {
		runs, err := t.data(gctx, at, min(transferLook, t.size-at))
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		for _, r := range runs {
			for k := max(next, r[0]/transferPiece); k*transferPiece < r[1]; k++ {
				next = k + 1
				if _, done := t.sum(k); !done || t.reread {
					g.Go(func() error { return t.copy(gctx, k) })
				}
			}
			t.progress(r[1])
		}
		t.progress(min(at+transferLook, t.size))
	}
	return cmp.Or(g.Wait(), ctx.Err()) // a cancellation ends the loop early
}

func (t *transfer) progress(done uint64) {
	if t.o.Progress != nil {
		t.o.Progress(done)
	}
}

func (t *transfer) sum(k uint64) (sum uint32, done bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum, done = t.sums[k]
	return sum, done
}

func (t *transfer) piece(k uint64) (off uint64, p []byte) {
	off = k * transferPiece
	return off, make([]byte, min(transferPiece, t.size-off))
}

// copy copies a piece, but for its zeros if those are there already.
func (t *transfer) copy(ctx context.Context, k uint64) error {
	off, p := t.piece(k)
	if err := t.read(ctx, p, off); err != nil {
		return err
	}
	sum := crc32.Checksum(p, castagnoli)
	if was, done := t.sum(k); done && was == sum {
		return nil
	}
	for from := 0; from < len(p); {
		to := min(from+transferHole, len(p))
		if !t.resumed && allZeros(p[from:to]) {
			from = to
			continue
		}
		for to < len(p) && (t.resumed || !allZeros(p[to:min(to+transferHole, len(p))])) {
			to = min(to+transferHole, len(p))
		}
		if err := t.write(ctx, p[from:to], off+uint64(from)); err != nil {
			return err
		}
		from = to
	}
	return t.done(k, sum)
}

func allZeros(p []byte) bool {
	for len(p) >= 8 {
		if p[0]|p[1]|p[2]|p[3]|p[4]|p[5]|p[6]|p[7] != 0 {
			return false
		}
		p = p[8:]
	}
	for _, b := range p {
		if b != 0 {
			return false
		}
	}
	return true
}

// verify reads what was written and returns how many pieces are to be copied
// again.
func (t *transfer) verify(ctx context.Context) (bad int, err error) {
	t.mu.Lock()
	all := make([]uint64, 0, len(t.sums))
	for k := range t.sums {
		all = append(all, k)
	}
	t.mu.Unlock()
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(transferParallel)
	for _, k := range all {
		g.Go(func() error {
			off, p := t.piece(k)
			if err := t.check(gctx, p, off); err != nil {
				return err
			}
			t.mu.Lock()
			defer t.mu.Unlock()
			if crc32.Checksum(p, castagnoli) != t.sums[k] {
				delete(t.sums, k)
				t.resumed = true
				bad++
			}
			return nil
		})
	}
	return bad, g.Wait()
}

// The state is text: a line that says what is copied, then one for each piece that
// is done, with its number and the CRC-32C of its bytes.
//
//	ashlar image transfer 1 export 8f14e45f-…/4503599627370499 1073741824
//	0 1c291ca3
//	7 9a0b11c2

func (t *transfer) header() string {
	return fmt.Sprintf("ashlar image transfer 1 %s %s %d", t.what, t.id, t.size)
}

// open opens the state and takes in what is done.
func (t *transfer) open() error {
	if t.o.State == "" {
		return nil
	}
	f, err := os.OpenFile(t.o.State, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	t.state = f
	s := bufio.NewScanner(f)
	if !s.Scan() {
		_, err = fmt.Fprintln(f, t.header())
		return err
	}
	if s.Text() != t.header() {
		return ashlar.E(t.what, ashlar.Exist, t.o.State, errors.New("this file records the progress of a different image transfer; remove it to start again"))
	}
	if t.restart {
		return nil
	}
	t.resumed = true
	for s.Scan() {
		var k uint64
		var sum uint32
		if n, _ := fmt.Sscanf(s.Text(), "%d %08x", &k, &sum); n == 2 && k < (t.size+transferPiece-1)/transferPiece {
			t.sums[k] = sum // one that is wrong, of a line that was cut off, is found by verify
		}
	}
	return s.Err()
}

// done notes a piece.
func (t *transfer) done(k uint64, sum uint32) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sums[k] = sum
	if t.state == nil {
		return nil
	}
	_, err := fmt.Fprintf(t.state, "%d %08x\n", k, sum)
	return err
}
