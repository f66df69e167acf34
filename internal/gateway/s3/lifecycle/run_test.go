package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// world is a new bucket in a real cluster. It passes the calls of the runners on to the bucket.
type world struct {
	*bucket.Bucket
	t      *testing.T
	store  *bucket.Store
	conn   *admin.Conn
	record *admin.Bucket

	leaderAhead  time.Duration
	beforeDelete func(key string) error
	listedAfter  []string
}

func (w *world) List(ctx context.Context, m wire.ListObjects) (*wire.ObjectPage, error) {
	w.listedAfter = append(w.listedAfter, m.After)
	page, err := w.Bucket.List(ctx, m)
	if err == nil {
		page.Now += int64(w.leaderAhead)
	}
	return page, err
}

func (w *world) Expire(ctx context.Context, m wire.ExpireObject) error {
	if w.beforeDelete != nil {
		if err := w.beforeDelete(m.Key); err != nil {
			return err
		}
	}
	return w.Bucket.Expire(ctx, m)
}

// shifted is a clock whose time of day is ahead, and whose timers fire at once.
type shifted struct {
	clock.Clock
	ahead time.Duration
}

func (c shifted) Wall() int64 { return c.Clock.Wall() + int64(c.ahead) }

func (c shifted) AfterFunc(_ time.Duration, f func()) func() bool { return c.Clock.AfterFunc(0, f) }

func (w *world) runner(gateway string, ahead time.Duration) *runner {
	r := newRunner(Options{Store: w.store, Gateway: gateway, Clock: shifted{clock.Real, ahead}})
	r.pageSize, r.open = 2, func(context.Context, wire.BucketRef, ashlar.Cred) (objects, error) { return w, nil }
	return r
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// pass runs a pass with a gateway whose clock is ahead.
func (w *world) pass(ahead time.Duration) {
	w.t.Helper()
	r := w.runner("g1", ahead)
	r.Interval = time.Nanosecond
	w.check(r.poll(w.t.Context()))
	if r.progress.Bucket+r.progress.LastFailure != "" {
		w.t.Fatalf("the pass ended with %+v", r.progress)
	}
}

func (w *world) configure(text string) {
	_, err := admin.ChangeBucket(w.t.Context(), w.conn, w.record, func(b *admin.Bucket) { b.Lifecycle = text })
	w.check(err)
}

// put writes KEY=ETAG, or deletes KEY, for each word.
func (w *world) put(words string, m wire.PutObject) {
	w.t.Helper()
	for word := range strings.FieldsSeq(words) {
		key, etag, isPut := strings.Cut(word, "=")
		if !isPut {
			_, err := w.Delete(w.t.Context(), wire.DeleteObject{Key: key})
			w.check(err)
			continue
		}
		staged, err := w.Write(w.t.Context(), key, strings.NewReader(""), 0)
		w.check(err)
		m.Info.ETag = etag
		_, err = staged.Publish(w.t.Context(), m)
		w.check(err)
	}
}

// expect compares a listing with words as for put.
func (w *world) expect(of wire.Listing, want string) {
	w.t.Helper()
	page, err := w.Bucket.List(w.t.Context(), wire.ListObjects{Of: of, Limit: wire.ObjectPageMax})
	w.check(err)
	var words []string
	for _, o := range page.Objects {
		words = append(words, strings.TrimSuffix(o.Key+"="+o.Info.ETag, "="))
	}
	if got := strings.Join(words, " "); got != want {
		w.t.Fatalf("the bucket has %q, want %q", got, want)
	}
}

const later = 3 * Day

func TestOnACluster(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up()
	conf, err := client.LoadConfig(f.ClientFile())
	f.Check(err)
	conf.Name, conf.Cred = "test", &ashlar.Cred{}
	store, err := plumbing.DialBuckets(f.Ctx, conf, nil)
	f.Check(err)
	defer func() { f.Check(store.Close(f.Ctx)) }()
	session, err := store.Session(f.Ctx)
	f.Check(err)

	for i, c := range []struct {
		name      string
		versioned bool
		run       func(*world)
	}{
		{"objects and uploads expire when both clocks agree", false, (*world).expiry},
		{"a changed object is not deleted", false, (*world).changed},
		{"old versions and markers expire, but locked versions stay", true, (*world).versions},
		{"a removed rule deletes nothing", false, (*world).removedRule},
		{"a version stays if a newer one has just been deleted", true, (*world).fewerVersions},
		{"another gateway continues an interrupted pass", false, (*world).takeover},
		{"a failure is reported until a pass succeeds", false, (*world).failure},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &world{t: t, store: store, conn: plumbing.BucketConn(store), leaderAhead: later}
			name := fmt.Sprint("bucket", i)
			info, err := w.conn.CreateBucket(t.Context(), name, admin.BucketOptions{Volume: "main", Path: "/" + name, ObjectLock: c.versioned})
			w.check(err)
			w.record, w.Bucket = &info.Bucket, session.Bucket(wire.BucketRef{Name: name, ID: info.ID}, ashlar.Cred{})
			defer w.configure("")
			c.run(w)
		})
	}
}

func (w *world) expiry() {
	w.configure(document("<Prefix>ä/</Prefix>"+oneDay+abort, "<Prefix>ö</Prefix>"+oneDay))
	w.put("a=1 ä/1=1 ä/2=1 ä/3/4=1 ü=1 ö=1", wire.PutObject{})
	for _, key := range []string{"a", "ä/1", "ä/1", "ä/1"} {
		_, err := w.BeginUpload(w.t.Context(), wire.BeginUpload{Key: key})
		w.check(err)
	}
	w.pass(0)
	w.leaderAhead = 0
	w.pass(later)
	w.expect(wire.ListCurrent, "a=1 ä/1=1 ä/2=1 ä/3/4=1 ö=1 ü=1")
	w.expect(wire.ListUploads, "a ä/1 ä/1 ä/1")
	w.leaderAhead = later
	w.pass(later)
	w.expect(wire.ListCurrent, "a=1 ü=1")
	w.expect(wire.ListUploads, "a")
}

func (w *world) changed() {
	w.configure(document("<Filter>" + tag + "</Filter>" + oneDay))
	tagged := wire.PutObject{Info: wire.ObjectInfo{Tags: []wire.Pair{{Name: "k", Value: "v"}}}}
	w.put("a=1 b=1 c=1", tagged)
	w.beforeDelete = func(key string) (err error) {
		if key == "a" {
			w.put("a=1", tagged) // only the time differs
		}
		if key == "b" {
			_, err = w.Set(w.t.Context(), wire.SetObject{Key: "b", SetTags: true})
		}
		return err
	}
	w.pass(later)
	w.expect(wire.ListCurrent, "a=1 b=1")
}

func (w *world) removedRule() {
	w.configure(document(everything + oneDay))
	w.put("a=1", wire.PutObject{})
	w.beforeDelete = func(string) error {
		w.configure("")
		return nil
	}
	w.pass(later)
	w.expect(wire.ListCurrent, "a=1")
}

func (w *world) fewerVersions() {
	w.configure(document("<Filter><Prefix>a</Prefix></Filter>" + keepTwo))
	w.put("a=1 a=2 a=3 a=4", wire.PutObject{})
	newest, err := w.Head(w.t.Context(), wire.GetObject{Key: "a"})
	w.check(err)
	w.beforeDelete = func(key string) error {
		_, err := w.Delete(w.t.Context(), wire.DeleteObject{Key: key, Version: newest.Version})
		return err
	}
	w.pass(later)
	w.expect(wire.ListVersions, "a=3 a=2 a=1")
}

func (w *world) versions() {
	w.configure(document("<Filter><Prefix>a</Prefix></Filter>"+keepTwo, "<Prefix>b</Prefix>"+oneDay, everything+markers))
	w.put("a=1", wire.PutObject{Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
	w.put("a=2", wire.PutObject{Lock: wire.ObjectLock{Mode: wire.Governance, Until: time.Now().Add(time.Hour).UnixNano()}})
	w.put("a=3 a a=4 a=5 a=6 a=7 a=8 b=1 c d=1 d", wire.PutObject{})
	w.pass(later)
	w.expect(wire.ListVersions, "a=8 a=7 a=6 a=2 a=1 b b=1 d d=1")
}

func (w *world) takeover() {
	w.configure(document(everything + oneDay))
	w.put("a=1 b=1 c=1 d=1", wire.PutObject{})
	w.beforeDelete = func(key string) error {
		if key == "d" {
			return ashlar.E("delete", ashlar.NoSession, key, nil)
		}
		return nil
	}
	first := w.runner("g1", 2*later)
	if err := first.poll(w.t.Context()); !errors.Is(err, ashlar.NoSession) {
		w.t.Fatalf("the interrupted pass gives %v", err)
	}
	w.beforeDelete, w.listedAfter = nil, nil
	w.check(w.runner("g2", 2*later).poll(w.t.Context()))
	w.expect(wire.ListCurrent, "d=1")
	w.check(w.runner("g2", 2*later+takeoverDelay).poll(w.t.Context()))
	w.expect(wire.ListCurrent, "")
	if err := first.save(w.t.Context()); !errors.Is(err, errTakenOver) || w.listedAfter[0] == "" {
		w.t.Errorf("the second gateway listed after %q, and the first then saved with %v", w.listedAfter, err)
	}
}

func (w *world) failure() {
	w.configure(document(everything + oneDay))
	w.put("a=1 b=1", wire.PutObject{})
	w.beforeDelete = func(string) error {
		w.beforeDelete = nil
		return ashlar.IO
	}
	var reports []error
	r := w.runner("g1", later)
	r.Interval, r.Report = time.Nanosecond, func(err error) { reports = append(reports, err) }
	w.check(r.poll(w.t.Context()))
	w.expect(wire.ListCurrent, "a=1")
	w.check(r.poll(w.t.Context()))
	if got, want := fmt.Sprint(reports), `[<nil> bucket `+w.record.Name+`: delete "a": input/output error <nil>]`; got != want {
		w.t.Errorf("reported %s, want %s", got, want)
	}
}
