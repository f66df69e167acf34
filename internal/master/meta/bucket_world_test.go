package meta_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var bucketSeeds = flag.Uint64("bucket-seeds", 60, "how many random histories each bucket test runs")

// bucketWorld is a world with the bucket "b" in the directory /b.
type bucketWorld struct {
	*world
	t       *testing.T
	rng     *rand.Rand
	ref     wire.BucketRef
	etags   int
	history []string // of the changes, for the report of a failure

	unsummarized []ashlar.Inode // as listings have reported
}

func newBucketWorld(t *testing.T, seed uint64, s wire.BucketSettings) *bucketWorld {
	w := &bucketWorld{world: newWorld(t), t: t, rng: rand.New(rand.NewPCG(seed, 0)), ref: wire.BucketRef{Name: "b", ID: 7}}
	w.env.Summarize = func(dir ashlar.Inode) { w.unsummarized = append(w.unsummarized, dir) }
	w.must(&wire.CreateBucket{BucketRef: w.ref, Volume: "main", Path: "/b", NewDirectory: true, Settings: s})
	return w
}

var (
	versioned  = wire.BucketSettings{Versioning: wire.VersioningEnabled}
	withLock   = wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true}
	withPeriod = wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true, DefaultMode: wire.Governance, DefaultDays: 1}
)

func (w *bucketWorld) fatalf(format string, args ...any) {
	w.t.Helper()
	report := strings.Join(w.history[max(0, len(w.history)-40):], "\n") + "\n" + fmt.Sprintf(format, args...)
	w.t.Fatal(strings.NewReplacer(strings.Repeat("n", 250), "n…", "\x00", `\0`).Replace(report))
}

// try evaluates an operation as the leader does, with the cut that it needs.
func (w *bucketWorld) try(body wire.Message) (wire.Message, error) {
	reply, err := w.do(body)
	if need := meta.AsNeedLayerChange(err); need != nil {
		w.background(namespace.BeginLayerChange(&w.mem, need))
		w.cut = true
		reply, err = w.do(body)
		w.cut = false
		w.background(meta.Namespace.FinishLayerChange(&w.mem, w.env.Now, need.Layer))
		if ashlar.KindOf(err) == ashlar.NotReady { // the cut has separated the file from a snapshot
			return w.try(body)
		}
	}
	if wire.Changes(body) && err == nil {
		w.history = append(w.history, fmt.Sprintf("%T %+v", body, body))
	}
	if k := ashlar.KindOf(err); err != nil && (k == ashlar.Corrupt || k == ashlar.IO || k == ashlar.NotReady) {
		w.fatalf("%T %+v: %v", body, body, err)
	}
	return reply, err
}

// background commits the writes of a background task.
func (w *bucketWorld) background(err error) {
	w.t.Helper()
	if err != nil {
		w.fatalf("%v", err)
	}
	w.mem.Commit()
}

// expect evaluates an operation that must fail with the given kind, or succeed if that is done.
func (w *bucketWorld) expect(want ashlar.Kind, body wire.Message) wire.Message {
	w.t.Helper()
	reply, err := w.try(body)
	if (err == nil) != (want == done) || err != nil && ashlar.KindOf(err) != want {
		w.fatalf("%T %+v: %v, want %v", body, body, err, want)
	}
	return reply
}

func (w *bucketWorld) must(body wire.Message) wire.Message {
	w.t.Helper()
	return w.expect(done, body)
}

// putOf returns a PutObject with a new ETag, and stages its file. Without a staged file the size is 0.
func (w *bucketWorld) putOf(name string, size uint64) *wire.PutObject {
	w.etags++
	m := &wire.PutObject{BucketRef: w.ref, Key: name, Info: wire.ObjectInfo{ETag: fmt.Sprint("etag", w.etags)}}
	if size > 0 {
		if m.Inode = w.stage(size); m.Inode != 0 {
			m.Size = size
		}
	}
	return m
}

// stage returns a staged file, or 0 if a quota refuses it.
func (w *bucketWorld) stage(size uint64) ashlar.Inode {
	r, err := w.try(&wire.StageFiles{BucketRef: w.ref, Count: 1, Size: size})
	if ashlar.KindOf(err) == ashlar.Quota {
		return 0
	} else if err != nil {
		w.fatalf("%v", err)
	}
	w.history = w.history[:len(w.history)-1]
	return r.(*wire.StagedFiles).Files[0].Inode
}

func (w *bucketWorld) put(name string, size uint64) *wire.BucketObject {
	w.t.Helper()
	return w.must(w.putOf(name, size)).(*wire.BucketObject)
}

// get returns a version, or nil.
func (w *bucketWorld) get(name string, id wire.VersionID) *wire.BucketObject {
	r, err := w.try(&wire.GetObject{BucketRef: w.ref, Key: name, Version: id})
	if ashlar.KindOf(err) == ashlar.NotExist {
		return nil
	} else if err != nil {
		w.fatalf("get %q: %v", name, err)
	}
	return r.(*wire.BucketObject)
}

func (w *bucketWorld) pass(wall, uptime time.Duration) {
	w.env.Now += int64(wall)
	w.env.Uptime += int64(uptime)
	w.history = append(w.history, fmt.Sprint("time passes: ", wall, " ", uptime))
}

func (w *bucketWorld) one(in int) bool { return w.rng.IntN(in) == 0 }

func pick[T any](w *bucketWorld, from ...T) T { return from[w.rng.IntN(len(from))] }

// The names sort on both sides of the slash, and some are not file names.
var (
	fileNames = []string{"a", "a", "a", "b", "a-", "a.b", "a0", "é", strings.Repeat("n", 255)}
	keyNames  = append([]string{"", ".", "..", "a\x00", "\x00", strings.Repeat("n", 256)}, slices.Repeat(fileNames, 3)...)
)

func (w *bucketWorld) randomKey() string {
	name := pick(w, keyNames...)
	for n := 0; n < 2 && w.one(2); n++ {
		name += "/" + pick(w, keyNames...)
	}
	if name == "" || w.one(5) {
		name += "/"
	}
	return name
}

// randomKeys returns a few keys, of which some are prefixes of others.
func (w *bucketWorld) randomKeys() (keys []string) {
	for range 1 + w.rng.IntN(10) {
		name := w.randomKey()
		if keys = append(keys, name); w.one(2) {
			if n := strings.IndexByte(name, '/'); n > 0 {
				keys = append(keys, name[:n+w.rng.IntN(2)])
			}
		}
	}
	return keys
}

// row is an entry of a listing.
type row struct {
	Key            string
	Version        wire.VersionID
	Latest, Marker bool
	Prefix         bool
	ETag           string
	Size           uint64
}

func rowOf(o *wire.BucketObject) row {
	return row{Key: o.Key, Version: o.Version, Latest: o.Latest, Marker: o.Marker, ETag: o.Info.ETag, Size: o.Size}
}

// list returns all pages of a listing.
func (w *bucketWorld) list(m wire.ListObjects) (all []row) {
	m.BucketRef = w.ref
	for range 10000 {
		page := w.must(&m).(*wire.ObjectPage)
		var rows []row
		for n := range page.Objects {
			rows = append(rows, rowOf(&page.Objects[n]))
		}
		for _, p := range page.Prefixes {
			rows = append(rows, row{Key: p, Prefix: true})
		}
		slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.Key, b.Key) })
		all = append(all, rows...)
		switch m.From = page.Next; {
		case len(rows) > int(m.Limit):
			w.fatalf("%+v: %d entries", m, len(rows))
		case !page.More:
			return all
		case page.Next == "":
			m.After, m.AfterVersion = all[len(all)-1].Key, all[len(all)-1].Version
		}
	}
	w.fatalf("%+v does not end", m)
	return nil
}

func (w *bucketWorld) listAll(of wire.Listing) []row {
	return w.list(wire.ListObjects{Of: of, Limit: wire.ObjectPageMax})
}

// selectRows applies the prefix, the delimiter and the marker of a request to a sorted listing.
func selectRows(all []row, m *wire.ListObjects) (out []row) {
	for _, r := range all {
		rest, ok := strings.CutPrefix(r.Key, m.Prefix)
		if before, _, found := strings.Cut(rest, m.Delimiter); ok && found && m.Delimiter != "" {
			r = row{Key: m.Prefix + before + m.Delimiter, Prefix: true}
		}
		if ok && r.Key > m.After && (!r.Prefix || len(out) == 0 || out[len(out)-1] != r) {
			out = append(out, r)
		}
	}
	return out
}

// checkListings compares the whole listing and random parts of it with the expected entries.
func (w *bucketWorld) checkListings(of wire.Listing, all []row, delimiters ...string) {
	part := func() string {
		s := w.randomKey()
		if len(all) > 0 && !w.one(4) {
			s = pick(w, all...).Key
		}
		return s[:pick(w, 0, min(len(s), w.rng.IntN(5)), w.rng.IntN(len(s)+1), len(s))]
	}
	m := wire.ListObjects{Of: of, Limit: wire.ObjectPageMax}
	for range 6 {
		if got, want := w.list(m), selectRows(all, &m); !slices.Equal(got, want) {
			w.fatalf("%+v with %d steps:\n got %+v\nwant %+v", m, w.env.StepsMax, got, want)
		}
		brief := m
		brief.Brief = true
		if got, want := briefRows(of, w.list(brief)), briefRows(of, selectRows(all, &m)); !slices.Equal(got, want) {
			w.fatalf("%+v with %d steps:\n got %+v\nwant %+v", brief, w.env.StepsMax, got, want)
		}
		m.Prefix, m.After, m.Delimiter = pick(w, "", part()), pick(w, "", part()), pick(w, delimiters...)
		m.Limit = pick[uint32](w, 1, 1, 2, 3, 7, wire.ObjectPageMax)
	}
}

// reap does the background work of the leader.
func (w *bucketWorld) reap() {
	for id := bucket.EndedUpload(&w.mem); id != 0; id = bucket.EndedUpload(&w.mem) {
		w.background(bucket.ReapUpload(&w.mem, w.env.Now, w.opens, id))
	}
	for _, ino := range namespace.Orphans(&w.mem, 0, math.MaxInt) {
		if !w.opens.IsOpen(ino) {
			w.background(namespace.Reap(&w.mem, ino))
		}
	}
	_, err := namespace.Recount(w.view(), math.MaxInt32)
	w.background(err)
	for w.backfill(3) {
	}
}

// backfill does one step of the leader's work on summarized directories.
func (w *bucketWorld) backfill(limit int) (more bool) {
	for _, dir := range w.unsummarized {
		bucket.Summarize(&w.mem, dir)
		w.mem.Commit()
	}
	w.unsummarized = nil
	more, err := bucket.Backfill(&w.mem, limit)
	w.background(err)
	return more
}

func (w *bucketWorld) checkInvariants() {
	w.t.Helper()
	if p := checkInvariants(&w.mem); len(p) > 0 {
		w.fatalf("%s", strings.Join(p, "\n"))
	}
}

// endLocks lifts every legal hold and lets every retention period pass.
func (w *bucketWorld) endLocks() {
	for _, r := range w.listAll(wire.ListVersions) {
		if w.get(r.Key, r.Version).Lock.LegalHold == wire.LegalHoldOn {
			w.must(&wire.SetObject{BucketRef: w.ref, Key: r.Key, Version: r.Version, SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOff}})
		}
	}
	w.pass(1000*time.Hour, 1000*time.Hour)
}

// purge deletes the bucket with its versions and uploads.
func (w *bucketWorld) purge() {
	for !w.must(&wire.DeleteBucket{BucketRef: w.ref, Purge: true}).(*wire.DeleteBucketReply).Done {
		w.checkInvariants()
	}
}

// checkNothingLeaks checks that only the root of the volume is left.
func (w *bucketWorld) checkNothingLeaks() {
	clear(w.opens)
	w.reap()
	w.checkInvariants()
	var left []string
	w.mem.Scan(nil, []byte{0xff}, func(k, _ []byte) bool {
		switch kind := key.Kind(k[2]); {
		case kind == key.KindUsage, kind == key.KindDeletion, string(k) == string(key.Inode(w.root)):
		case kind == key.KindOwnerTable, kind == key.KindOwnerUsage: // they count the root
		case kind >= key.KindUsage, kind == key.KindBucket:
			left = append(left, key.String(k))
		}
		return true
	})
	if left != nil {
		w.fatalf("left after the deletion of everything: %q", left)
	}
}

// forSeeds runs a randomized test with fixed seeds. The name of a subtest is its seed.
func forSeeds(t *testing.T, test func(w *bucketWorld, s wire.BucketSettings)) {
	for seed := range *bucketSeeds {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := []wire.BucketSettings{{}, {}, versioned, withLock, withPeriod}[seed%5]
			w := newBucketWorld(t, seed, s)
			w.env.StepsMax = pick(w, 0, 1, 2, 5)
			if seed%2 == 1 { // checkInvariants then verifies the counters of users and groups
				w.must(&wire.SetOwnerQuota{Root: w.root, Owner: allUsers, Set: wire.QuotaBytes})
				countOwners(t, &w.mem, 100)
			}
			test(w, s)
		})
		if !ok {
			return
		}
	}
}

// briefRows clears the fields that a brief listing does not report.
func briefRows(of wire.Listing, rows []row) []row {
	if of != wire.ListCurrent {
		return rows
	}
	rows = slices.Clone(rows)
	for n := range rows {
		rows[n].Version = 0
	}
	return rows
}
