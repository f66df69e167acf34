package s3work

import (
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

// The keys of the bucket Versions.
const (
	keptKey   = "kept"        // only a client deletes its versions
	agingKey  = "aging/any"   // a lifecycle rule deletes its old versions
	sealedKey = "aging/fixed" // all its versions are locked throughout the test, and mounts try to change it
)

// lifecycle deletes the old versions of agingKey and sealedKey after a day. The simulation shortens days.
const lifecycle = `<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><Prefix>aging/</Prefix></Filter>` +
	`<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>`

// forever is longer than any test.
const forever = 100 * time.Hour

// version is an acknowledged version.
type version struct {
	key, id string
	value   uint64
	// lockedUntil is a little before the end of its retention, because clocks run at different rates.
	lockedUntil time.Time
	doomed      atomic.Bool // a deletion was sent
	deleted     atomic.Bool // a deletion was acknowledged
}

func (v *version) locked() bool { return time.Now().Before(v.lockedUntil) }

func (l *Workload) knownVersions() []*version {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.versions)
}

// Prepare sets the lifecycle rule and writes the first locked version. It is called once, before any fault.
func (w *Worker) Prepare() error {
	q := request{method: http.MethodPut, bucket: w.Versions, query: url.Values{"lifecycle": {""}}, body: []byte(lifecycle)}
	if _, err := w.retry(q, http.StatusOK); err != nil {
		return err
	}
	return w.putVersion(sealedKey, forever)
}

// useVersions adds, reads or deletes a version, or adds a delete marker. A request without an answer shows nothing.
func (w *Worker) useVersions() {
	known, key := w.knownVersions(), []string{keptKey, agingKey}[w.Rand.IntN(2)]
	switch n := w.Rand.IntN(12); {
	case n == 0:
		_ = w.putVersion(sealedKey, forever)
	case n == 1:
		_, _ = w.send(request{method: http.MethodDelete, bucket: w.Versions, key: key}, http.StatusNoContent)
	case n < 5 || len(known) == 0:
		_ = w.putVersion(key, []time.Duration{0, 3 * time.Second, 15 * time.Second, forever}[w.Rand.IntN(4)])
	case n < 8:
		_ = w.getVersion(known[w.Rand.IntN(len(known))])
	default:
		w.deleteVersion(known[w.Rand.IntN(len(known))])
	}
}

// putVersion writes a version that is locked for a period, unless that is 0.
func (w *Worker) putVersion(key string, period time.Duration) error {
	v := &version{key: key, value: w.valueOfSize(w.words(sizeMax))}
	q := request{method: http.MethodPut, bucket: w.Versions, key: key, body: content(v.value)}
	statuses := []int{http.StatusOK}
	until := time.Now().Add(period).Truncate(time.Second)
	switch mode := w.Rand.IntN(3); {
	case period == 0:
	case period == forever && mode == 2:
		q.header = []string{"X-Amz-Object-Lock-Legal-Hold", "ON"}
	default:
		q.header = []string{
			"X-Amz-Object-Lock-Mode", []string{"COMPLIANCE", "GOVERNANCE"}[mode%2], "X-Amz-Object-Lock-Retain-Until-Date", until.UTC().Format(time.RFC3339),
		}
		if period < forever { // the date may be in the past for a slow request or a fast clock
			statuses = append(statuses, http.StatusBadRequest)
		}
	}
	r, err := w.send(q, statuses...)
	if err != nil || w.exempt(ClockSkew, r.status != http.StatusOK) {
		return err
	}
	v.id, v.lockedUntil = r.header.Get("X-Amz-Version-Id"), until.Add(-period/10)
	if period < forever && w.exempt(RetentionAfterJump, w.Notes.ClockJumped()) { // the masters measured the period from a wrong time
		v.lockedUntil = time.Time{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.versions = append(w.versions, v)
	return nil
}

// getVersion checks that a version is unchanged, or that it was allowed to disappear.
func (w *Worker) getVersion(v *version) error {
	q, deleted := request{bucket: w.Versions, key: v.key, query: url.Values{"versionId": {v.id}}}, v.deleted.Load()
	switch value, err := w.fetch(q); {
	case err != nil:
		return err
	case value == 0 && v.locked():
		w.wrong("%v: the version is gone, although it is locked for another %v", q, time.Until(v.lockedUntil))
	case value == 0 && v.key == keptKey && !v.doomed.Load():
		w.wrong("%v: the version is gone, although nobody deleted it", q)
	case value != 0 && deleted:
		w.wrong("%v: the version exists after its deletion", q)
	case value != 0 && value != v.value:
		w.wrong("%v: the version has value %d instead of %d", q, value, v.value)
	}
	return nil
}

// deleteVersion tries to delete a version, which must fail while it is locked.
func (w *Worker) deleteVersion(v *version) {
	q := request{method: http.MethodDelete, bucket: w.Versions, key: v.key, query: url.Values{"versionId": {v.id}}}
	v.doomed.Store(true)
	if r, err := w.send(q, http.StatusNoContent, http.StatusForbidden); err == nil && r.status == http.StatusNoContent {
		if v.deleted.Store(true); v.locked() {
			w.wrong("%v succeeded, although the version is locked for another %v", q, time.Until(v.lockedUntil))
		}
	}
}
