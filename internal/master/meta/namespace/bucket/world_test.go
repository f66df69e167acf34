package bucket_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var bucketSeeds = flag.Uint64("bucket-seeds", 60, "how many random histories each bucket test runs")

// forSeeds runs a randomized test with fixed seeds. The name of a subtest is its seed.
func forSeeds(t *testing.T, test func(w *bucketWorld, s wire.BucketSettings)) {
	for seed := range *bucketSeeds {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := []wire.BucketSettings{{}, {}, namespacetest.Versioned, namespacetest.WithLock, namespacetest.WithPeriod}[seed%5]
			w := newBucketWorld(t, seed, s)
			w.Env.StepsMax = pick(w, 0, 1, 2, 5)
			if seed%2 == 1 { // CheckInvariants then verifies the counters of users and groups
				w.Must(&wire.SetOwnerQuota{Root: w.Root, Owner: wire.QuotaOwner{Default: true}, Set: wire.QuotaBytes})
				namespacetest.CountOwners(t, &w.Mem, 100)
			}
			test(w, s)
		})
		if !ok {
			return
		}
	}
}

// bucketWorld adds the helpers of this package's tests.
type bucketWorld struct{ *namespacetest.BucketWorld }

func newBucketWorld(t *testing.T, seed uint64, s wire.BucketSettings) *bucketWorld {
	return &bucketWorld{namespacetest.NewBucketWorld(t, seed, s)}
}

func (w *bucketWorld) one(in int) bool { return w.Rand.IntN(in) == 0 }

func pick[T any](w *bucketWorld, from ...T) T { return from[w.Rand.IntN(len(from))] }

// randomKeys returns a few keys, of which some are prefixes of others.
func (w *bucketWorld) randomKeys() (keys []string) {
	for range 1 + w.Rand.IntN(10) {
		name := w.randomKey()
		if keys = append(keys, name); w.one(2) {
			if n := strings.IndexByte(name, '/'); n > 0 {
				keys = append(keys, name[:n+w.Rand.IntN(2)])
			}
		}
	}
	return keys
}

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

// The names sort on both sides of the slash, and some are not file names.
var (
	fileNames = []string{"a", "a", "a", "b", "a-", "a.b", "a0", "é", strings.Repeat("n", 255)}
	keyNames  = append([]string{"", ".", "..", "a\x00", "\x00", strings.Repeat("n", 256)}, slices.Repeat(fileNames, 3)...)
)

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
	m.BucketRef = w.Ref
	for range 10000 {
		page := w.Must(&m).(*wire.ObjectPage)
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
			w.Fatalf("%+v: %d entries", m, len(rows))
		case !page.More:
			return all
		case page.Next == "":
			m.After, m.AfterVersion = all[len(all)-1].Key, all[len(all)-1].Version
		}
	}
	w.Fatalf("%+v does not end", m)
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
		return s[:pick(w, 0, min(len(s), w.Rand.IntN(5)), w.Rand.IntN(len(s)+1), len(s))]
	}
	m := wire.ListObjects{Of: of, Limit: wire.ObjectPageMax}
	for range 6 {
		if got, want := w.list(m), selectRows(all, &m); !slices.Equal(got, want) {
			w.Fatalf("%+v with %d steps:\n got %+v\nwant %+v", m, w.Env.StepsMax, got, want)
		}
		brief := m
		brief.Brief = true
		if got, want := briefRows(of, w.list(brief)), briefRows(of, selectRows(all, &m)); !slices.Equal(got, want) {
			w.Fatalf("%+v with %d steps:\n got %+v\nwant %+v", brief, w.Env.StepsMax, got, want)
		}
		m.Prefix, m.After, m.Delimiter = pick(w, "", part()), pick(w, "", part()), pick(w, delimiters...)
		m.Limit = pick[uint32](w, 1, 1, 2, 3, 7, wire.ObjectPageMax)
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

// endLocks lifts every legal hold and lets every retention period pass.
func (w *bucketWorld) endLocks() {
	for _, r := range w.listAll(wire.ListVersions) {
		if w.Get(r.Key, r.Version).Lock.LegalHold == wire.LegalHoldOn {
			w.Must(&wire.SetObject{BucketRef: w.Ref, Key: r.Key, Version: r.Version, SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOff}})
		}
	}
	w.pass(1000*time.Hour, 1000*time.Hour)
}

// purge deletes the bucket with its versions and uploads.
func (w *bucketWorld) purge() {
	for !w.Must(&wire.DeleteBucket{BucketRef: w.Ref, Purge: true}).(*wire.DeleteBucketReply).Done {
		w.CheckInvariants()
	}
}

// checkNothingLeaks checks that only the root of the volume is left.
func (w *bucketWorld) checkNothingLeaks() {
	clear(w.Opens)
	w.Reap()
	w.CheckInvariants()
	var left []string
	w.Mem.Scan(nil, []byte{0xff}, func(k, _ []byte) bool {
		switch kind := key.Kind(k[2]); {
		case kind == key.KindUsage, kind == key.KindDeletion, string(k) == string(key.Inode(w.Root)):
		case kind == key.KindOwnerTable, kind == key.KindOwnerUsage: // they count the root
		case kind >= key.KindUsage, kind == key.KindBucket:
			left = append(left, key.String(k))
		}
		return true
	})
	if left != nil {
		w.Fatalf("left after the deletion of everything: %q", left)
	}
}

func (w *bucketWorld) pass(wall, uptime time.Duration) {
	w.Env.Now += int64(wall)
	w.Env.Uptime += int64(uptime)
	w.History = append(w.History, fmt.Sprint("time passes: ", wall, " ", uptime))
}
