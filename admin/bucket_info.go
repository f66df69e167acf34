package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Versioning is the versioning state of a bucket.
type Versioning string

// The values of Versioning. A bucket never returns to VersioningOff.
const (
	VersioningOff       Versioning = "off"       // the bucket has never kept versions
	VersioningEnabled   Versioning = "enabled"   // an overwrite or delete through S3 keeps the old version
	VersioningSuspended Versioning = "suspended" // existing versions remain, but no new ones are kept
)

// versionings is indexed by wire.Versioning.
var versionings = []Versioning{VersioningOff, VersioningEnabled, VersioningSuspended}

// RetentionMode determines whether a retention period can be shortened.
type RetentionMode string

// The values of RetentionMode.
const (
	RetentionGovernance RetentionMode = "governance" // a key with BypassGovernance can shorten the period
	RetentionCompliance RetentionMode = "compliance" // nobody can shorten the period, including root
)

// retentionModes is indexed by wire.RetentionMode.
var retentionModes = []RetentionMode{"", RetentionGovernance, RetentionCompliance}

// RetentionYearsMax limits a default retention period.
const RetentionYearsMax = 100

// Retention is the period for which new objects in a bucket are locked by default. The zero value
// locks none.
type Retention struct {
	Mode  RetentionMode `json:"mode"`            // required with a period
	Days  uint32        `json:"days,omitempty"`  // the period in days
	Years uint32        `json:"years,omitempty"` // the period in years, as an alternative to Days
}

// String returns a description such as "compliance for 30 days", or "none".
func (r Retention) String() string {
	n, unit := r.Days, "day"
	if r.Years != 0 {
		n, unit = r.Years, "year"
	}
	switch n {
	case 0:
		return "none"
	case 1:
		return fmt.Sprintf("%s for 1 %s", r.Mode, unit)
	}
	return fmt.Sprintf("%s for %d %ss", r.Mode, n, unit)
}

// apply validates r and copies it to the settings of the named bucket.
func (r Retention) apply(bucket string, s *wire.BucketSettings) error {
	mode := slices.Index(retentionModes, r.Mode)
	var rule string
	switch {
	case r == Retention{}:
	case mode <= 0:
		rule = "the retention mode must be governance or compliance"
	case (r.Days == 0) == (r.Years == 0) || r.Years > RetentionYearsMax || r.Days > 365*RetentionYearsMax:
		rule = fmt.Sprintf("the retention period must be given in either days or years, and must be between 1 day and %d years", RetentionYearsMax)
	case !s.ObjectLock:
		rule = "a default retention requires object lock"
	}
	if rule != "" {
		return ashlar.E("bucket", ashlar.Invalid, bucket, errors.New(rule))
	}
	s.DefaultMode, s.DefaultDays, s.DefaultYears = wire.RetentionMode(mode), r.Days, r.Years
	return nil
}

// BucketInfo is the record of a bucket together with the state that the masters keep.
type BucketInfo struct {
	// Bucket is the configuration record, with the current location of the directory.
	Bucket
	Versioning Versioning `json:"versioning"`         // whether old versions are kept
	ObjectLock bool       `json:"object_lock"`        // objects can be locked against changes
	Retention  Retention  `json:"retention,omitzero"` // default retention of new objects
	Versions   uint64     `json:"versions"`           // number of old versions and delete markers
	Uploads    uint64     `json:"uploads"`            // number of unfinished multipart uploads
	// Unmapped is the number of current objects that are not files, because their keys are not
	// valid paths.
	Unmapped uint64 `json:"unmapped"`
}

// describeBucket combines the two records of a bucket.
func describeBucket(b Bucket, s *wire.BucketState) *BucketInfo {
	b.Volume, b.Path = s.Volume, rooted(s.Path)
	info := &BucketInfo{Bucket: b, ObjectLock: s.Settings.ObjectLock, Versions: s.Versions, Uploads: s.Uploads, Unmapped: s.Unmapped}
	if v := int(s.Settings.Versioning); v < len(versionings) {
		info.Versioning = versionings[v]
	}
	if m := int(s.Settings.DefaultMode); m < len(retentionModes) {
		info.Retention = Retention{retentionModes[m], s.Settings.DefaultDays, s.Settings.DefaultYears}
	}
	return info
}

// Buckets describes all buckets, by name.
func (c *Conn) Buckets(ctx context.Context) ([]BucketInfo, error) {
	records, _, err := ReadBuckets(ctx, c)
	if err != nil {
		return nil, err
	}
	byID := map[uint64]Bucket{}
	for _, b := range records {
		byID[b.ID] = b
	}
	all := []BucketInfo{}
	for q, more := new(wire.ListBuckets), len(records) > 0; more; more = q.From != "" {
		var page wire.BucketList
		if err := c.wire().Do(ctx, q, &page); err != nil {
			return nil, err
		}
		for i := range page.Buckets {
			if b, ok := byID[page.Buckets[i].ID]; ok {
				all = append(all, *describeBucket(b, &page.Buckets[i]))
			}
		}
		q.From = page.Next
	}
	return all, nil
}

// Bucket describes one bucket. It fails with [ashlar.NotExist] if there is no such bucket.
func (c *Conn) Bucket(ctx context.Context, name string) (*BucketInfo, error) {
	b, err := ReadBucket(ctx, c, name)
	if err != nil {
		return nil, err
	}
	return c.doBucket(ctx, b, &wire.ListBuckets{From: name, Limit: 1})
}

// doBucket sends a request whose reply describes the bucket b.
func (c *Conn) doBucket(ctx context.Context, b *Bucket, m wire.Message) (*BucketInfo, error) {
	var list wire.BucketList
	if err := c.wire().Do(ctx, m, &list); err != nil {
		return nil, err
	}
	return describeReply(b, &list)
}

// describeReply describes b with the first entry of a reply.
func describeReply(b *Bucket, list *wire.BucketList) (*BucketInfo, error) {
	if len(list.Buckets) == 0 || list.Buckets[0].ID != b.ID {
		return nil, noSuchBucket(b.Name)
	}
	return describeBucket(*b, &list.Buckets[0]), nil
}

// BucketChange describes a change of the settings that the masters enforce. A zero field changes
// nothing.
type BucketChange struct {
	// Versioning is VersioningEnabled or VersioningSuspended.
	Versioning Versioning
	// Lock turns object lock on permanently, and replaces the default retention. Object lock
	// requires versioning.
	Lock *Retention
}

// UpdateBucket changes the versioning or the object lock of the bucket b. It fails with
// [ashlar.Conflict] if the result would be object lock without versioning.
func (c *Conn) UpdateBucket(ctx context.Context, b *Bucket, change BucketChange) (*BucketInfo, error) {
	m := &wire.SetBucket{BucketRef: b.ref(), SetVersioning: change.Versioning != "", SetLock: change.Lock != nil}
	if m.SetVersioning {
		v := slices.Index(versionings, change.Versioning)
		if v <= 0 {
			return nil, ashlar.E("bucket", ashlar.Invalid, b.Name, errors.New("versioning can only be enabled or suspended"))
		}
		m.Settings.Versioning = wire.Versioning(v)
	}
	if m.Settings.ObjectLock = m.SetLock; m.SetLock {
		if err := change.Lock.apply(b.Name, &m.Settings); err != nil {
			return nil, err
		}
	}
	return c.doBucket(ctx, b, m)
}

// S3Endpoints lists the URLs at which the gateways serve S3, HTTPS first. It omits floating addresses,
// and the gateways that are drained or were stopped cleanly. The gateways open their ports shortly
// after the first bucket or S3 key is created.
func (c *Conn) S3Endpoints(ctx context.Context) ([]string, error) {
	gateways, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	reports, err := state.S3Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	endpoints := []string{}
	for _, g := range gateways {
		if !g.Away && !g.Drained {
			endpoints = append(endpoints, reports[g.Name].Endpoints...)
		}
	}
	plain := func(url string) int { return strings.Index(url, "http:") } // -1 for HTTPS
	slices.SortStableFunc(endpoints, func(a, b string) int { return plain(a) - plain(b) })
	return endpoints, nil
}
