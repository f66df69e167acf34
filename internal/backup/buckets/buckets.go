// Package buckets turns the copy of an S3 bucket in a restored or received volume into a bucket again.
// Package stream describes the copy.
package buckets

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var superuser = ashlar.Cred{Checked: true}

// Options select the buckets of [Restore].
type Options struct {
	// Stream is the header of the stream that was restored into the directory. It selects the copies that the sender
	// has generated, and none that was already a file of the source, so a user of the source cannot plant a bucket.
	Stream stream.Header
	// All selects every copy, and is for a call without a Stream. A copy also needs Name, unless it is
	// among the [stream.KnownCopies].
	All bool
	// Name, if set, replaces the name of the bucket. Only the copy in the directory itself is restored.
	Name string
	// Lost has the paths of files that may be restored later. The buckets around them keep their state directories,
	// so that another call can import those files.
	Lost []string
	// OnlyRestored selects only the copies that an earlier call has turned into a bucket that still exists.
	// A removed bucket then stays removed, and a later bucket with its name gets no versions or locks.
	OnlyRestored bool
	// Recreated has the IDs of further buckets that count as restored, by name.
	Recreated map[string]uint64
	// Configured has the buckets of a site's configuration. A copy with lost settings takes its versioning and
	// object lock from there. The caller applies the other settings.
	Configured []admin.BucketInfo
	// Progress, if set, is called for each object and version, from several goroutines.
	Progress func()
}

// Result describes one copy of a bucket.
type Result struct {
	Name     string `json:"name"`
	Source   string `json:"source"`   // the directory, as VOLUME:/PATH
	Objects  uint64 `json:"objects"`  // files, folders and unmapped objects
	Versions uint64 `json:"versions"` // old versions and delete markers
	// Problem says why the copy has not become a bucket, or why a part of it is left.
	Problem string `json:"problem,omitempty"`
	// OriginalExists is set if the only problem is that the cluster still serves the original bucket under the name.
	OriginalExists bool `json:"original_exists,omitempty"`
	// Warning says what an administrator must check in a restored bucket.
	Warning string `json:"warning,omitempty"`
	// Ignored has the settings of a copy that may be forged, if they differ from those of a new bucket.
	Ignored *admin.Bucket `json:"ignored_settings,omitempty"`
}

// restorer is one call of Restore.
type restorer struct {
	c      *client.Client
	fs     *file.FS
	volume string
	opts   Options
	live   []admin.BucketInfo
	known  *stream.KnownCopies
}

// Restore turns the copies of buckets at and below a directory into buckets, with their names, settings,
// versions and locks. If a directory is a bucket already, that bucket gets the objects of a stream, and
// keeps its own access settings and lifecycle rules. If the directory lies within a bucket, its files get their
// ETags and locks. A call that was interrupted can be repeated.
func Restore(ctx context.Context, c *client.Client, volume, dir string, o Options) (results []Result, err error) {
	if !o.All && len(o.Stream.Buckets) == 0 && o.Stream.PartState == "" {
		return nil, nil
	}
	r := &restorer{c: c, volume: volume, opts: o}
	if r.live, err = c.Admin().Buckets(ctx); errors.Is(err, ashlar.Permission) && !o.All {
		source := volume + ":" + path.Join("/", dir)
		return []Result{{Source: source, Problem: fmt.Sprintf("only an administrator can restore buckets; ask for `ashlar bucket restore %s`", source)}}, nil
	} else if err != nil {
		return nil, fmt.Errorf("cannot restore the S3 buckets in %s:%s: %w", volume, path.Join("/", dir), err)
	}
	if o.All && o.Name == "" {
		if err := stream.CheckNoTransfer(ctx, c, "restore bucket", volume); err != nil {
			return nil, err
		}
	}
	if r.fs, err = plumbing.OpenFS(ctx, c, volume, nil); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.fs.Close(ctx)) }()
	top, err := r.locate(ctx, dir)
	switch {
	case err != nil:
		return nil, err
	case top.inode == 0:
		return nil, r.restoreWithin(ctx, directory{path: path.Join("/", dir)})
	case o.Stream.File != "":
		return nil, r.restoreWithin(ctx, directory{path: path.Join(top.path, o.Stream.File)})
	}
	found, err := r.findCopies(ctx, top)
	if err != nil {
		return nil, err
	}
	copies, omitted := found.copies, r.omissions(found, top)
	if o.OnlyRestored {
		copies, omitted = slices.DeleteFunc(copies, r.wasRemoved), nil
	}
	if err := r.loadKnown(ctx, copies); err != nil {
		return nil, err
	}
	for _, b := range slices.Backward(copies) { // inner buckets first, so that their objects never belong to an outer one
		result, err := r.restore(ctx, b, copies)
		if err != nil {
			return results, cmderr.Hintf(fmt.Errorf("cannot restore bucket %s: %w", result.Name, err), "to continue, run `%s`", r.commandFor(result))
		}
		results = append(results, result)
	}
	if o.Stream.PartState != "" {
		result, err := r.restorePart(ctx, top)
		if err != nil {
			return results, err
		}
		results = append(results, result)
	}
	slices.Reverse(results)
	if results = append(results, omitted...); len(copies) > 0 && copies[0].inode == top.inode || o.Name != "" || o.OnlyRestored {
		return results, nil
	}
	return results, r.restoreWithin(ctx, top)
}

// wasRemoved reports whether the directory of a copy has no bucket, or another bucket than the restored one.
func (r *restorer) wasRemoved(b *bucketCopy) bool {
	live := r.bucketAt(b.path)
	return live == nil || !slices.Contains([]uint64{b.state.ID, b.newID(0, b.state.Name), r.opts.Recreated[b.state.Name]}, live.ID)
}

// newID returns the ID of a bucket that cannot have its saved ID. That ID is 0 while the settings are lost.
func (b *bucketCopy) newID(saved uint64, name string) uint64 {
	sum := sha256.Sum256(fmt.Append(nil, saved, " ", name, " ", b.inode))
	return 1 + binary.BigEndian.Uint64(sum[:])>>12 // exact as a JSON number
}

// commandFor returns the command that continues the restore of a bucket.
func (r *restorer) commandFor(b Result) string {
	if r.opts.Name != "" {
		return "ashlar bucket restore " + b.Source + " --name " + r.opts.Name
	}
	return "ashlar bucket restore " + b.Source
}

// restore restores one of the selected copies.
func (r *restorer) restore(ctx context.Context, b *bucketCopy, copies []*bucketCopy) (Result, error) {
	result := Result{Name: cmp.Or(r.opts.Name, b.state.Name), Source: r.volume + ":" + b.path}
	var record admin.Bucket
	if saved := b.state.Record(); len(saved) > 0 {
		if err := json.Unmarshal(saved, &record); err != nil {
			return result, ashlar.E("read", ashlar.Corrupt, b.stateFile(), err)
		}
	}
	target := r.bucketAt(b.path)
	if target != nil {
		result.Name = target.Name
	}
	begun, err := r.begunImport(ctx, b, target)
	if err != nil {
		return result, err
	}
	if result.Problem = r.obstacle(b, copies, target, begun, result); result.Problem != "" {
		result.OriginalExists = target == nil && b.known && slices.ContainsFunc(r.live, func(x admin.BucketInfo) bool { return x.Name == result.Name && x.ID == b.state.ID })
		return result, nil
	}
	if begun == nil { // afterwards, a client may have stored an object with that name
		if err := r.removeSnapshotsDir(ctx, b, record.Path); err != nil {
			return result, err
		}
	}
	if target == nil && !b.known { // root on a mount may have written these settings
		if saved := record; saved.Owner+saved.Policy+saved.CORS+saved.Lifecycle != "" || saved.PublicRead || saved.ACLs || saved.PublicAccessBlock != nil {
			result.Ignored = &saved
		}
		record = admin.Bucket{Created: record.Created}
	}
	switch {
	case target == nil:
		target, err = r.create(ctx, b, result.Name, &record)
	case begun == nil:
		record, err = admin.Bucket{}, r.beginImport(ctx, b, target, false)
	case !begun.Created:
		record = admin.Bucket{}
	}
	if err != nil {
		return result, err
	}
	// From here on, the record of the import vouches for the copy.
	if err := r.known.Change(ctx, nil, []string{b.digest()}); err != nil {
		return result, err
	}
	if err := r.fill(ctx, b, target, &record, &result); err != nil {
		return result, err
	}
	return result, r.endImport(ctx, target)
}

// obstacle returns the reason why a copy must stay as it is, or "". target is the bucket in its directory, or nil.
func (r *restorer) obstacle(b *bucketCopy, copies []*bucketCopy, target *admin.Bucket, begun *importRecord, result Result) string {
	switch {
	case target != nil && begun == nil && r.opts.All && !b.known:
		return fmt.Sprintf("the directory belongs to bucket %s, and no restore into that bucket has begun with %s, which may be outdated or forged; "+
			"to get its versions, restore the backup into a new directory", target.Name, b.stateName)
	case target != nil:
		return ""
	case r.opts.Name == "" && b.lostSettings && r.configured(b) == nil:
		return fmt.Sprintf("the settings of bucket %s are missing; to serve its versions and locks in a private bucket with versioning and object lock, "+
			"run `ashlar bucket restore %s --name NAME`", result.Name, result.Source)
	case r.opts.Name == "" && !b.lostSettings && !b.known:
		return fmt.Sprintf("no administrator has received or restored %s in this place, so it may be outdated or forged; "+
			"to serve its objects without its access settings, run `ashlar bucket restore %s --name NAME`", b.stateName, result.Source)
	case slices.ContainsFunc(r.live, func(x admin.BucketInfo) bool { return x.Name == result.Name }):
		return fmt.Sprintf("the name %s is in use; to serve the copy, run `ashlar bucket restore %s --name NEWNAME`", result.Name, result.Source)
	case r.opts.Name == "" && slices.ContainsFunc(copies, func(x *bucketCopy) bool { return x != b && x.known && x.state.Name == b.state.Name }):
		return fmt.Sprintf("there are several copies of bucket %s; to serve this one, run `ashlar bucket restore %s --name %[1]s`", result.Name, result.Source)
	case slices.ContainsFunc(copies, func(x *bucketCopy) bool { return within(x.path, b.path) && r.bucketAt(x.path) == nil }):
		return fmt.Sprintf("it would expose the objects of a bucket within it; restore that bucket, and then run `ashlar bucket restore %s`", result.Source)
	}
	return ""
}

// bucketAt returns the bucket whose directory has a path, or nil.
func (r *restorer) bucketAt(dir string) *admin.Bucket {
	for n := range r.live {
		if b := &r.live[n].Bucket; b.Volume == r.volume && b.Path == dir {
			return b
		}
	}
	return nil
}

// bucketAround returns the innermost bucket whose directory has a path or lies above it, or nil.
func (r *restorer) bucketAround(name string) (found *admin.BucketInfo) {
	for n := range r.live {
		if b := &r.live[n]; b.Volume == r.volume && (b.Path == name || within(name, b.Path)) && (found == nil || within(b.Path, found.Path)) {
			found = b
		}
	}
	return found
}

// within reports whether a path lies below a directory.
func within(name, dir string) bool {
	return name != dir && strings.HasPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

// create makes a bucket that has no policy and no lifecycle rules yet. Under its own name, a known copy gets
// its ID back, so that the S3 keys that name it have access again.
func (r *restorer) create(ctx context.Context, b *bucketCopy, name string, saved *admin.Bucket) (*admin.Bucket, error) {
	if err := admin.CheckBucketName(name); err != nil {
		return nil, err
	}
	record := admin.Bucket{Name: name, ID: b.state.ID, Volume: r.volume, Path: b.path, Created: saved.Created, Owner: saved.Owner, OwnerID: saved.OwnerID}
	if name != b.state.Name || !b.known {
		record.ID = b.newID(b.state.ID, name)
	}
	var settings wire.BucketSettings
	if b.lostSettings {
		settings, record.Created = r.replacementSettings(b), time.Now().UTC()
	}
	if err := r.beginImport(ctx, b, &record, b.known); err != nil {
		return nil, err
	}
	value, err := json.Marshal(record)
	if err != nil {
		return nil, err
	}
	m := &wire.CreateBucket{BucketRef: wire.BucketRef{Name: name, ID: record.ID}, Volume: r.volume, Path: b.path, Settings: settings}
	m.Documents = *adminconn.PutMessage([]ashlar.Document{{Name: admin.BucketDocuments + name, Value: value}})
	if err := r.fs.Do(ctx, superuser, m, &wire.BucketList{}); err != nil {
		return nil, err
	}
	r.live = append(r.live, admin.BucketInfo{Bucket: record})
	return &record, nil
}

// fill imports a copy into a bucket. The policy and the lifecycle rules apply only once all objects are back.
func (r *restorer) fill(ctx context.Context, b *bucketCopy, target, saved *admin.Bucket, result *Result) error {
	im := r.newImporter(target)
	im.indirect = b.indirect
	if b.lostSettings {
		if err := im.adaptToBucket(ctx, b, result); err != nil {
			return err
		}
	}
	if err := r.fs.Do(ctx, superuser, &wire.ImportBucket{BucketRef: im.ref, Traits: b.state.Traits()}, &wire.Empty{}); err != nil {
		return err
	}
	// The entries come first: they decide which version IDs are free, and refer to the saved state of directories.
	if err := im.entries(ctx, b.stateDir); err != nil {
		return err
	}
	if err := im.tree(ctx, b.inode, ""); err != nil {
		return err
	}
	result.Objects, result.Versions = im.objects.Load(), im.versions.Load()
	_, err := admin.ChangeBucket(ctx, r.c.Admin(), target, func(x *admin.Bucket) {
		x.ACLs, x.PublicACL, x.Location = x.ACLs || saved.ACLs, x.PublicACL || saved.PublicACL, cmp.Or(x.Location, saved.Location)
		x.PublicAccessBlock = cmp.Or(x.PublicAccessBlock, saved.PublicAccessBlock)
		if x.Policy == "" {
			x.PolicyByOwner, x.PolicyKeys = saved.PolicyByOwner, saved.PolicyKeys
		}
		x.PublicRead = x.PublicRead || saved.PublicRead
		x.Policy, x.CORS, x.Lifecycle = cmp.Or(x.Policy, saved.Policy), cmp.Or(x.CORS, saved.CORS), cmp.Or(x.Lifecycle, saved.Lifecycle)
		if len(x.Tags) == 0 {
			x.Tags = saved.Tags
		}
	})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(r.opts.Lost, func(name string) bool { return within(name, b.path) }) {
		return nil
	}
	return r.finishImport(ctx, b, result)
}

// finishImport removes the state directory, or reports the files that it still has.
func (r *restorer) finishImport(ctx context.Context, b *bucketCopy, result *Result) error {
	left, err := r.removeState(ctx, b)
	if left > 0 {
		result.Problem = fmt.Sprintf("%d files in %s:%s are damaged, or conflict with the bucket's versions or settings; copy out the files that you need, and then remove only %s",
			left, r.volume, path.Join(b.path, b.stateName), b.stateName)
	}
	return err
}

// restoreWithin imports a directory that was restored into a bucket, or a file if its inode is 0.
func (r *restorer) restoreWithin(ctx context.Context, dir directory) error {
	b := r.bucketAround(dir.path)
	if b == nil {
		return nil
	}
	return r.newImporter(&b.Bucket).path(ctx, dir.inode, strings.TrimPrefix(strings.TrimPrefix(dir.path, b.Path), "/"))
}
