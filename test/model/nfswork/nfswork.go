// Package nfswork is what clients of NFS do for whoever records histories: they read and write blocks,
// truncate, change names, and hold locks and opens that deny, at random and where other clients work too.
// Some let their leases expire (silence.go). Simulated and real clients, of NFS 3 and 4, do it alike.
//
// They are hard mounts. Nothing is given up, and whatever becomes of gateways they may be told no error
// that the files themselves do not explain, but that there is no space.
//
// A Worker does one thing at a time and is used by one goroutine. Several share a Mount.
package nfswork

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/names"
)

// Patience is longer than all faults of a run: what is not answered in it hangs.
const Patience = 2 * time.Minute

// Work is what is worked on, by paths below the directory that is mounted.
type Work struct {
	// Files have so many blocks next to one another, whose keys are PATH/0 and so on, and so many bytes
	// that are locked.
	Files         []string
	Blocks, Bytes int
	// Denied is a file that is opened in ways that deny others, and not used otherwise.
	Denied string
	// Truncated is a file of at most Blocks blocks that only NFS clients read, write and truncate.
	Truncated string
	// Silent is the file of the clients whose leases expire.
	Silent string
	Trees  []Tree
}

// Tree is a directory that names are changed in, and its key in the history.
type Tree struct{ Path, Key string }

// Notes takes note of what a worker does.
type Notes interface {
	// Now is the time of the history.
	Now() int64
	// Begin is called before an operation is asked for, and sets who asks and when. Record is called
	// when all of it is known.
	Begin(o *history.Op)
	Record(o *history.Op)
	// Read is Record of a read, with the block.
	Read(o *history.Op, block []byte)
	// Full is as of names.Notes.
	Full(key string) bool
	// Hold notes that the worker has a lock from now until it calls release.
	Hold(key string, shared bool) (release func())
	// Wrong notes what can not be, history or not.
	Wrong(err error)
}

// Mount is a mount, and the handles of what is worked on.
type Mount struct {
	*nfstest.Client
	work    Work
	handles map[string]nfstest.Handle // by path
}

// NewMount mounts.
func NewMount(ctx context.Context, conf nfstest.Config, work Work) (*Mount, error) {
	c, err := nfstest.Mount(ctx, conf)
	if err != nil {
		return nil, err
	}
	m := &Mount{c, work, map[string]nfstest.Handle{}}
	paths := append([]string{work.Denied, work.Truncated, work.Silent}, work.Files...)
	for _, t := range work.Trees {
		paths = append(paths, t.Path)
	}
	for _, path := range paths {
		a := nfstest.Attr{Handle: c.Root()}
		for name := range strings.SplitSeq(path, "/") {
			if a, err = c.Lookup(ctx, a.Handle, name); err != nil {
				c.Abandon()
				return nil, fmt.Errorf("look up %s: %w", path, err)
			}
		}
		m.handles[path] = a.Handle
	}
	return m, nil
}

// Worker works on a mount.
type Worker struct {
	Mount *Mount
	Notes Notes
	Rand  *rand.Rand
	NewID func() uint64 // a value that nobody else gives, of 32 bits
	// OutOfSpace, if set, is called for each tolerated error that reports a lack of space.
	OutOfSpace func()

	// Outlived counts the locks and denying opens that it held from one session to another.
	Outlived int

	names *names.Worker
}

// Job is one sort of work.
type Job func(*Worker, context.Context) error

// Jobs are those of one mount, each for a worker of its own.
var Jobs = []Job{(*Worker).useBlocks, (*Worker).useNames, (*Worker).lock, (*Worker).deny}

// Do does a job once.
func (w *Worker) Do(job Job) {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	w.judge(job(w, ctx))
}

func (w *Worker) judge(err error) {
	if err != nil && !errors.Is(err, nfstest.ErrNoSpc) {
		w.Notes.Wrong(err)
	} else if err != nil && w.OutOfSpace != nil {
		w.OutOfSpace()
	}
}

// Last is the job for when nobody works any more: it reads everything, and finds every lock free.
func (w *Worker) Last(ctx context.Context) error {
	errs := []error{w.namesWorker().ReadAll(ctx)}
	if !w.Mount.Version3() {
		errs = append(errs, w.with(ctx, w.Mount.work.Denied, alone, func(*nfstest.File) error { return nil }))
	}
	for _, path := range append([]string{w.Mount.work.Truncated}, w.Mount.work.Files...) {
		errs = append(errs, w.with(ctx, path, nfstest.How{}, func(f *nfstest.File) (err error) {
			for block := range w.Mount.work.Blocks {
				err = errors.Join(err, w.read(ctx, f, path, block))
			}
			return errors.Join(err, failed("lock at the end", f.Lock(ctx, nfstest.WriteLock, 0, nfstest.ToEnd)))
		}))
	}
	return errors.Join(errs...)
}

// with has a file open while it is used.
func (w *Worker) with(ctx context.Context, path string, how nfstest.How, use func(*nfstest.File) error) error {
	f, err := w.Mount.Open(ctx, w.Mount.handles[path], "", how)
	if err != nil {
		return failed("open "+path, err)
	}
	err = use(f)
	w.judge(failed("close "+path, f.Close(ctx)))
	return failed(path, err)
}

func (w *Worker) anyFile() string { return w.Mount.work.Files[w.Rand.IntN(len(w.Mount.work.Files))] }

// linger lets some time pass, and once in a while many times as much: gateways put off things for what is had briefly.
func (w *Worker) linger(most time.Duration) {
	const many = 16
	if w.Rand.IntN(many) == 0 {
		most *= many
	}
	<-time.After(time.Duration(w.Rand.Int64N(int64(most))))
}

// failed says of an error, if it is one, what has failed.
func failed(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
