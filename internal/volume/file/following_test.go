package file_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// disk answers reads late, with what was there when they came, and counts them.
type disk struct {
	*filetest.Client
	waits bool // a read can not be begun without waiting

	mu    sync.Mutex
	reads map[ashlar.Inode]int
	late  chan struct{} // answers to reads that begin now wait until it is closed; nil for none
	fail  error         // of reads that begin now
	going int
}

// begin counts a read from when it is asked for, and returns what answers it.
func (d *disk) begin(ref *file.Ref, p []byte, off uint64) func(context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.going++
	late, fail := d.late, d.fail
	return func(ctx context.Context) error { return d.read(ctx, ref, p, off, late, fail) }
}

func (d *disk) read(ctx context.Context, ref *file.Ref, p []byte, off uint64, late chan struct{}, fail error) error {
	err := d.Client.ReadAt(ctx, ref, p, off)
	d.mu.Lock()
	d.reads[ref.Owner]++
	d.mu.Unlock()
	if late != nil {
		select {
		case <-late:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.going--
	if fail != nil {
		return fail
	}
	return err
}

func (d *disk) ReadAt(ctx context.Context, ref *file.Ref, p []byte, off uint64) error {
	return d.begin(ref, p, off)(ctx)
}

func (d *disk) StartRead(ref *file.Ref, p []byte, off uint64, then func(error)) bool {
	if d.waits {
		return false
	}
	read := d.begin(ref, p, off)
	go func() { then(read(context.Background())) }()
	return true
}

// set changes how reads that begin from now on are answered.
func (d *disk) set(late chan struct{}, fail error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.late, d.fail = late, fail
}

// of returns how often a file was read, and of 0 how often any was.
func (d *disk) of(ino ashlar.Inode) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for k, v := range d.reads {
		if ino == 0 || k == ino {
			n += v
		}
	}
	return n
}

// reading returns how many reads are under way.
func (d *disk) reading() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.going
}

func (d *disk) idle() bool { return d.reading() == 0 }

// shelf is a directory of files that one client has written and another has listed.
type shelf struct {
	cluster        *filetest.Cluster
	writer, reader *file.FS
	client         *filetest.Client // the reader's
	disk           *disk
	files          []wire.DirEntry
	starts         bool // the reader does not wait if that can be done
}

func body(k, size int) []byte { return bytes.Repeat([]byte{byte(k + 1)}, size) }

func newShelf(t *testing.T, files, size int) *shelf {
	t.Helper()
	c := filetest.New()
	s := &shelf{cluster: c, client: c.Client()}
	s.writer, _ = newFS(c)
	s.fill(t, s.writer.Root(), files, size)
	s.disk = &disk{Client: s.client, reads: map[ashlar.Inode]int{}}
	s.reader = file.New(file.Options{Meta: s.client, Data: s.disk, Volume: c.Volume(), Lease: func() time.Duration { return time.Minute }})
	s.client.Attach(s.reader)
	s.files = s.list(t, s.reader.Root())
	return s
}

func (s *shelf) fill(t *testing.T, dir ashlar.Inode, files, size int) {
	t.Helper()
	for k := range files {
		h, _, err := s.writer.Create(ctx, root, &wire.Make{Parent: dir, Name: fmt.Sprintf("f%04d", k), Mode: 0o644}, rw)
		ok(t, err)
		ok(t, h.WriteAt(ctx, body(k, size), 0))
		ok(t, h.Close(ctx))
	}
}

// list lists a directory in parts, as the kernel does.
func (s *shelf) list(t *testing.T, dir ashlar.Inode) (all []wire.DirEntry) {
	t.Helper()
	m := &wire.Readdir{Inode: dir, Plus: true, Limit: 10}
	for {
		r, err := s.reader.Readdir(ctx, root, m)
		ok(t, err)
		if all = append(all, r.Entries...); r.EOF {
			return all
		}
		m.Cookie = all[len(all)-1].Cookie
	}
}

func (s *shelf) read(t *testing.T, ino ashlar.Inode, flags file.Flags) []byte {
	t.Helper()
	h, err := s.reader.Open(ctx, root, ino, file.Read|flags)
	ok(t, err)
	p := make([]byte, 128<<10)
	read := make(chan int, 1)
	n := -1
	if s.starts && h.StartRead(p, 0, func(n int, ok bool) {
		if !ok {
			n = -1
		}
		read <- n
	}) {
		n = <-read
	}
	if n < 0 {
		n, err = h.ReadAt(ctx, p, 0)
		ok(t, err)
	}
	ok(t, h.Close(ctx))
	return p[:n]
}

// Whatever happens to a file between being read ahead and being asked for, and while
// it is read, who reads it sees that. Nobody waits until it was read.
func TestWhatWasReadAheadIsForgottenWhenTheFileChanges(t *testing.T) {
	const size = 10000
	write := func(t *testing.T, fs *file.FS, flags file.Flags, what string) {
		h := open(t, fs, "f0003", rw|flags)
		ok(t, h.WriteAt(ctx, []byte(what), 100))
		ok(t, h.Close(ctx))
	}
	for _, c := range []struct {
		what   string
		change func(t *testing.T, s *shelf, fs *file.FS)
		want   func(old []byte) []byte
	}{
		{"written", func(t *testing.T, _ *shelf, fs *file.FS) { write(t, fs, 0, "new") },
			func(b []byte) []byte { copy(b[100:], "new"); return b }},
		{"written, and open still", func(t *testing.T, _ *shelf, fs *file.FS) {
			ok(t, open(t, fs, "f0003", rw).WriteAt(ctx, []byte("new"), 100))
		}, func(b []byte) []byte { copy(b[100:], "new"); return b }},
		{"appended to", func(t *testing.T, _ *shelf, fs *file.FS) {
			h := open(t, fs, "f0003", rw|file.Append)
			_, err := h.Append(ctx, []byte("new"), size)
			ok(t, err)
			ok(t, h.Close(ctx))
		}, func(b []byte) []byte { return append(b, "new"...) }},
		{"cut", func(t *testing.T, _ *shelf, fs *file.FS) {
			h := open(t, fs, "f0003", rw)
			ok(t, h.Truncate(ctx, 10))
			ok(t, h.Close(ctx))
		}, func(b []byte) []byte { return b[:10] }},
		{"cut and made as long again by its name", func(t *testing.T, s *shelf, fs *file.FS) {
			for _, n := range []uint64{10, size} {
				_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: s.files[3].Inode, Valid: wire.SetSize, Size: n})
				ok(t, err)
			}
		}, func(b []byte) []byte { clear(b[10:]); return b }},
		{"emptied and written anew", func(t *testing.T, _ *shelf, fs *file.FS) {
			h := open(t, fs, "f0003", rw|file.Truncate)
			ok(t, h.WriteAt(ctx, body(99, size), 0))
			ok(t, h.Close(ctx))
		}, func([]byte) []byte { return body(99, size) }},
		{"made a hole", func(t *testing.T, _ *shelf, fs *file.FS) {
			h := open(t, fs, "f0003", rw)
			ok(t, h.Zero(ctx, 0, 4096, true))
			ok(t, h.Close(ctx))
		}, func(b []byte) []byte { clear(b[:4096]); return b }},
		{"copied to", func(t *testing.T, _ *shelf, fs *file.FS) {
			h, from := open(t, fs, "f0003", rw), open(t, fs, "f0020", file.Read)
			_, err := h.CopyFrom(ctx, from, 0, 0, 4096)
			ok(t, err)
			ok(t, h.Close(ctx))
			ok(t, from.Close(ctx))
		}, func(b []byte) []byte { copy(b, body(20, 4096)); return b }},
		{"replaced by a clone", func(t *testing.T, s *shelf, fs *file.FS) {
			waitFor(t, "release", func() bool { return s.cluster.Open(s.files[3].Inode) == 0 })
			_, err := fs.Clone(ctx, root, &wire.Clone{Source: s.files[20].Inode, Parent: fs.Root(), Name: "f0003", Replace: true})
			ok(t, err)
		}, func([]byte) []byte { return body(20, size) }},
		{"cloned", func(t *testing.T, s *shelf, fs *file.FS) {
			_, err := fs.Clone(ctx, root, &wire.Clone{Source: s.files[3].Inode, Parent: fs.Root(), Name: "clone"})
			ok(t, err)
		}, func(b []byte) []byte { return b }},
		{"written after the reader's session was lost", func(t *testing.T, s *shelf, fs *file.FS) {
			s.client.Expire()
			write(t, fs, 0, "new")
		}, func(b []byte) []byte { copy(b[100:], "new"); return b }},
	} {
		for _, here := range []bool{false, true} {
			for _, going := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/here=%v/while=%v", c.what, here, going), func(t *testing.T) {
					s := newShelf(t, 30, size)
					s.starts = going != here
					late := make(chan struct{})
					s.read(t, s.files[0].Inode, 0)
					h, err := s.reader.Open(ctx, root, s.files[1].Inode, file.Read)
					ok(t, err)
					if going {
						s.disk.set(late, nil) // the read below among them
					}
					read := make(chan error, 1)
					go func() {
						_, err := h.ReadAt(ctx, make([]byte, size), 0)
						read <- err
					}()
					waitFor(t, "reads ahead", func() bool { return s.disk.of(s.files[3].Inode) == 1 })
					s.disk.set(nil, nil)
					fs := s.writer
					if here {
						fs = s.reader
					}
					c.change(t, s, fs)
					close(late)
					ok(t, <-read)
					waitFor(t, "no read", s.disk.idle)
					want := c.want(body(3, size))
					if got := s.read(t, s.files[3].Inode, 0); !bytes.Equal(got, want) {
						t.Errorf("%d bytes were read, %x…, want %d, %x…", len(got), got[:min(len(got), 110)][min(len(got), 95):], len(want), want[:min(len(want), 110)][min(len(want), 95):])
					}
				})
			}
		}
	}
}

func TestWhatWasReadAheadIsNotReadAgain(t *testing.T) {
	for _, waits := range []bool{false, true} {
		s := newShelf(t, 100, 5000)
		s.disk.waits, s.starts = waits, !waits
		for k := range s.files {
			if got := s.read(t, s.files[k].Inode, 0); !bytes.Equal(got, body(k, 5000)) {
				t.Fatalf("file %d: %d bytes that are not what was written", k, len(got))
			}
		}
		waitFor(t, "no read", s.disk.idle)
		if n := s.disk.of(0); n != len(s.files) {
			t.Errorf("%d reads of %d files", n, len(s.files))
		}
	}
}

// Who has read the files of one directory in their order is likely to do so with the
// next.
func TestTheNextDirectoryIsReadAheadFromItsFirstFile(t *testing.T) {
	s := newShelf(t, 10, 100)
	a, err := s.writer.Make(ctx, root, &wire.Make{Parent: s.writer.Root(), Name: "next", Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true})
	ok(t, err)
	s.fill(t, a.Inode, 10, 100)
	next := s.list(t, a.Inode)
	for _, e := range s.files {
		s.read(t, e.Inode, 0)
	}
	s.read(t, next[0].Inode, 0)
	waitFor(t, "reads ahead", func() bool { return s.disk.of(next[1].Inode) == 1 })
}

func TestWhatIsNotLikelyToBeReadIsNotReadAhead(t *testing.T) {
	all := func(n int) []int {
		out := make([]int, n)
		for k := range out {
			out[k] = k
		}
		return out
	}
	for _, c := range []struct {
		what  string
		size  int
		flags file.Flags
		read  []int // in this order
	}{
		{"nothing, but the attributes of all", 100, 0, nil},
		{"the first alone", 100, 0, []int{0}},
		{"the first, again and again", 100, 0, make([]int, 50)},
		{"every other", 100, 0, []int{0, 2, 4, 6, 8, 10, 12, 14, 16, 18}},
		{"from the last to the first", 100, 0, func() []int { k := all(50); slices.Reverse(k); return k }()},
		{"any", 100, 0, func() (k []int) {
			for i := range 50 { // 49, 36, 23 …
				k = append(k, (49+i*37)%50)
			}
			return k
		}()},
		{"past caches", 100, file.Direct, all(40)},
		{"large ones", 64<<10 + 1, 0, all(20)},
		{"empty ones", 0, 0, all(20)},
	} {
		t.Run(c.what, func(t *testing.T) {
			s := newShelf(t, 50, c.size)
			for _, e := range s.files {
				_, err := s.reader.GetAttr(ctx, root, e.Inode)
				ok(t, err)
			}
			for _, k := range c.read {
				s.read(t, s.files[k].Inode, c.flags)
			}
			waitFor(t, "no read", s.disk.idle)
			want := len(c.read)
			if c.size == 0 {
				want = 0
			}
			if n := s.disk.of(0); n != want {
				t.Errorf("%d reads, want %d", n, want)
			}
		})
	}
}

// What is written here is not read ahead: it may not be in the object yet.
func TestWhatIsWrittenHereIsNotReadAhead(t *testing.T) {
	s := newShelf(t, 10, 5000)
	h, err := s.reader.Open(ctx, root, s.files[3].Inode, rw)
	ok(t, err)
	ok(t, h.WriteAt(ctx, []byte("new"), 0))
	s.read(t, s.files[0].Inode, 0)
	s.read(t, s.files[1].Inode, 0)
	waitFor(t, "reads ahead", func() bool { return s.disk.of(s.files[5].Inode) == 1 && s.disk.idle() })
	if n := s.disk.of(s.files[3].Inode); n != 0 {
		t.Error("it was read ahead")
	}
	ok(t, h.Close(ctx))
}

// That a file could not be read ahead is told to nobody: it is read when it is asked
// for.
func TestErrorsOfReadsAheadAreToldToNobody(t *testing.T) {
	for _, waits := range []bool{false, true} {
		for _, err := range []error{ashlar.E("read", ashlar.IO, "", nil), ashlar.E("read", ashlar.Corrupt, "", nil), ashlar.E("read", ashlar.Timeout, "", nil)} {
			s := newShelf(t, 10, 5000)
			s.read(t, s.files[0].Inode, 0)
			h, oerr := s.reader.Open(ctx, root, s.files[1].Inode, rw)
			ok(t, oerr)
			p := make([]byte, 5000)
			_, rerr := h.ReadAt(ctx, p, 1) // not from the beginning
			ok(t, rerr)
			s.disk.waits = waits
			s.disk.set(nil, err)
			if _, rerr := h.ReadAt(ctx, p, 0); !errors.Is(rerr, err) {
				t.Fatalf("the read itself: %v, want %v", rerr, err)
			}
			waitFor(t, "reads ahead", func() bool { return s.disk.of(s.files[5].Inode) == 1 && s.disk.idle() })
			s.disk.set(nil, nil)
			ok(t, h.Sync(ctx, false))
			ok(t, h.Close(ctx))
			for k, e := range s.files[2:6] {
				if got := s.read(t, e.Inode, 0); !bytes.Equal(got, body(k+2, 5000)) {
					t.Errorf("file %d: %d bytes that are not what was written", k+2, len(got))
				}
			}
		}
	}
}

// Who asks for a file while it is read ahead waits for that, unless it is interrupted.
func TestWhoWaitsForAReadAheadCanBeInterrupted(t *testing.T) {
	s := newShelf(t, 10, 5000)
	s.read(t, s.files[0].Inode, 0)
	late := make(chan struct{})
	one, err := s.reader.Open(ctx, root, s.files[1].Inode, file.Read)
	ok(t, err)
	s.disk.set(late, nil)
	first := make(chan error, 1)
	go func() {
		_, err := one.ReadAt(ctx, make([]byte, 5000), 0)
		first <- err
	}()
	waitFor(t, "reads ahead", func() bool { return s.disk.of(s.files[2].Inode) == 1 })
	h, err := s.reader.Open(ctx, root, s.files[2].Inode, file.Read)
	ok(t, err)
	short, cancel := context.WithCancel(ctx)
	cancel()
	if n, err := h.ReadAt(short, make([]byte, 5000), 0); err == nil {
		t.Errorf("%d bytes were read that are not there", n)
	}
	got := make(chan []byte, 2)
	for range 2 {
		go func() {
			p := make([]byte, 5000)
			n, _ := h.ReadAt(ctx, p, 0)
			got <- p[:n]
		}()
	}
	close(late)
	for range 2 {
		if b := <-got; !bytes.Equal(b, body(2, 5000)) {
			t.Errorf("%d bytes that are not what was written", len(b))
		}
	}
	ok(t, <-first)
}

// directories makes some with files, and lists them.
func (s *shelf) directories(t *testing.T, dirs, files, size int) (all [][]wire.DirEntry) {
	t.Helper()
	for k := range dirs {
		a, err := s.writer.Make(ctx, root, &wire.Make{Parent: s.writer.Root(), Name: fmt.Sprint(k), Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true})
		ok(t, err)
		s.fill(t, a.Inode, files, size)
		all = append(all, s.list(t, a.Inode))
	}
	return all
}

// However many read in order, only so many files are being read ahead.
func TestReadsAheadAtATimeAreBounded(t *testing.T) {
	const readers, flight = 12, 32 // each has four read ahead
	s := newShelf(t, 1, 1)
	all := s.directories(t, readers, 6, 100)
	for _, d := range all {
		s.read(t, d[0].Inode, 0)
	}
	late := make(chan struct{})
	s.disk.set(late, nil)
	var reading sync.WaitGroup
	for _, d := range all {
		h, err := s.reader.Open(ctx, root, d[1].Inode, file.Read)
		ok(t, err)
		reading.Add(1)
		if !h.StartRead(make([]byte, ashlar.BlockSize), 0, func(int, bool) { reading.Done() }) {
			t.Fatal("a read is not begun")
		}
	}
	if n := s.disk.reading(); n != readers+flight {
		t.Errorf("%d reads are under way of %d readers, want %d", n, readers, readers+flight)
	}
	close(late)
	reading.Wait()
}

// However much is read ahead and not asked for, so much of it is kept.
func TestWhatIsKeptOfReadsAheadIsBounded(t *testing.T) {
	const files, size, held = 20, 64 << 10, 4 << 20
	s := newShelf(t, 1, 1)
	all := s.directories(t, 20, files, size)
	var asked []ashlar.Inode
	for _, d := range all { // and then leave the others
		for _, e := range d[:4] {
			s.read(t, e.Inode, 0)
			asked = append(asked, e.Inode)
		}
	}
	waitFor(t, "no read", s.disk.idle)
	ahead := s.disk.of(0) - len(asked)
	if ahead*size < 2*held {
		t.Fatalf("only %d files were read ahead", ahead)
	}
	before := map[ashlar.Inode]int{} // to look has more read ahead
	for _, d := range all {
		for _, e := range d[4:] {
			before[e.Inode] = s.disk.of(e.Inode)
		}
	}
	kept := 0
	for _, d := range all {
		for _, e := range d[4:] {
			if n := before[e.Inode]; n > 0 {
				if s.read(t, e.Inode, file.Read); s.disk.of(e.Inode) == n {
					kept++
				}
			}
		}
	}
	if kept == 0 || kept*size > held {
		t.Errorf("%d files of %d bytes were kept", kept, size)
	}
}

// A mount can be taken away while reads ahead are not answered.
func TestClosingDoesNotWaitForReadsAhead(t *testing.T) {
	for _, waits := range []bool{false, true} {
		s := newShelf(t, 10, 5000)
		s.read(t, s.files[0].Inode, 0)
		one, err := s.reader.Open(ctx, root, s.files[1].Inode, file.Read)
		ok(t, err)
		s.disk.waits = waits
		late := make(chan struct{})
		s.disk.set(late, nil)
		short, cancel := context.WithCancel(ctx)
		read := make(chan error, 1)
		go func() {
			_, err := one.ReadAt(short, make([]byte, 5000), 0)
			read <- err
		}()
		waitFor(t, "reads ahead", func() bool { return s.disk.of(s.files[5].Inode) == 1 })
		cancel()
		<-read
		closed := make(chan error, 1)
		go func() { closed <- s.reader.Close(ctx) }()
		select {
		case err := <-closed:
			ok(t, err)
		case <-time.After(time.Minute):
			t.Fatal("closing waits for reads ahead")
		}
		close(late)
	}
}

// Readers of everything and writers of anything, on two clients: nobody sees a file
// older than one that was written before the read began.
func TestReadsAheadAreNeverOlderThanWhatWasWrittenBefore(t *testing.T) {
	const files, size, rounds = 40, 3000, 60
	s := newShelf(t, files, size)
	var mu sync.Mutex
	var done [files]byte // what the last write that returned wrote
	for k := range done {
		done[k] = byte(k + 1)
	}
	stop := make(chan struct{})
	var writers sync.WaitGroup
	for w, fs := range []*file.FS{s.writer, s.reader} {
		writers.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(w)))
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				k := 2*r.IntN(files/2) + w // each its own
				mu.Lock()
				next := done[k] + 1
				mu.Unlock()
				h, err := fs.Open(ctx, root, s.files[k].Inode, rw)
				if err != nil || h.WriteAt(ctx, bytes.Repeat([]byte{next}, size), 0) != nil {
					t.Errorf("file %d is not written: %v", k, err)
					return
				}
				mu.Lock()
				done[k] = next
				mu.Unlock()
				if err := h.Close(ctx); err != nil {
					t.Errorf("file %d is not written: %v", k, err)
					return
				}
			}
		})
	}
	for range rounds {
		s.list(t, s.reader.Root())
		for k, e := range s.files {
			mu.Lock()
			least := done[k]
			mu.Unlock()
			got := s.read(t, e.Inode, 0)
			mu.Lock()
			most := done[k] + 1 // may be under way
			mu.Unlock()
			if len(got) != size || got[0]-least > most-least {
				t.Fatalf("file %d: %d bytes of %d, of which %d was written before, and %d at most", k, len(got), got[0], least, most)
			}
		}
	}
	close(stop)
	writers.Wait()
}
