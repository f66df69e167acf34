package lifecycle

import (
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Day is the unit of time in rules. Tests can run the rules with a shorter day.
const Day = 24 * time.Hour

// rule is an enabled rule. The zero value of an action's field means that the rule lacks the action.
type rule struct {
	id string

	prefix       string
	tags         []wire.Pair
	above, below int64 // exclusive limits of the size

	days           int32     // current objects expire at this age
	date           time.Time // current objects expire from this date on
	markers        bool      // a delete marker without other versions is removed at once
	noncurrentDays int32
	kept           int // the number of noncurrent versions that do not expire
	abortDays      int32
}

func (r *rule) onlyPrefix() bool { return r.tags == nil && r.above < 0 && r.below == math.MaxInt64 }

func (r *rule) selects(o *wire.BucketObject) bool {
	return strings.HasPrefix(o.Key, r.prefix) && r.above < int64(o.Size) && int64(o.Size) < r.below &&
		!slices.ContainsFunc(r.tags, func(tag wire.Pair) bool { return !slices.Contains(o.Info.Tags, tag) })
}

// after adds days to a time in nanoseconds, and rounds the result up to the following midnight UTC.
func after(start int64, days int32, day time.Duration) time.Time {
	t := time.Unix(0, start).UTC().Truncate(day).Add(day)
	// Seconds and their fractions are added apart, because a Duration ends at 292 years.
	return time.Unix(t.Unix()+int64(days)*int64(day/time.Second), int64(t.Nanosecond())+int64(days)*int64(day%time.Second)).UTC()
}

// earliest returns the earliest time at which a rule acts on an object, and the ID of that rule.
// The function when returns the zero time for a rule that never acts. The ID is empty if none does.
func (c *Config) earliest(o *wire.BucketObject, when func(*rule) time.Time) (due time.Time, id string) {
	if c == nil {
		return due, ""
	}
	for i := range c.rules {
		if r := &c.rules[i]; r.selects(o) {
			if t := when(r); !t.IsZero() && (id == "" || t.Before(due)) {
				due, id = t, r.id
			}
		}
	}
	return due, id
}

// currentDue returns when a current object expires. For a delete marker it returns when the marker
// is removed, provided that its key has no other version.
func (c *Config) currentDue(o *wire.BucketObject, day time.Duration) (time.Time, string) {
	return c.earliest(o, func(r *rule) time.Time {
		switch {
		case o.Marker && r.markers:
			return time.Unix(0, 0)
		case r.days > 0:
			return after(max(o.Modified, o.Arrived), r.days, day)
		}
		return r.date
	})
}

// noncurrentDue returns when an old version expires. It has been noncurrent since the given time,
// and its key has that many newer noncurrent versions.
func (c *Config) noncurrentDue(o *wire.BucketObject, since int64, newer int, day time.Duration) (time.Time, string) {
	return c.earliest(o, func(r *rule) time.Time {
		if r.noncurrentDays == 0 || newer < r.kept {
			return time.Time{}
		}
		return after(since, r.noncurrentDays, day)
	})
}

// uploadDue returns when an unfinished upload is aborted.
func (c *Config) uploadDue(upload *wire.BucketObject, day time.Duration) (time.Time, string) {
	return c.earliest(upload, func(r *rule) time.Time {
		if r.abortDays == 0 {
			return time.Time{}
		}
		return after(upload.Modified, r.abortDays, day)
	})
}

// ExpirationHeader returns the x-amz-expiration header of a current object, or "" if it does not
// expire. It uses the key, size, modification time and tags of the object.
func (c *Config) ExpirationHeader(o *wire.BucketObject) string {
	due, id := c.currentDue(o, Day)
	if id == "" || o.Marker {
		return ""
	}
	return fmt.Sprintf(`expiry-date="%s", rule-id="%s"`, due.Format(http.TimeFormat), url.PathEscape(id))
}

// AbortDate returns when an unfinished upload is aborted, and by which rule. The ID is empty if no
// rule applies.
func (c *Config) AbortDate(key string, began time.Time) (date time.Time, ruleID string) {
	return c.uploadDue(&wire.BucketObject{Key: key, Modified: began.UnixNano()}, Day)
}
