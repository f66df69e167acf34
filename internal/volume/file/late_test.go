package file_test

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What was written between a flush and its commit is in the object only later:
// whoever cached the file in between has to be told.
func TestDataWrittenDuringACommitRaisesTheVersionOnceItIsThere(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	other, _ := newFS(c)
	h := create(t, fs, "f")
	second := open(t, fs, "f", rw)
	// The flush below has decided what it waits for.
	onceAt(cl, "write", func() { ok(t, second.WriteAt(ctx, []byte("second"), 4096)) })
	ok(t, h.WriteAt(ctx, []byte("first"), 0))
	ok(t, h.Flush(ctx))
	r := open(t, other, "f", file.Read)
	seen := contents(t, r)
	ok(t, r.Close(ctx))
	ok(t, second.Close(ctx))
	r = open(t, other, "f", file.Read)
	if got := contents(t, r); string(got[4096:]) != "second" {
		t.Fatalf("got %q after the close", got[4096:])
	} else if !bytes.Equal(seen, got) {
		t.Fatalf("the first read saw %q, after the write had returned", seen)
	}
}

// I-7
func TestAWriteUnderWayWhenTheSessionIsLostIsNotSentUnderTheNext(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	h := create(t, fs, "f")
	var tries atomic.Int32
	gate := make(chan struct{})
	cl.SetFault(func(op string) error {
		if op == "write" && tries.Add(1) == 1 {
			<-gate
			return ashlar.E("write", ashlar.OutcomeUnknown, "", nil)
		}
		return nil
	})
	ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{1}, file.PieceSize), 0))
	waitFor(t, "the write is under way", func() bool { return tries.Load() == 1 })
	b, _ := newFS(c)
	cl.ExpireWhile(overwrite(t, b, "next"))
	close(gate)
	if err := h.Sync(ctx, false); !errors.Is(err, ashlar.IO) {
		t.Fatalf("got %v, want an I/O error", err)
	}
	if got := contents(t, open(t, fs, "f", file.Read)); string(got) != "next" {
		t.Fatalf("got %d bytes", len(got))
	}
}

func TestDataThatCanNotBeCommittedWhenOthersWantTheFileIsLostWithAnError(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{1}, 10000), 0))
	ok(t, h.Flush(ctx))
	var hold atomic.Bool
	hold.Store(true)
	cl.SetFault(func(op string) error {
		if op == "Commit" && hold.Load() {
			return ashlar.E("commit", ashlar.Timeout, "", nil)
		}
		return nil
	})
	ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{2}, 10000), 10000))
	if err := h.Flush(ctx); !errors.Is(err, ashlar.Timeout) {
		t.Fatal(err)
	}
	g := open(t, b, "f", rw)
	ok(t, g.Truncate(ctx, 5000))
	hold.Store(false)
	if err := h.Flush(ctx); !errors.Is(err, ashlar.Timeout) {
		t.Fatalf("got %v, want the error that the data was lost with", err)
	}
	ok(t, h.Flush(ctx)) // told once
	want := bytes.Repeat([]byte{1}, 5000)
	if got := contents(t, open(t, b, "f", file.Read)); !bytes.Equal(got, want) {
		t.Fatalf("%d bytes, want %d", len(got), len(want))
	}
}

func TestAFileClosedBeforeItsDataIsWrittenIsOpenedWithIt(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	h := create(t, fs, "f")
	var tries atomic.Int32
	gate := make(chan struct{})
	cl.SetFault(func(op string) error {
		if op == "write" && tries.Add(1) == 1 {
			<-gate
		}
		return nil
	})
	ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{1}, file.PieceSize), 0))
	waitFor(t, "the write is under way", func() bool { return tries.Load() == 1 })
	gone, cancel := context.WithCancel(ctx)
	cancel()
	if err := h.Close(gone); err == nil {
		t.Fatal("a close that was given up reports no error")
	}
	h = open(t, fs, "f", rw)
	if got := contents(t, h); len(got) != file.PieceSize || got[0] != 1 {
		t.Fatalf("%d bytes", len(got))
	}
	ok(t, h.WriteAt(ctx, []byte("new"), 0))
	done := make(chan error)
	go func() { done <- h.Close(ctx) }()
	close(gate)
	ok(t, <-done)
	if got := contents(t, open(t, fs, "f", file.Read)); string(got[:4]) != "new\x01" {
		t.Fatalf("got %q", got[:4])
	}
}

// I-7, for what is told to the leader.
func TestACommitUnderWayWhenTheSessionIsLostIsNotMadeInTheNext(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	waits, gate := make(chan struct{}), make(chan struct{})
	onceAt(cl, "Commit", func() { close(waits); <-gate })
	ok(t, h.WriteAt(ctx, make([]byte, 1000), 0))
	done := make(chan error)
	go func() { done <- h.Flush(ctx) }()
	<-waits
	cl.ExpireWhile(overwrite(t, b, "next"))
	close(gate)
	if err := <-done; !errors.Is(err, ashlar.IO) {
		t.Errorf("got %v, want an I/O error", err)
	}
	if got := contents(t, open(t, b, "f", file.Read)); string(got) != "next" {
		t.Errorf("got %q", got)
	}
}

// I-7, for changes that are in progress and not in the buffers. They continue if the file is unchanged.
func TestAChangeInProgressEndsWithItsSessionIfAnotherClientWrote(t *testing.T) {
	const large = file.FileDirtyMax + file.PieceSize // its writer waits for buffer space
	for name, x := range map[string]struct {
		change func(h, src *file.Handle) error
		want   []byte
	}{
		"write": {func(h, _ *file.Handle) error { return h.WriteAt(ctx, make([]byte, large), 0) }, make([]byte, large)},
		"zero":  {func(h, _ *file.Handle) error { return h.Zero(ctx, 0, 4, false) }, make([]byte, 4)},
		"copy":  {func(h, src *file.Handle) error { _, err := h.CopyFrom(ctx, src, 0, 0, 4); return err }, []byte("2222")},
	} {
		for _, written := range []bool{false, true} {
			c := filetest.New()
			a, cl := newFS(c)
			b, _ := newFS(c)
			h, src := create(t, a, "f"), create(t, a, "src")
			ok(t, h.WriteAt(ctx, []byte("1111"), 0))
			ok(t, h.Sync(ctx, false))
			ok(t, src.WriteAt(ctx, []byte("2222"), 0))
			ok(t, src.Sync(ctx, false))
			begun, gate := make(chan struct{}), make(chan struct{})
			onceAt(cl, "write", func() { close(begun); <-gate })
			done := make(chan error)
			go func() { done <- x.change(h, src) }()
			<-begun
			want, meanwhile := x.want, func() {}
			if written {
				want, meanwhile = []byte("next"), overwrite(t, b, "next")
			}
			cl.ExpireWhile(meanwhile)
			close(gate)
			if err := <-done; written && !errors.Is(err, ashlar.IO) || !written && err != nil {
				t.Errorf("%s, written %v: %v", name, written, err)
			}
			if got := contents(t, open(t, b, "f", file.Read)); !bytes.Equal(got, want) {
				t.Errorf("%s, written %v: %d bytes, %.8q", name, written, len(got), got)
			}
		}
	}
}

// While a read is under way the file is emptied, and written anew: here, or by somebody else
// after the session had expired, so that nobody had it open any more. Its old layer is deleted,
// and shows zeros.
func TestAReadOfAFileThatIsWrittenAnewMeanwhileIsDoneAgain(t *testing.T) {
	reads := map[string]func(h *file.Handle) []byte{
		"read": func(h *file.Handle) []byte {
			p := make([]byte, 10000)
			n, err := h.ReadAt(ctx, p, 0)
			ok(t, err)
			return p[:n]
		},
		"begun read": func(h *file.Handle) []byte {
			p, got := make([]byte, 10000, 3*ashlar.BlockSize), make(chan int, 1)
			if !h.StartRead(p, 0, func(n int, ok bool) {
				if !ok {
					n = 0
				}
				got <- n
			}) {
				t.Error("it is not begun")
			} else if n := <-got; n > 0 {
				return p[:n]
			}
			return contents(t, h)
		},
		"search for data": func(h *file.Handle) []byte {
			if _, found, err := h.Seek(ctx, 0, false); err != nil || !found {
				t.Errorf("no data is found: %v", err)
			}
			return contents(t, h)
		},
	}
	for name, read := range reads {
		for _, lost := range []bool{false, true} {
			c := filetest.New()
			a, cl := newFS(c)
			h := create(t, a, "f")
			ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{1}, 10000), 0))
			ok(t, h.Sync(ctx, false))
			waits, gate := make(chan struct{}), make(chan struct{})
			var once sync.Once
			cl.SetFault(func(op string) error {
				if op == "read" || op == "seek" {
					once.Do(func() { close(waits); <-gate })
				}
				return nil
			})
			got := make(chan []byte)
			go func() { got <- read(h) }()
			<-waits
			rewrite := func(by *file.FS) {
				other := open(t, by, "f", rw|file.Truncate)
				ok(t, other.WriteAt(ctx, []byte("written anew"), 0))
				ok(t, other.Close(ctx))
			}
			if lost { // before the reader takes its lease again: a recall would wait for the read
				b, _ := newFS(c)
				cl.ExpireWhile(func() { rewrite(b) })
			} else {
				rewrite(a)
			}
			close(gate)
			if p := <-got; string(p) != "written anew" {
				t.Errorf("%s, session lost %v: %d bytes, %.20q", name, lost, len(p), p)
			}
		}
	}
}

// A cloned file has another layer. Who has it open knows that though he does not use it: when
// he does, servers may have forgotten the layer that it had, and take it for an empty one.
func TestWhoClonesAnOpenFileKnowsWhereItsDataIs(t *testing.T) {
	c := filetest.New()
	fs, _ := newFS(c)
	h := create(t, fs, "f")
	ok(t, h.WriteAt(ctx, []byte("contents"), 0))
	_, err := fs.Clone(ctx, root, &wire.Clone{Source: h.Inode(), Parent: fs.Root(), Name: "clone"})
	ok(t, err)
	e, err := fs.Entry(ctx, root, h.Inode())
	ok(t, err)
	if o := h.Object(); o.Layer != e.Object.Layer {
		t.Errorf("it takes the data to be in layer %d, and that is in %d", o.Layer, e.Object.Layer)
	}
}

// I-7, for what was stored through a mapping: the kernel writes it when it is told to drop it.
func TestWhatAMappingHeldWhenTheSessionWasLostIsNotWritten(t *testing.T) {
	c := filetest.New()
	var h *file.Handle
	var lost atomic.Bool
	result := make(chan error, 1)
	a, cl := newFSWith(c, func(ino ashlar.Inode, _, n uint64) {
		if lost.Load() && ino == h.Inode() && n == 0 && lost.CompareAndSwap(true, false) {
			result <- h.WriteBack(ctx, []byte("old"), 0)
		}
	})
	b, _ := newFS(c)
	h = create(t, a, "f")
	ok(t, h.WriteAt(ctx, []byte("..."), 0))
	ok(t, h.Sync(ctx, false))
	cl.ExpireWhile(func() {
		overwrite(t, b, "new")()
		lost.Store(true)
	})
	if err := <-result; !errors.Is(err, ashlar.IO) {
		t.Errorf("got %v, want an I/O error", err)
	}
	if got := contents(t, open(t, b, "f", file.Read)); string(got) != "new" {
		t.Errorf("read %q, after others have written", got)
	}
	if err := h.Close(ctx); !errors.Is(err, ashlar.IO) {
		t.Errorf("close: %v", err)
	}
}

// A read or write may hold a page for which the kernel's invalidation waits, so it gets a new lease
// first. The pages that the invalidation writes later still belong to the expired session (I-7).
func TestMappedPagesOfALostSessionAreRefusedUnderANewLease(t *testing.T) {
	for name, use := range map[string]func(*file.Handle) error{
		"shared":    func(h *file.Handle) error { _, err := h.ReadAt(ctx, make([]byte, 1), 3); return err },
		"exclusive": func(h *file.Handle) error { return h.WriteAt(ctx, []byte("."), 3) },
	} {
		t.Run(name, func(t *testing.T) {
			c := filetest.New()
			var h *file.Handle
			var lost atomic.Bool
			leased, result := make(chan struct{}), make(chan error, 1)
			a, cl := newFSWith(c, func(ino ashlar.Inode, _, n uint64) {
				if lost.Load() && ino == h.Inode() && n == 0 && lost.CompareAndSwap(true, false) {
					<-leased
					result <- h.WriteBack(ctx, []byte("old"), 0)
				}
			})
			b, _ := newFS(c)
			h = create(t, a, "f")
			ok(t, h.WriteAt(ctx, []byte("...."), 0))
			ok(t, h.Sync(ctx, false))
			cl.ExpireWhile(func() {
				overwrite(t, b, "new")()
				lost.Store(true)
			})
			ok(t, use(h))
			close(leased)
			if err := <-result; !errors.Is(err, ashlar.IO) {
				t.Errorf("got %v, want an I/O error", err)
			}
			<-a.Dropping(h.Inode(), metacache.Span{}) // follows the invalidation above
			if got := contents(t, open(t, b, "f", file.Read)); string(got) != "new." {
				t.Errorf("read %q, want the other client's data", got)
			}

			again := open(t, a, "f", rw)
			ok(t, again.WriteBack(ctx, []byte("now"), 0))
			ok(t, again.Close(ctx))
			if got := contents(t, open(t, b, "f", file.Read)); string(got) != "now." {
				t.Errorf("read %q, want the page of the new session", got)
			}
		})
	}
}

// A size tells of what is in the object only: who writes may be lost before the rest is.
func TestASizeIsNotCommittedBeforeItsData(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	other, _ := newFS(c)
	h := create(t, fs, "log")
	// The sync below has decided what it waits for.
	onceAt(cl, "write", func() { ok(t, h.WriteAt(ctx, []byte("second"), 5)) })
	ok(t, h.WriteAt(ctx, []byte("first"), 0))
	ok(t, h.Sync(ctx, false))
	cl.ExpireWhile(func() {
		if got := contents(t, open(t, other, "log", file.Read)); string(got) != "first" {
			t.Errorf("read %q, want what was synced", got)
		}
	})
}

// Pieces reach the object in any order. A size over a missing one would show zeros after a crash.
func TestASizeIsNotCommittedOverAPieceInFlight(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	h := create(t, fs, "log")
	piece := bytes.Repeat([]byte{1}, file.PieceSize)
	var writes atomic.Int32
	held, release := context.WithCancel(ctx)
	defer release()
	cl.SetFault(func(op string) error {
		if op != "write" {
			return nil
		}
		switch writes.Add(1) {
		case 1: // the flush below has decided what it waits for
			ok(t, h.WriteAt(ctx, piece[5:], 5))
			waitFor(t, "the first piece is in flight", func() bool { return writes.Load() == 2 })
			ok(t, h.WriteAt(ctx, piece, file.PieceSize))
			waitFor(t, "the second piece is written", func() bool { n, _ := c.Requests(); return n == 1 })
		case 2:
			<-held.Done()
		}
		return nil
	})
	ok(t, h.WriteAt(ctx, []byte("first"), 0))
	ok(t, h.Flush(ctx))
	var e wire.Entry
	if err := cl.Do(ctx, root, &wire.GetAttr{Inode: h.Inode()}, &e); err != nil || e.Attr.Size != 5 {
		t.Errorf("the committed size is %d, want 5: %v", e.Attr.Size, err)
	}
}

// What a client wrote that was lost before the leader knew of it is in the object, beyond
// the end of the file. It does not come back when the file grows over it.
func TestWhatWasNeverCommittedDoesNotComeBack(t *testing.T) {
	for name, grow := range map[string]func(fs *file.FS, ino ashlar.Inode) error{
		"write": func(fs *file.FS, ino ashlar.Inode) error {
			h, err := fs.Open(ctx, root, ino, rw)
			ok(t, err)
			ok(t, h.WriteAt(ctx, []byte{0}, 9999))
			return h.Close(ctx)
		},
		"truncate": func(fs *file.FS, ino ashlar.Inode) error {
			_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 10000})
			return err
		},
		"allocate": func(fs *file.FS, ino ashlar.Inode) error {
			h, err := fs.Open(ctx, root, ino, rw)
			ok(t, err)
			ok(t, h.Allocate(ctx, 5000, 5000, false))
			return h.Close(ctx)
		},
		"zero": func(fs *file.FS, ino ashlar.Inode) error {
			h, err := fs.Open(ctx, root, ino, rw)
			ok(t, err)
			ok(t, h.Zero(ctx, 5000, 5000, false))
			return h.Close(ctx)
		},
	} {
		c := filetest.New()
		a, cl := newFS(c)
		b, _ := newFS(c)
		h := create(t, a, "f")
		ok(t, h.WriteAt(ctx, []byte("first"), 0))
		ok(t, h.Sync(ctx, false))
		cl.SetFault(func(op string) error {
			if op == "Commit" {
				return ashlar.E("commit", ashlar.Timeout, "", nil)
			}
			return nil
		})
		ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{1}, 9000), 5))
		if err := h.Flush(ctx); !errors.Is(err, ashlar.Timeout) {
			t.Fatal(err)
		}
		ok(t, cl.Sync(ctx, &file.Ref{Object: h.Object()}, 9005)) // the chunkservers write it back
		cl.ExpireWhile(func() { ok(t, grow(b, h.Inode())) })
		c.PowerLoss()
		want := append([]byte("first"), make([]byte, 9995)...)
		if got := contents(t, open(t, b, "f", file.Read)); !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes, %q in place of zeros", name, len(got), got[:min(8, len(got))])
		}
	}
}

// A truncation that is given up, wherever it is, takes nothing away.
func TestATruncationThatFailsLosesNothing(t *testing.T) {
	for _, at := range []string{"write", "Commit", "SetAttr"} {
		c := filetest.New()
		fs, cl := newFS(c)
		h := create(t, fs, "f")
		short, cancel := context.WithCancel(ctx)
		cl.SetFault(func(op string) error {
			if op != at || short.Err() != nil {
				return nil
			}
			if cancel(); op == "write" { // it goes on, and is not waited for
				return nil
			}
			return short.Err()
		})
		want := make([]byte, 5100)
		copy(want, "first")
		copy(want[5000:], "second")
		ok(t, h.WriteAt(ctx, want[:100], 0))
		ok(t, h.WriteAt(ctx, want[5000:], 5000))
		if err := h.Truncate(short, 4096); err == nil {
			t.Errorf("%s: no error", at)
		}
		if got := contents(t, h); !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes, %q", at, len(got), got[5000:])
		}
		ok(t, h.Close(ctx))
		if got := contents(t, open(t, fs, "f", file.Read)); !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes after the close, %q", at, len(got), got[5000:])
		}
	}
}

// A log that is emptied while a program appends to it does not begin with zeros.
func TestAnAppendDuringATruncationGoesToTheNewEnd(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	h := create(t, fs, "log")
	ok(t, h.WriteAt(ctx, []byte("old"), 0))
	ok(t, h.Flush(ctx))
	done := make(chan error, 1)
	cl.SetFault(func(op string) error {
		if op == "SetAttr" {
			go func() {
				_, err := h.Append(ctx, []byte("new"), 0)
				done <- err
			}()
			waitFor(t, "the append waits", func() bool { return waits("sync.RWMutex.RLock", "(*Handle).Append") })
		}
		return nil
	})
	ok(t, h.Truncate(ctx, 0))
	ok(t, <-done)
	if got := contents(t, h); string(got) != "new" {
		t.Errorf("read %q", got)
	}
}

// waits tells whether a goroutine waits in a function for a reason.
func waits(reason, in string) bool {
	b := make([]byte, 1<<20)
	for g := range bytes.SplitSeq(b[:runtime.Stack(b, true)], []byte("\n\n")) {
		first, _, _ := bytes.Cut(g, []byte("\n"))
		if bytes.Contains(first, []byte(reason)) && bytes.Contains(g, []byte(in)) {
			return true
		}
	}
	return false
}
