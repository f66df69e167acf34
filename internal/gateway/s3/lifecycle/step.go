package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The pauses limit the load on the masters to 10,000 listed entries and 500 deletions per second.
const (
	pagePause     = 100 * time.Millisecond
	deletionPause = 2 * time.Millisecond
	// stepTime ends a step early. The progress must be saved before another gateway takes over.
	stepTime = 10 * time.Second
)

// position is a place in the listings of a bucket. The uploads come after the objects.
type position struct {
	Uploads bool   `json:"uploads,omitempty"`
	Key     string `json:"key,omitempty"`
	// Version is the last version of Key that was visited, or 0 if all were.
	Version wire.VersionID `json:"version,omitempty"`
	// Modified is the time of that version.
	Modified int64 `json:"modified,omitempty"`
	// Newer counts the noncurrent versions of Key that were kept, without delete markers.
	Newer int `json:"newer,omitempty"`
}

// listing returns the request for the page after a position. It returns false if no rule needs that listing.
func (c *Config) listing(p position) (m wire.ListObjects, needed bool) {
	m = wire.ListObjects{Of: wire.ListVersions, After: p.Key, AfterVersion: p.Version}
	if p.Uploads {
		m.Of = wire.ListUploads
	}
	for _, r := range c.rules {
		onObjects := r.days > 0 || !r.date.IsZero() || r.markers || r.noncurrentDays > 0
		if p.Uploads && r.abortDays == 0 || !p.Uploads && !onObjects {
			continue
		}
		if !needed {
			m.Prefix, needed = r.prefix, true
		}
		m.Prefix, m.Tags = commonPrefix(m.Prefix, r.prefix), m.Tags || r.tags != nil
	}
	return m, needed
}

// commonPrefix returns the characters with which both texts begin.
func commonPrefix(a, b string) string {
	for i, c := range a {
		if end := i + len(string(c)); end > len(b) || a[i:end] != b[i:end] {
			return a[:i]
		}
	}
	return a
}

// sweep applies the rules to one page of a listing.
type sweep struct {
	*runner
	rules  *Config
	record ashlar.Document // that has the rules
	bucket objects
	tagged bool      // a rule selects by tags
	now    time.Time // the earlier of the leader's time and this gateway's
}

// step reads the rules of the current bucket anew, applies them to one page, and advances the
// position. It reports whether the bucket has more pages.
func (r *runner) step(ctx context.Context) (more bool, err error) {
	p := &r.progress
	s := sweep{runner: r}
	if s.record, err = state.Find(ctx, r.docs, admin.BucketDocuments+p.Bucket); err != nil || s.record.Version == 0 {
		return false, err
	}
	var record admin.Bucket
	if err := state.Decode(s.record, &record); err != nil || record.ID != p.BucketID || record.Lifecycle == "" {
		return false, err
	}
	rules, user := Split(record.Lifecycle)
	if s.rules, err = Parse(rules); err != nil {
		return false, err
	}
	if m, needed := s.rules.listing(p.Position); needed {
		if s.bucket, err = r.open(ctx, wire.BucketRef{Name: record.Name, ID: record.ID, AsOwner: user.AsOwner}, user.Cred); err != nil {
			return false, err
		}
		m.Limit, s.tagged = r.pageSize, m.Tags
		page, err := s.bucket.List(ctx, m)
		if errors.Is(err, ashlar.NotExist) { // the bucket has just been removed
			return false, nil
		} else if err != nil {
			return false, err
		}
		s.now = time.Unix(0, min(page.Now, r.Clock.Wall()))
		if more, err = s.visit(ctx, page); err != nil {
			return false, err
		}
		if more {
			return true, r.pause(ctx, pagePause)
		}
	}
	more, p.Position = !p.Position.Uploads, position{Uploads: true}
	return more, nil
}

// visit deletes the expired entries of a page, and reports whether the listing continues.
//
// The saved position is always the end of a key or a version that still exists and has a unique ID.
// After any other version the masters may list entries again, which would count them twice as newer
// versions and expire a version that must be kept.
func (s *sweep) visit(ctx context.Context, page *wire.ObjectPage) (more bool, err error) {
	saved, deadline := &s.progress.Position, s.Clock.Now().Add(stepTime)
	at, deleted := *saved, false
	var failure error
	defer func() {
		if failure != nil {
			s.fail(failure)
		}
	}()
	for i := range page.Objects {
		o := &page.Objects[i]
		finishedKey := i > 0 && o.Key != at.Key
		if finishedKey {
			*saved = position{Uploads: at.Uploads, Key: at.Key}
		}
		if (finishedKey || deleted) && deadline.Before(s.Clock.Now()) {
			return true, nil
		}
		if o.Key != at.Key || o.Latest {
			at = position{Uploads: at.Uploads, Key: o.Key}
		}
		hasOlder := i+1 < len(page.Objects) && page.Objects[i+1].Key == o.Key
		deleted = false
		if s.expired(o, at, hasOlder) {
			switch err := s.delete(ctx, o, at); {
			case err == nil:
				deleted = true
			case interrupted(ctx, err):
				return false, err
			case errors.Is(err, ashlar.Conflict), errors.Is(err, ashlar.NotExist), errors.Is(err, ashlar.NotOwner), errors.Is(err, ashlar.Permission):
				// The entry has changed, is gone, is locked, or belongs to another user.
			default:
				failure = cmp.Or(failure, fmt.Errorf("delete %q: %w", o.Key, err))
			}
			if err := s.pause(ctx, deletionPause); err != nil {
				return false, err
			}
		} else if !o.Latest && !o.Marker {
			at.Newer++
		}
		at.Version, at.Modified = o.Version, o.Modified
		if !deleted && o.Version != wire.NullVersion {
			*saved = at
		}
	}
	return page.More, nil
}

// expired reports whether the entry that follows a position should be deleted now.
func (s *sweep) expired(o *wire.BucketObject, at position, hasOlder bool) bool {
	var due time.Time
	var rule string
	switch {
	case at.Uploads:
		due, rule = s.rules.uploadDue(o, s.Day)
	case o.Latest && o.Marker && hasOlder:
	case o.Latest: // a lock does not prevent a delete marker
		due, rule = s.rules.currentDue(o, s.Day)
	case o.Marker:
		due, rule = s.rules.noncurrentDue(o, max(o.Modified, o.Superseded, at.Modified), at.Newer, s.Day)
	case o.Lock.LegalHold == wire.LegalHoldOn, o.Lock.Until > s.now.UnixNano():
	case o.Superseded != 0:
		due, rule = s.rules.noncurrentDue(o, o.Superseded, at.Newer, s.Day)
	}
	return rule != "" && !s.now.Before(due)
}

// delete deletes the entry that follows a position, unless the reason for its expiry has changed since the listing.
func (s *sweep) delete(ctx context.Context, o *wire.BucketObject, at position) error {
	m := wire.ExpireObject{
		DeleteObject: wire.DeleteObject{Key: o.Key, Version: o.Version, Noncurrent: !o.Latest, If: wire.Condition{ETag: o.Info.ETag, Modified: o.Modified}},
		Upload:       at.Uploads, RulesDocument: s.record.Name, RulesVersion: s.record.Version,
		HasTags: s.tagged, Tags: o.Info.Tags, Superseded: o.Superseded,
	}
	for _, r := range s.rules.rules {
		if r.kept <= at.Newer {
			m.Newer = max(m.Newer, uint32(r.kept))
		}
	}
	if o.Marker {
		// Absent protects an object that has taken over the ID of a null marker.
		m.If, m.OnlyVersion = wire.Condition{Absent: true}, o.Latest
	} else if o.Latest {
		m.Version = wire.LatestVersion
	}
	return s.bucket.Expire(ctx, m)
}
