package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// changeTimeout bounds one change, which may wait for a lock.
const changeTimeout = 2 * time.Minute

// planner collects the changes for a file, and knows the cluster as the valid ones would leave it.
type planner struct {
	options   Options
	extras    bool // also list the items that the file lacks
	oldExport bool // see File
	live      *cluster
	// rehearsal is the cluster with an overlay in place of its configuration records.
	rehearsal *cluster
	changes   []Change

	created        map[[2]string]bool // the valid creations, by kind and name
	images         map[string]*client.ImageInfo
	imagePools     map[string]bool // the pools that get their volume for images
	deletedImages  map[string]bool // by POOL/NAME; nil until it is read
	schedules      []admin.Schedule
	liveBuckets    []admin.BucketInfo  // read together with bucketDirs
	bucketDirs     map[string]string   // the buckets by their VOLUME:/path
	accessKeys     map[string]string   // the S3 keys by their access key
	keyNames       map[string]bool     // the valid keys of all kinds
	keyIDs         map[string]bool     // the client keys, including the revoked ones
	disks          []report.DiskStatus // with their new labels
	pools          map[string]*pool    // the new and changed pools
	inodes         inodePlan
	exports        exportPlan
	hasPredecessor bool
	retentionDays  uint32 // the new maximum retention, or 0
}

func plan(ctx context.Context, c *client.Client, f *File, o Options, extras bool) ([]Change, error) {
	live, err := openCluster(ctx, c, o.Warn)
	if err != nil {
		return nil, err
	}
	live.keyDir, live.force = o.KeyDir, o.Force
	live.fileBuckets = map[string]bool{}
	for _, b := range f.Buckets() {
		live.fileBuckets[b.Name] = true
	}
	p := &planner{
		options: o, extras: extras, oldExport: f.oldExport, live: live, changes: []Change{},
		created: map[[2]string]bool{}, images: map[string]*client.ImageInfo{}, imagePools: map[string]bool{},
		disks: slices.Clone(live.status.Disks), pools: map[string]*pool{}, inodes: newInodePlan(),
	}
	rehearsal := *live
	rehearsal.docs, rehearsal.sources = state.NewOverlay(live.docs), plannedSources{c, p.images}
	p.rehearsal = &rehearsal
	for _, k := range kinds {
		info := k.info()
		items := f.items[info.name]
		if len(items) == 0 && !extras || len(o.Stages) > 0 && !slices.Contains(o.Stages, info.stage) {
			continue
		}
		if err := k.plan(ctx, p, items); err != nil {
			return nil, fmt.Errorf("cannot compare the configuration: %s: %w", info.name, err)
		}
	}
	return p.changes, nil
}

// plannedSources adds the images that a file creates to the cluster's images.
type plannedSources struct {
	*client.Client
	images map[string]*client.ImageInfo
}

func (s plannedSources) SourceInfo(ctx context.Context, source string) (*client.ImageInfo, error) {
	if info := s.images[source]; info != nil {
		return info, nil
	}
	return s.Client.SourceInfo(ctx, source)
}

// review is the validation of one item.
type review struct {
	*planner
	raw         rawItem
	change      Change
	manualSteps []string
	directories []directory // to create before the change; later reviews may add to them
	// prepare, if set, runs before the change. It has no time limit, because it may visit many files.
	prepare func(context.Context) error
	ifValid []func() // update the planner if the change will be made
}

// errManual ends the review of an item that only an administrator can change.
var errManual = errors.New("the item needs a manual change")

// errUnchanged ends the review of an item that the cluster lacks, but does not need.
var errUnchanged = errors.New("the item needs no change")

// conclude records the outcome of a review. It fails if err says nothing about the item.
func (r *review) conclude(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if isUnavailable(err) {
		return err
	}
	if skip := r.options.Skip; skip != nil && skip(&r.change) {
		return nil
	}
	if err != nil && !errors.Is(err, errManual) && !errors.Is(err, errUnchanged) {
		r.change.Error, r.change.unconfirmed = errorText(err), errors.As(err, new(unconfirmed))
	}
	if r.change.Applicable() {
		for _, update := range r.ifValid {
			update()
		}
	}
	if r.change.Applicable() && r.change.Action == Create {
		r.created[[2]string{r.change.Kind, r.change.Name}] = true
	}
	if r.change.Applicable() || r.change.edit != nil || r.change.Error != "" {
		r.changes = append(r.changes, r.change)
	}
	if len(r.manualSteps) > 0 {
		r.changes = append(r.changes, Change{Kind: r.change.Kind, Name: r.change.Name, Action: Manual, Notes: r.manualSteps})
	}
	return nil
}

// isUnavailable reports whether an error is about the cluster, and not about an item.
func isUnavailable(err error) bool {
	return ashlar.KindOf(err).Retryable() && !errors.Is(err, ashlar.Busy)
}

// errorText returns an error with its hint, in one line.
func errorText(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if hint := cmderr.Hint(err); hint != "" {
		text += "; " + hint
	}
	return text
}

// given reports whether the file has a setting.
func (r *review) given(key string) bool { return r.raw[key] != nil }

// manual reports a difference that Apply leaves, with the steps that remove it.
func (r *review) manual(format string, a ...any) {
	r.manualSteps = append(r.manualSteps, fmt.Sprintf(format, a...))
}

// risky refuses a change with a dangerous effect, unless it is forced.
func (r *review) risky(effect string) error {
	r.change.NeedsForce = append(r.change.NeedsForce, effect)
	return r.confirm()
}

// unconfirmed refuses a change that is valid only with [Options.Force].
type unconfirmed []string

func (u unconfirmed) Error() string { return strings.Join(u, "; ") + "; to allow that, add --force" }

// confirm fails if the change has a dangerous effect, and is not forced.
func (r *review) confirm() error {
	if r.options.Force || len(r.change.NeedsForce) == 0 {
		return nil
	}
	return unconfirmed(r.change.NeedsForce)
}

// missingSecret is the error for a new item without its secret.
func missingSecret(key string) error {
	return fmt.Errorf("the file lacks the secret; add the setting %s, or use a file from `ashlar config export --secrets`", key)
}

// need fails unless the cluster has an item, or the file creates it.
func (r *review) need(kind, name string, exists bool) error {
	if exists || r.created[[2]string{kind, name}] {
		return nil
	}
	return fmt.Errorf("%s %q does not exist", kind, name)
}

func (r *review) needPool(name string) error {
	return r.need("pool", name, slices.ContainsFunc(r.live.status.Pools, func(p report.PoolStatus) bool { return p.Name == name }))
}

func (r *review) needVolume(name string) error {
	return r.need("volume", name, r.live.volumeStatus(name) != nil)
}

// needSource fails unless an image, a snapshot of an image or a file exists.
func (r *review) needSource(ctx context.Context, source string) error {
	_, err := r.rehearsal.sources.SourceInfo(ctx, source)
	return err
}
