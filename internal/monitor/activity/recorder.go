package activity

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/monitor/activity/history"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// Window is the time that Rates are measured over.
	Window = 2 * time.Second
	// recordEvery is half of a history's shortest period, so that a late tick leaves none out.
	recordEvery = 5 * time.Second
	// forgetAfter is how long a client that does nothing is remembered.
	forgetAfter = 10 * time.Minute
)

// Config is what a Recorder needs, all of it.
type Config struct {
	Meter   *meter.Node
	FS      vfs.FS
	File    string // of the history
	Cluster ashlar.ClusterID
	Clock   clock.Clock
	Logger  *slog.Logger
}

// Recorder knows what one node does and did.
type Recorder struct {
	cfg     Config
	window  atomic.Pointer[window]
	file    atomic.Pointer[history.File] // nil until it could be opened
	reading chan struct{}                // has an element while it is read: a disk that hangs holds one request
}

type window struct{ from, to *sample }

// NewRecorder returns a recorder that has yet to Run.
func NewRecorder(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg, reading: make(chan struct{}, 1)}
	s := take(cfg.Meter, cfg.Clock.Now())
	r.window.Store(&window{s, s})
	return r
}

// Handle has a node's server answer Now and History.
func (r *Recorder) Handle(s *rpc.Server) {
	s.Handle((*wire.GetActivity)(nil).Kind(), r.getActivity)
	s.Handle((*wire.GetHistory)(nil).Kind(), r.getHistory)
}

func (r *Recorder) getActivity(context.Context, *rpc.Request) (wire.Message, error) {
	w := r.window.Load()
	b, err := json.Marshal(w.to.report(w.from))
	return &wire.ActivityReply{JSON: b}, err
}

func (r *Recorder) getHistory(ctx context.Context, q *rpc.Request) (wire.Message, error) {
	m, f := q.Msg.(*wire.GetHistory), r.file.Load()
	if f == nil {
		return nil, ashlar.E("read history", ashlar.NotReady, r.cfg.File, errors.New("this node has not opened its chart history file, so it has no data for the console's charts"))
	}
	select {
	case r.reading <- struct{}{}:
		defer func() { <-r.reading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	records, err := f.Read(history.Span{From: m.From, Step: int64(m.Step), Count: int64(m.Count)})
	b := make([]byte, 0, len(records)*history.RecordSize)
	for i := range records {
		b = records[i].Append(b)
	}
	return &wire.HistoryReply{Records: b}, err
}

// Run measures until ctx ends. A disk that is full, fails or hangs costs the history of that time, nothing else.
func (r *Recorder) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.record(ctx) })
	r.every(ctx, Window, func(s *sample) {
		r.cfg.Meter.Forget(forgetAfter)
		s.clients = r.cfg.Meter.Clients()
		r.window.Store(&window{r.window.Load().to, s})
	})
}

func (r *Recorder) every(ctx context.Context, d time.Duration, f func(*sample)) {
	t := r.cfg.Clock.NewTicker(d)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C():
			f(take(r.cfg.Meter, r.cfg.Clock.Now()))
		}
	}
}

// record keeps the history. The time of day says where a row goes, and has no part in its rates.
func (r *Recorder) record(ctx context.Context) {
	last, failed := r.window.Load().to, false
	_ = r.open() // it is tried again, and told, below
	r.every(ctx, recordEvery, func(s *sample) {
		err := r.open()
		if err == nil {
			over := s.at.Sub(last.at)
			err = r.file.Load().Add(time.Unix(0, r.cfg.Clock.Wall()).Add(-over/2), over, s.means(last))
		}
		if err != nil && !failed {
			r.cfg.Logger.Warn("cannot write the chart history: the console's charts will omit this node", "file", r.cfg.File, "err", err)
		}
		last, failed = s, err != nil
	})
	if f := r.file.Swap(nil); f != nil {
		_ = f.Close() // nothing of it was promised
	}
}

// open opens the history unless it is open.
func (r *Recorder) open() error {
	if r.file.Load() != nil {
		return nil
	}
	if err := vfs.MakeDir(r.cfg.FS, filepath.Dir(r.cfg.File)); err != nil {
		return err
	}
	f, err := history.Open(r.cfg.FS, r.cfg.File, r.cfg.Cluster)
	r.file.Store(f)
	return err
}
