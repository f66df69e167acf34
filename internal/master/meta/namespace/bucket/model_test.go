package bucket_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// s3Version is a version in the model.
type s3Version struct {
	row
	lock     wire.ObjectLock
	deadline int64 // of the retention, on the clock of the uptime
	tags     []wire.Pair
}

type s3Upload struct {
	wire.UploadRef
	parts    map[uint32]uint64 // sizes
	revision uint64
}

// s3Model is a bucket as the S3 API describes it. It knows nothing of files and directories.
type s3Model struct {
	*bucketWorld
	settings wire.BucketSettings
	keys     []string
	versions map[string][]*s3Version // the newest first
	uploads  []*s3Upload
}

// now returns the time of the next operation.
func (m *s3Model) now() int64 { return m.Env.Now + 1000 }

func (m *s3Model) current(name string) *s3Version {
	if all := m.versions[name]; len(all) > 0 && !all[0].Marker {
		return all[0]
	}
	return nil
}

func (m *s3Model) find(name string, id wire.VersionID) *s3Version {
	for _, v := range m.versions[name] {
		if id == wire.LatestVersion || v.Version == id {
			return v
		}
	}
	return nil
}

func (m *s3Model) remove(name string, id wire.VersionID) {
	m.versions[name] = slices.DeleteFunc(m.versions[name], func(v *s3Version) bool { return v.Version == id })
}

// add adds the newest version of a key.
func (m *s3Model) add(v *s3Version) {
	enabled := m.settings.Versioning == wire.VersioningEnabled
	if enabled == (v.Version == wire.NullVersion) || enabled && m.find(v.Key, v.Version) != nil {
		m.Fatalf("the new version has the ID %d", v.Version)
	}
	m.remove(v.Key, v.Version)
	m.versions[v.Key] = slices.Insert(m.versions[v.Key], 0, v)
}

func (m *s3Model) retained(v *s3Version) bool {
	return v.lock.Mode != wire.NoRetention && (m.now() < v.lock.Until || m.Env.Uptime < v.deadline)
}

func (m *s3Model) randomVersion(name string) wire.VersionID {
	if all := m.versions[name]; len(all) > 0 && !m.one(8) {
		return pick(m.bucketWorld, all...).Version
	}
	return pick(m.bucketWorld, wire.NullVersion, 99)
}

// randomCondition returns a condition on a version, and its outcome.
func (m *s3Model) randomCondition(v *s3Version) (wire.Condition, ashlar.Kind) {
	exists := v != nil && !v.Marker
	switch n := m.Rand.IntN(16); {
	case n > 3:
		return wire.Condition{}, namespacetest.NoError
	case n == 0 && exists:
		return wire.Condition{Absent: true}, ashlar.Conflict
	case n == 0:
		return wire.Condition{Absent: true}, namespacetest.NoError
	case !exists:
		return wire.Condition{ETag: "*"}, ashlar.NotExist
	case n == 1:
		return wire.Condition{ETag: "other"}, ashlar.Conflict
	}
	return wire.Condition{ETag: pick(m.bucketWorld, "*", v.ETag)}, namespacetest.NoError
}

func (w *bucketWorld) randomLock() (l wire.ObjectLock) {
	if l.Mode = pick(w, wire.NoRetention, wire.Governance, wire.Compliance); l.Mode != wire.NoRetention {
		l.Until = w.Env.Now + int64(pick(w, time.Hour, 3*time.Hour))
	}
	l.LegalHold = pick(w, wire.LegalHoldUnset, wire.LegalHoldUnset, wire.LegalHoldOn)
	return l
}

// publish sends a PutObject with a random condition and lock, and reports whether it succeeded.
func (m *s3Model) publish(put *wire.PutObject) bool {
	var want ashlar.Kind
	put.If, want = m.randomCondition(m.current(put.Key))
	if m.settings.ObjectLock && m.one(2) {
		put.Lock = m.randomLock()
	}
	r := m.Expect(want, put)
	if want != namespacetest.NoError {
		return false
	}
	v := &s3Version{row: row{Key: put.Key, Version: r.(*wire.BucketObject).Version, ETag: put.Info.ETag, Size: put.Size}, lock: put.Lock}
	if v.lock.Mode == wire.NoRetention && m.settings.DefaultDays > 0 {
		v.lock.Mode, v.lock.Until = m.settings.DefaultMode, m.Env.Now+int64(24*time.Hour)
	}
	v.deadline = m.Env.Uptime + v.lock.Until - m.Env.Now
	m.add(v)
	return true
}

func (m *s3Model) deleteCurrent(name string) {
	c, want := m.randomCondition(m.current(name))
	r := m.Expect(want, &wire.DeleteObject{BucketRef: m.Ref, Key: name, If: c})
	switch {
	case want != namespacetest.NoError:
	case m.settings.Versioning == wire.VersioningOff:
		delete(m.versions, name)
	default:
		m.add(&s3Version{row: row{Key: name, Version: r.(*wire.BucketObject).Version, Marker: true}})
	}
}

func (m *s3Model) deleteVersion(name string) {
	d := &wire.DeleteObject{BucketRef: m.Ref, Key: name, Version: m.randomVersion(name), Bypass: m.one(2), Noncurrent: m.one(8), OnlyVersion: m.one(8)}
	v, all := m.find(name, d.Version), m.versions[name]
	var want ashlar.Kind
	switch d.If, want = m.randomCondition(v); {
	case want != namespacetest.NoError || v == nil:
	case d.Noncurrent && v == all[0], d.OnlyVersion && len(all) > 1:
		want = ashlar.Conflict
	case v.lock.LegalHold == wire.LegalHoldOn, m.retained(v) && (!d.Bypass || v.lock.Mode == wire.Compliance):
		want = ashlar.NotOwner
	}
	if m.Expect(want, d); want == namespacetest.NoError {
		m.remove(name, d.Version)
	}
}

func (m *s3Model) set(name string) {
	s := &wire.SetObject{BucketRef: m.Ref, Key: name, Version: pick(m.bucketWorld, wire.LatestVersion, m.randomVersion(name)), Bypass: m.one(2)}
	switch l := m.randomLock(); m.Rand.IntN(3) {
	case 0:
		s.SetTags, s.Tags = true, []wire.Pair{{Name: "tag", Value: m.randomKey()}}
	case 1:
		s.SetLegalHold, s.Lock.LegalHold = true, pick(m.bucketWorld, wire.LegalHoldOn, wire.LegalHoldOff)
	default:
		s.SetRetention, s.Lock = true, wire.ObjectLock{Mode: l.Mode, Until: l.Until}
	}
	switch v := m.find(name, s.Version); {
	case v == nil:
		m.Expect(ashlar.NotExist, s)
	case v.Marker:
		m.Must(s)
	case s.SetTags:
		m.Must(s)
		v.tags = s.Tags
	case !m.settings.ObjectLock:
		m.Expect(ashlar.Unsupported, s)
	case s.SetLegalHold:
		m.Must(s)
		v.lock.LegalHold = s.Lock.LegalHold
	default:
		m.setRetention(v, s)
	}
}

func (m *s3Model) setRetention(v *s3Version, s *wire.SetObject) {
	retained, extends := m.retained(v), s.Lock.Mode == v.lock.Mode && s.Lock.Until >= v.lock.Until
	if retained && !extends && (v.lock.Mode == wire.Compliance || !s.Bypass) {
		m.Expect(ashlar.NotOwner, s)
		return
	}
	m.Must(s)
	deadline := m.Env.Uptime + s.Lock.Until - m.Env.Now
	if retained && extends {
		deadline = max(deadline, v.deadline)
	}
	v.lock.Mode, v.lock.Until, v.deadline = s.Lock.Mode, s.Lock.Until, deadline
}

func (m *s3Model) stepUpload(name string) {
	if len(m.uploads) == 0 || m.one(5) {
		ref, _ := m.BeginUpload(name)
		m.uploads = append(m.uploads, &s3Upload{UploadRef: ref, parts: map[uint32]uint64{}})
		return
	}
	n := m.Rand.IntN(len(m.uploads))
	u := m.uploads[n]
	switch m.Rand.IntN(8) {
	case 0:
		m.Must(&wire.AbortUpload{UploadRef: u.UploadRef})
	case 1:
		put := m.CompletionOf(u.UploadRef, 1+m.Rand.Uint64N(40))
		put.Revision++
		m.Expect(ashlar.Busy, put)
		if put.Revision--; !m.publish(put) {
			return
		}
	default:
		number, size := 1+m.Rand.Uint32N(4), pick[uint64](m.bucketWorld, 10, 10, 10, 0, 3, 20)
		if !m.UploadPart(u.UploadRef, number, size) {
			m.Fatalf("part %d failed", number)
		}
		u.parts[number] = size
		u.revision++
		return
	}
	m.Expect(ashlar.NotExist, &wire.ClaimPart{UploadRef: u.UploadRef, Number: 1, Size: 1})
	m.uploads = slices.Delete(m.uploads, n, n+1)
}

func (m *s3Model) step() {
	name := pick(m.bucketWorld, m.keys...)
	switch n := m.Rand.IntN(20); {
	case n < 6:
		m.publish(m.PutOf(name, pick[uint64](m.bucketWorld, 0, 5)))
	case n < 8:
		m.deleteCurrent(name)
	case n < 12:
		m.deleteVersion(name)
	case n < 14:
		m.set(name)
	case n < 18:
		m.stepUpload(name)
	case n == 18:
		m.pass(2*time.Hour, pick(m.bucketWorld, 0, 2*time.Hour))
	case !m.settings.ObjectLock && m.one(2):
		m.settings.Versioning = pick(m.bucketWorld, wire.VersioningEnabled, wire.VersioningSuspended)
		m.Must(&wire.SetBucket{BucketRef: m.Ref, SetVersioning: true, Settings: m.settings})
	}
}

// checkKey compares all versions of a key with the model, and returns them as a listing shows them.
func (m *s3Model) checkKey(name string) (rows []row) {
	for n, v := range m.versions[name] {
		want := v.row
		want.Latest = n == 0
		got := m.Get(name, v.Version)
		if got == nil || rowOf(got) != want || !slices.Equal(got.Info.Tags, v.tags) || got.Lock.Mode != v.lock.Mode || got.Lock.Until != v.lock.Until ||
			(got.Lock.LegalHold == wire.LegalHoldOn) != (v.lock.LegalHold == wire.LegalHoldOn) {
			m.Fatalf("got %+v\nwant %+v", got, v)
		}
		rows = append(rows, want)
	}
	if got := m.Get(name, wire.LatestVersion); (got == nil) != (rows == nil) || got != nil && rowOf(got) != rows[0] {
		m.Fatalf("the latest of %q is %+v, want the first of %+v", name, got, rows)
	}
	return rows
}

func (m *s3Model) check() {
	var versions, current, uploads []row
	for _, name := range slices.Compact(slices.Sorted(slices.Values(m.keys))) {
		rows := m.checkKey(name)
		if versions = append(versions, rows...); m.current(name) != nil {
			current = append(current, rows[0])
		}
	}
	for _, u := range m.uploads {
		uploads = append(uploads, row{Key: u.Key, Version: wire.VersionID(u.Upload)})
		got, parts := m.Must(&wire.ListParts{UploadRef: u.UploadRef, Limit: wire.PartsMax}).(*wire.Upload), map[uint32]uint64{}
		for _, p := range got.Parts {
			parts[p.Number] = p.Size
		}
		if !maps.Equal(parts, u.parts) || got.Revision != u.revision {
			m.Fatalf("got %+v, want %+v", got, u)
		}
	}
	slices.SortStableFunc(uploads, func(a, b row) int { return strings.Compare(a.Key, b.Key) })
	for of, rows := range [][]row{wire.ListCurrent: current, wire.ListVersions: versions, wire.ListUploads: uploads} {
		m.checkListings(wire.Listing(of), rows, "", "", "/", "/", "-", "a", "/a", "\x00", "//")
	}
	m.CheckInvariants()
}

// Without other protocols a bucket is exactly S3, whether a key is a path or not.
func TestABucketBehavesAsTheModelOfS3(t *testing.T) {
	forSeeds(t, func(w *bucketWorld, s wire.BucketSettings) {
		m := &s3Model{bucketWorld: w, settings: s, keys: w.randomKeys(), versions: map[string][]*s3Version{}}
		for n := range 100 {
			if m.step(); n%10 == 9 {
				m.check()
				m.Reap()
			}
		}
		w.endLocks()
		// Delete each page before the next is read, as clients do.
		list := &wire.ListObjects{BucketRef: w.Ref, Of: wire.ListVersions, Limit: 1 + w.Rand.Uint32N(3)}
		for more := true; more; {
			page := w.Must(list).(*wire.ObjectPage)
			for _, o := range page.Objects {
				w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: o.Key, Version: o.Version})
				list.After, list.AfterVersion = o.Key, o.Version
			}
			list.From, more = page.Next, page.More
		}
		if left := w.listAll(wire.ListVersions); left != nil {
			w.Fatalf("the listing skipped %+v", left)
		}
		w.purge()
		w.checkNothingLeaks()
	})
}
