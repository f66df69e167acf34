package buckets

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// restorePart imports the state directory of [stream.Header.PartState] into the bucket around a directory.
// It changes no setting of that bucket.
func (r *restorer) restorePart(ctx context.Context, top directory) (Result, error) {
	b := &bucketCopy{directory: top, stateName: r.opts.Stream.PartState}
	result := Result{Source: r.volume + ":" + top.path}
	a, err := r.fs.Lookup(ctx, superuser, top.inode, b.stateName)
	if err != nil {
		return result, err
	}
	var found search
	mark, err := r.markOf(ctx, &wire.DirEntry{Inode: a.Inode, Type: a.Type, Name: b.stateName})
	if b.stateDir = a.Inode; mark != "" {
		err = r.selectCopy(ctx, &found, b, "")
	}
	target := r.bucketAround(top.path)
	switch {
	case err != nil:
		return result, err
	case len(found.copies) == 0:
		result.Problem = fmt.Sprintf("%s is missing or damaged; restore another backup", b.stateFile())
		return result, nil
	case target == nil:
		result.Problem = fmt.Sprintf("its versions are in %s; to serve them, run `ashlar bucket restore %s --name NAME`", b.stateName, result.Source)
		return result, nil
	}
	result.Name = target.Name
	if err = r.importPart(ctx, b, target, &result); err != nil {
		err = cmderr.Hintf(fmt.Errorf("cannot restore the versions of %s: %w", result.Source, err),
			"move that directory and %s:%s aside, and repeat the restore; clients may have stored newer objects there", r.volume, path.Join(b.path, b.stateName))
	}
	return result, err
}

func (r *restorer) importPart(ctx context.Context, b *bucketCopy, target *admin.BucketInfo, result *Result) error {
	im := r.newImporter(&target.Bucket)
	im.unversioned = target.Versioning == admin.VersioningOff
	if b.path != target.Path {
		im.prefix = strings.TrimPrefix(b.path[len(target.Path):], "/") + "/"
		if err := r.moveState(ctx, b, target.Path); err != nil {
			return err
		}
	}
	traits := wire.BucketTraits{Created: math.MaxInt64, Generation: b.state.Generation}
	if err := r.fs.Do(ctx, superuser, &wire.ImportBucket{BucketRef: im.ref, Traits: traits}, &wire.Empty{}); err != nil {
		return err
	}
	if err := im.entries(ctx, b.stateDir); err != nil {
		return err
	}
	result.Objects, result.Versions = im.objects.Load(), im.versions.Load()
	return r.finishImport(ctx, b, result)
}

// moveState moves a state directory into the directory of a bucket, because the masters import only from there.
func (r *restorer) moveState(ctx context.Context, b *bucketCopy, bucket string) error {
	root, err := r.locate(ctx, bucket)
	if err != nil {
		return err
	}
	for n := 0; ; n++ {
		m := &wire.Rename{OldParent: b.inode, OldName: b.stateName, NewParent: root.inode, NewName: wire.BucketStateName(n), Flags: wire.RenameNoReplace}
		if _, _, err := r.fs.Rename(ctx, superuser, m); err == nil {
			b.directory, b.stateName = root, m.NewName
			return nil
		} else if !errors.Is(err, ashlar.Exist) {
			return err
		}
	}
}
