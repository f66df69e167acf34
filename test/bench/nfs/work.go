package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/bench/figures"
)

const (
	mib   = 1 << 20
	small = 16 << 10
	// passes is how often what is quick is done to every file.
	passes = 5
)

// Units of figures, and the least that a gateway must be in each, as a multiple of other servers.
const ofData, ofFiles = "MiB/s", "ops/s"

var least = map[string]float64{ofData: 1.2, ofFiles: 2}

// part is a part of the work.
type part struct {
	name  string
	steps func(*work, context.Context) []step
}

var parts = []part{{"large", (*work).large}, {"names", (*work).names}, {"small", (*work).small}}

// step is something that is done n times.
type step struct {
	figure, unit string // "" if it is not measured
	n            int
	do           func(caller, k int) error
	last         func() error // ends it, if it is not nil
}

// tally is what was measured.
type tally struct {
	rates, cpu figures.Results
	bars       []figures.Bar
	origin     map[string]string // the part of each figure
	rounds     map[string]int    // by part
}

// work is a part that some callers do at a server, in a directory of its own.
type work struct {
	*options
	*server
	tally   *tally
	part    part
	callers int
	path    string
	in      nfstest.Handle
	data    []byte   // what is written
	room    [][]byte // what each caller reads into
}

func (w *work) do(ctx context.Context) error {
	a, err := w.client.Mkdir(ctx, w.client.Root(), w.path, 0o755)
	if err != nil {
		return err
	}
	w.in, w.data = a.Handle, make([]byte, 2*mib)
	rand.Read(w.data) // never fails
	for range w.callers {
		w.room = append(w.room, make([]byte, mib))
	}
	// The first open waits for the end of a grace period.
	warm := step{n: 1, do: func(int, int) error { return w.create(ctx, "first", nfstest.Unchecked, w.piece(0, small)) }}
	for _, s := range append([]step{warm}, w.part.steps(w, ctx)...) {
		if s.figure != "" {
			w.settle(ctx)
		}
		if err := w.measure(s); err != nil {
			return fmt.Errorf("%s: %w", s.figure, err)
		}
	}
	return nil
}

func (w *work) measure(s step) error {
	cpu, began := w.cpu(), time.Now()
	err := together(w.callers, s.n, s.do)
	if err == nil && s.last != nil {
		err = s.last()
	}
	if err != nil || s.figure == "" {
		return err
	}
	t, name := w.tally, fmt.Sprint(s.figure, "_", w.callers)
	t.origin[name] = w.part.name
	t.rates.Add(w.name, []figures.Figure{{Name: name, Unit: s.unit, Value: float64(s.n) / time.Since(began).Seconds()}})
	if w.pids != nil {
		t.cpu.Add(w.name, []figures.Figure{{Name: name + "_cpu", Unit: "us", Value: (w.cpu() - cpu) * 1e6 / float64(s.n)}})
	}
	bar := figures.Bar{Figure: name, Pair: figures.Pair{Subject: native, Other: w.name}, Least: least[s.unit]}
	if w.mount != "" && !slices.Contains(t.bars, bar) {
		t.bars = append(t.bars, bar)
	}
	return nil
}

// together has some callers do something for every number below n.
func together(callers, n int, do func(caller, k int) error) error {
	var next atomic.Int64
	var g errgroup.Group
	for caller := range callers {
		g.Go(func() error {
			for k := int(next.Add(1)); k <= n; k = int(next.Add(1)) {
				if err := do(caller, k-1); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

func fileName(k int) string { return fmt.Sprint("f", k) }

// piece returns what the kth piece has that is written.
func (w *work) piece(k, n int) []byte { return w.data[k%mib:][:n] }

// readPiece reads that. Its end is compared: all of it would take the client as long as the server.
func (w *work) readPiece(ctx context.Context, f *nfstest.File, p []byte, k, off int) error {
	n, err := f.ReadAt(ctx, p, uint64(off))
	if err == nil && (n != len(p) || !bytes.HasSuffix(w.piece(k, n), p[n-small:])) {
		err = fmt.Errorf("piece %d is not what was written", k)
	}
	return err
}

// create makes a file. What fits into one WRITE Linux sends as a stable one when the file is closed.
func (w *work) create(ctx context.Context, name string, how nfstest.Create, data []byte) error {
	f, err := w.client.Open(ctx, w.in, name, nfstest.How{Access: nfstest.Write, Create: how})
	if err != nil {
		return err
	}
	return errors.Join(f.WriteSync(ctx, data, 0), f.Close(ctx))
}

// copyIn is create with O_EXCL, with every call that Linux makes for it.
func (w *work) copyIn(ctx context.Context, name string, data []byte) (nfstest.Handle, error) {
	f, err := w.client.Open(ctx, w.in, name, nfstest.How{Access: nfstest.Write, Create: nfstest.Exclusive})
	if err != nil {
		return "", err
	}
	return f.Attr.Handle, errors.Join(f.ResetTimes(ctx), f.WriteSync(ctx, data, 0), f.Close(ctx))
}

// evict takes a file out of the page cache of the server's mount. Chunkservers keep theirs.
func (w *work) evict(_, k int) error {
	if w.mount == "" {
		return nil
	}
	f, err := os.Open(filepath.Join(w.mount, w.path, fileName(k)))
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// large writes and commits one file, and reads it again and again.
func (w *work) large(ctx context.Context) []step {
	var f *nfstest.File
	open := func(int, int) (err error) {
		f, err = w.client.Open(ctx, w.in, fileName(0), nfstest.How{Create: nfstest.Guarded})
		return err
	}
	write := func(_, k int) error { return f.WriteAt(ctx, w.piece(k, mib), uint64(k)*mib) }
	read := func(caller, k int) error { return w.readPiece(ctx, f, w.room[caller], k%w.mib, k%w.mib*mib) }
	return []step{
		{n: 1, do: open},
		{"write_1m", ofData, w.mib, write, func() error { return f.Sync(ctx) }},
		{n: 1, do: w.evict},
		{"read_1m", ofData, w.mib, read, nil},
		{"reread_1m", ofData, passes * w.mib, read, func() error { return f.Close(ctx) }},
		{n: 1, do: func(int, int) error { return w.client.Remove(ctx, w.in, fileName(0)) }},
	}
}

// names makes empty files, looks them up with their attributes, and removes them.
func (w *work) names(ctx context.Context) []step {
	return []step{
		{"create", ofFiles, w.files, func(_, k int) error { return w.create(ctx, fileName(k), nfstest.Unchecked, nil) }, nil},
		{"stat", ofFiles, passes * w.files, func(_, k int) error {
			_, err := w.client.Lookup(ctx, w.in, fileName(k%w.files))
			return err
		}, nil},
		{"unlink", ofFiles, w.files, func(_, k int) error { return w.client.Remove(ctx, w.in, fileName(k)) }, nil},
	}
}

// small writes small files, which are made with O_EXCL as by cp and tar, and reads them.
func (w *work) small(ctx context.Context) []step {
	n := w.files / 2
	copied := make([]nfstest.Handle, n)
	return []step{
		{"small_write", ofFiles, n, func(_, k int) error { return w.create(ctx, fileName(k), nfstest.Exclusive, w.piece(k, small)) }, nil},
		{n: n, do: w.evict},
		{"small_read", ofFiles, n, func(caller, k int) error {
			f, err := w.client.Open(ctx, w.in, fileName(k), nfstest.How{Access: nfstest.Read})
			if err != nil {
				return err
			}
			return errors.Join(w.readPiece(ctx, f, w.room[caller][:small], k, 0), f.Close(ctx))
		}, nil},
		{"small_copy", ofFiles, n, func(_, k int) (err error) {
			copied[k], err = w.copyIn(ctx, fileName(n+k), w.piece(k, small))
			return err
		}, nil},
		{n: n, do: func(caller, k int) error { return w.evict(caller, n+k) }},
		{"small_first_read", ofFiles, n, func(_, k int) error { // Linux accepts a delegation
			data, err := w.client.ReadCached(ctx, copied[k], small)
			if err == nil && !bytes.Equal(data, w.piece(k, small)) {
				err = fmt.Errorf("file %d is not what was written", n+k)
			}
			return err
		}, nil},
	}
}
