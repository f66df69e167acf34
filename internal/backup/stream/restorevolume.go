package stream

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RestoreVolume writes a full stream of a volume into a directory of a volume. The directory must
// be empty or not exist, unless the stream has a single file. The root of a volume may have /.snapshots.
// See [Restored] for files that cannot be restored. If it runs out of space before its first checkpoint,
// it removes a target that it has created.
func RestoreVolume(ctx context.Context, c *client.Client, src Source, volume, target string, o RestoreOptions) (result Restored, err error) {
	if err := checkFullVolume(src.Header()); err != nil {
		return result, err
	}
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return result, err
	}
	v = v.WithContext(ctx).WithCred(superuser)
	files, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, files.Close(ctx)) }() // Close syncs
	dir, name, err := placeFile(src.Header(), target,
		func(name string) (fs.FileInfo, error) { return v.Stat(client.Clean(name)) },
		func(name string) (fs.FileInfo, error) { return v.Lstat(client.Clean(name)) })
	o.assigner, o.created, o.fileName = newPoolAssigner(src.Header(), o), newCreations(), name
	t := &restoreTarget{volume: v, files: files, pools: o.assigner, created: o.created, ancestors: src.Header().Ancestors, mode: parentMode(src.Header(), dir == "")}
	defer func() {
		if (errors.Is(err, ashlar.Quota) || errors.Is(err, ashlar.NoSpace)) && t.created.undo(ctx) == nil {
			err = cmderr.Hintf(err, "nothing was restored; raise the quota or free some space, and repeat the restore, or choose another target")
		}
	}()
	restore := restoreTree
	switch {
	case err != nil:
	case dir != "":
		restore, dir = restoreFile, client.Clean(dir)
		err = t.makeParents(ctx, dir)
	default:
		dir = client.Clean(target)
		err = t.makeDirectory(ctx, dir, src.Header().Root)
	}
	if err == nil {
		err = t.pools.checkTarget(v, dir, src.Header())
	}
	if err != nil {
		return result, err
	}
	root, err := t.directory(dir)
	if err != nil {
		return result, err
	}
	if err := reportRestore(ctx, c, src, volume+":"+path.Join("/", target)); err != nil {
		return result, err
	}
	result, err = restore(ctx, src, root, volume+":"+path.Join("/", dir), o)
	result.Warnings = append(result.Warnings, t.pools.warnings()...)
	if err == nil || len(result.Lost) > 0 {
		result.Warnings = append(result.Warnings, t.pools.replicaWarnings(ctx, c, v, dir)...)
	}
	return result, err
}

// reportRestore records the start of a restore in the event log.
func reportRestore(ctx context.Context, c *client.Client, src Source, target string) error {
	h := src.Header()
	return state.ReportRestore(ctx, plumbing.Wire(c.Admin()).Do, wire.ReportRestore{Stream: true, Source: fullName(h.Name, h.To.Name), Target: target})
}

// restoreTarget prepares the directory of a volume that receives a restore. volume and files have
// separate caches, so it creates and looks up all names through volume.
type restoreTarget struct {
	volume    *client.Volume
	files     *file.FS
	pools     *poolAssigner
	created   *creations
	ancestors map[string]*Record // see [Header.Ancestors]
	mode      fs.FileMode        // of a new parent that is not among the ancestors
}

// parentMode returns a private mode if a directory above the restored files may have excluded a user.
// withRoot is set if the root of the stream is restored too, and so keeps protecting its files.
func parentMode(h Header, withRoot bool) fs.FileMode {
	for _, dir := range h.Ancestors {
		if withRoot && dir.Inode == h.Root {
			continue
		}
		if dir.Mode&0o111 != 0o111 || slices.ContainsFunc(dir.Xattrs, func(x Xattr) bool { return x.Name == acl.Access }) {
			return 0o700
		}
	}
	return 0o755
}

func (t *restoreTarget) directory(dir string) (*volumeNode, error) {
	info, err := t.volume.Stat(dir)
	if err != nil {
		return nil, err
	}
	return &volumeNode{fs: t.files, inode: info.Sys().(*ashlar.Attr).Inode, kind: ashlar.TypeDir, created: t.created}, nil
}

// mkdir creates a directory. It returns nil if the name exists, for example because another restore was faster.
func (t *restoreTarget) mkdir(dir string, mode fs.FileMode) (*volumeNode, error) {
	if err := t.volume.Mkdir(dir, mode); errors.Is(err, fs.ErrExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	parent, err := t.directory(path.Dir(dir))
	if err != nil {
		return nil, err
	}
	n, err := t.directory(dir)
	if err == nil {
		t.created.add(parent, path.Base(dir), n.inode)
	}
	return n, err
}

// makeParents creates dir and its missing parents. A directory that was above the restored path gets
// its attributes back, so that it excludes the same users as before. Existing directories do not change.
func (t *restoreTarget) makeParents(ctx context.Context, dir string) error {
	if _, err := t.volume.Stat(dir); dir == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.makeParents(ctx, path.Dir(dir)); err != nil {
		return err
	}
	attributes := t.ancestors[dir]
	if attributes == nil {
		_, err := t.mkdir(dir, t.mode)
		return err
	}
	n, err := t.mkdir(dir, 0o700)
	if n == nil {
		return err
	}
	return errors.Join(n.setAttributes(ctx, attributes), t.pools.assign(ctx, n, dir, attributes.Inode))
}

// makeDirectory creates the directory for the root of a stream. An existing directory keeps its pool.
func (t *restoreTarget) makeDirectory(ctx context.Context, dir string, root ashlar.Inode) error {
	if err := t.makeParents(ctx, path.Dir(dir)); err != nil {
		return err
	}
	if _, err := t.volume.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.created.keep()                     // the restore makes the directory private, which only its completion reverts
		return t.volume.MkdirAll(dir, 0o700) // which refuses a file
	}
	n, err := t.mkdir(dir, 0o700)
	if n == nil {
		t.created.keep()
		return err
	}
	return t.pools.assign(ctx, n, dir, root)
}
