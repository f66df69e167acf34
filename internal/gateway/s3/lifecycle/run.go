package lifecycle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// defaultInterval is the time from the end of one pass to the beginning of the next.
	defaultInterval = time.Hour
	// pollInterval is how often an idle gateway checks whether a pass is due.
	pollInterval = 30 * time.Second
	// takeoverDelay is how long a pass may make no progress before another gateway continues it.
	takeoverDelay = 2 * time.Minute
	// progressDocument is the name of the document that holds a progress.
	progressDocument = "s3lifecycle"
)

// Options configure Run.
type Options struct {
	Store   *bucket.Store
	Gateway string       // the name of this gateway
	Clock   clock.Clock  // nil means the real clock
	Logger  *slog.Logger // may be nil
	// Report, unless nil, is called at the start and whenever the result changes. The result is the
	// first failure of the last complete pass if this gateway completed it, and otherwise nil.
	Report func(error)
	// Day and Interval shorten the day and the time between passes, for tests. Zero selects the default.
	Day, Interval time.Duration
}

// progress is the state of the current or last pass over all buckets. A gateway takes over a pass
// and records each step by compare-and-swap. It stops when that fails, so two gateways overlap for
// at most one step. An overlap is harmless, because every deletion has a precondition.
type progress struct {
	Gateway string    `json:"gateway"`
	Updated time.Time `json:"updated"`
	// Bucket is empty between passes.
	Bucket   string   `json:"bucket,omitempty"`
	BucketID uint64   `json:"bucket_id,omitempty"`
	Position position `json:"position,omitzero"`
	Failure  string   `json:"failure,omitempty"` // the first of the current pass

	LastGateway string `json:"last_gateway,omitempty"` // completed the last pass
	LastFailure string `json:"last_failure,omitempty"`
}

// objects is the part of bucket.Bucket that the runner uses.
type objects interface {
	List(context.Context, wire.ListObjects) (*wire.ObjectPage, error)
	Expire(context.Context, wire.ExpireObject) error
}

type runner struct {
	Options
	docs     ashlar.DocumentStore
	open     func(context.Context, wire.BucketRef, ashlar.Cred) (objects, error)
	pageSize uint32

	progress progress
	version  uint64     // of the document with the progress
	seen     clock.Time // when this runner first saw that version
	reported *string    // the last failure that was passed to Report
}

// Run applies the lifecycle rules of all buckets until ctx ends. Every gateway calls it, and one of
// them at a time does the work. An interrupted pass continues where it stopped.
func Run(ctx context.Context, o Options) { newRunner(o).run(ctx) }

func newRunner(o Options) *runner {
	if o.Clock == nil {
		o.Clock = clock.Real
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Day, o.Interval = cmp.Or(o.Day, Day), cmp.Or(o.Interval, defaultInterval)
	r := &runner{Options: o, docs: plumbing.BucketConn(o.Store), pageSize: wire.ObjectPageMax, seen: o.Clock.Now()}
	r.open = func(ctx context.Context, ref wire.BucketRef, cred ashlar.Cred) (objects, error) {
		session, err := o.Store.Session(ctx)
		if err != nil {
			return nil, err
		}
		return session.Bucket(ref, cred), nil
	}
	return r
}

func (r *runner) run(ctx context.Context) {
	for {
		err := r.poll(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, errTakenOver) {
			r.Logger.Warn("cannot finish applying the lifecycle rules of the S3 buckets; retrying later", "err", err)
		}
		if r.pause(ctx, min(pollInterval, r.Interval)) != nil {
			return
		}
	}
}

func (r *runner) pause(ctx context.Context, d time.Duration) error {
	over := make(chan struct{})
	defer r.Clock.AfterFunc(d, func() { close(over) })()
	select {
	case <-over:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// poll begins or continues a pass if that is due, and works until the pass is complete.
func (r *runner) poll(ctx context.Context) error {
	if err := r.load(ctx); err != nil {
		return err
	}
	if r.report(); !r.due() {
		return nil
	}
	buckets, _, err := admin.ReadBuckets(ctx, r.docs)
	if err != nil {
		return err
	}
	p := &r.progress
	buckets = slices.DeleteFunc(buckets, func(b admin.Bucket) bool { return b.Lifecycle == "" || b.Name < p.Bucket })
	if len(buckets) == 0 && p.Bucket == "" && p.LastFailure == "" {
		return nil
	}
	for _, b := range buckets {
		if p.Bucket != b.Name || p.BucketID != b.ID {
			p.Bucket, p.BucketID, p.Position = b.Name, b.ID, position{}
		}
		for more := true; more; {
			if err := r.save(ctx); err != nil {
				return err
			}
			if more, err = r.step(ctx); interrupted(ctx, err) {
				return err
			} else if err != nil {
				r.fail(err)
			}
		}
	}
	*p = progress{LastGateway: r.Gateway, LastFailure: p.Failure}
	if err := r.save(ctx); err != nil {
		return err
	}
	r.report()
	return nil
}

// interrupted reports whether an error says nothing about the bucket, so that the step must be repeated.
func interrupted(ctx context.Context, err error) bool {
	return err != nil && (ctx.Err() != nil || slices.Contains([]ashlar.Kind{
		ashlar.NoSession, ashlar.OutcomeUnknown, ashlar.NotLeader, ashlar.NotReady, ashlar.Overloaded, ashlar.Unreachable,
	}, ashlar.KindOf(err)))
}

// fail records a failure in the current bucket. The pass continues.
func (r *runner) fail(err error) {
	r.Logger.Warn("cannot apply the lifecycle rules of a bucket; the next pass will try again", "bucket", r.progress.Bucket, "err", err)
	r.progress.Failure = cmp.Or(r.progress.Failure, fmt.Sprintf("bucket %s: %.2000v", r.progress.Bucket, err))
}

// due reports whether this gateway should work now. Either clock can end the wait. The time of day
// survives a restart, and the monotonic clock is immune to a wrong time in the document.
func (r *runner) due() bool {
	wait := r.Interval
	if r.progress.Bucket != "" {
		if r.progress.Gateway == r.Gateway {
			return true
		}
		wait = min(takeoverDelay, 10*r.Interval)
	}
	return r.Clock.Now().Sub(r.seen) >= wait || time.Unix(0, r.Clock.Wall()).Sub(r.progress.Updated) >= wait
}

func (r *runner) load(ctx context.Context) error {
	d, err := state.Find(ctx, r.docs, progressDocument)
	if err != nil {
		return err
	}
	if d.Version != r.version {
		r.version, r.seen = d.Version, r.Clock.Now()
	}
	r.progress = progress{}
	if d.Version != 0 && json.Unmarshal(d.Value, &r.progress) != nil {
		r.progress = progress{} // a new pass replaces the damaged document
	}
	return nil
}

var errTakenOver = errors.New("another gateway has taken over applying the lifecycle rules")

// save records the progress, unless another gateway has changed it.
func (r *runner) save(ctx context.Context) error {
	r.progress.Gateway, r.progress.Updated = r.Gateway, time.Unix(0, r.Clock.Wall()).UTC()
	value, err := json.Marshal(r.progress)
	if err != nil {
		return err
	}
	err = r.docs.PutDocuments(ctx, ashlar.Document{Name: progressDocument, Version: r.version, Value: value})
	if errors.Is(err, ashlar.Conflict) || errors.Is(err, ashlar.Exist) {
		return errTakenOver
	} else if err != nil {
		return err
	}
	if err := r.load(ctx); err != nil { // for the new version
		return err
	}
	if r.progress.Gateway != r.Gateway {
		return errTakenOver
	}
	return nil
}

func (r *runner) report() {
	var failure string
	if r.progress.LastGateway == r.Gateway {
		failure = r.progress.LastFailure
	}
	if r.Report == nil || r.reported != nil && *r.reported == failure {
		return
	}
	if r.reported = &failure; failure == "" {
		r.Report(nil)
	} else {
		r.Report(errors.New(failure))
	}
}
