package command

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// LocateDirectory reads an argument that names a directory in a volume.
func LocateDirectory(inv *Invocation, arg string) (VolumePath, error) {
	where, err := inv.Locate(arg, DirectoryUsage)
	if err != nil {
		return VolumePath{}, err
	}
	dir, err := NeedVolumePath(where)
	if err == nil && dir.Volume == "" {
		err = cmderr.Usagef("%q names no volume: %s", arg, DirectoryUsage)
	}
	return dir, err
}

// NewVolumePath returns a path in a volume, with its text in the usual form.
func NewVolumePath(volume, name string) VolumePath {
	r := VolumePath{Volume: volume, Name: client.Clean(name), Text: volume + ":/"}
	if r.Name != "." {
		r.Text += r.Name
	}
	return r
}

// DirectoryUsage is the advice for an argument that is not a directory in a volume.
const DirectoryUsage = "give a directory as VOLUME:/PATH, or as a path on a mounted volume"

// CheckExportable refuses a path that is not a directory, or that leads through a symbolic link.
func CheckExportable(ctx context.Context, f *Files, r VolumePath) error {
	v, err := f.Volume(ctx, r)
	if err != nil {
		return err
	}
	dir := "."
	for name := range strings.SplitSeq(r.Name, "/") {
		dir = path.Join(dir, name)
		switch fi, err := v.Lstat(dir); {
		case errors.Is(err, fs.ErrNotExist):
			return cmderr.Hintf(Failf(ashlar.NotExist, "cannot serve %s: the directory %s:/%s does not exist", r.Text, r.Volume, dir),
				"create the directory first: `ashlar fs mkdir -p %s`", ShellQuoted(r.Text))
		case err != nil:
			return err
		case fi.Mode().Type() == fs.ModeSymlink:
			return cmderr.Hintf(Failf(ashlar.NotDir, "cannot serve %s: %s:/%s is a symbolic link", r.Text, r.Volume, dir), "give the path that the link points to")
		case !fi.IsDir():
			return Failf(ashlar.NotDir, "cannot serve %s: not a directory", r.Text)
		}
	}
	return nil
}

// VolumePath is a path in a volume.
type VolumePath struct {
	Volume string
	Name   string // as package client wants it
	Text   string // as the user wrote it
}

// ParseVolumePath reads VOLUME:/path; ok is false for a local path.
func ParseVolumePath(s string) (r VolumePath, ok bool) {
	vol, p, ok := strings.Cut(s, ":")
	if !ok || strings.Contains(vol, "/") || filepath.VolumeName(s) != "" { // C: is a drive on Windows
		return VolumePath{}, false
	}
	return VolumePath{Volume: vol, Name: client.Clean(p), Text: s}, true
}

// NeedVolumePath is ParseVolumePath for arguments that must be in a volume.
func NeedVolumePath(s string) (VolumePath, error) {
	r, ok := ParseVolumePath(s)
	if !ok {
		return r, cmderr.Usagef("%q is not a path in a volume; write it as VOLUME:/path", s)
	}
	return r, nil
}

// Files opens volumes for one command.
type Files struct {
	Client        *client.Client
	DefaultVolume string // the volume of paths that name none
	volumes       map[string]*client.Volume
}

// fileTimeout is how long the cluster may take to be found.
const fileTimeout = 15 * time.Second

// WithFiles runs fn with a session. When fn is done, the data that it wrote is synced and the
// session ends.
func (inv *Invocation) WithFiles(ctx context.Context, fn func(*Files) error) (err error) {
	conf, usual, err := inv.ClientConfig()
	if err != nil {
		return err
	}
	dctx, cancel := context.WithTimeout(ctx, fileTimeout)
	defer cancel()
	c, err := client.DialConfig(dctx, conf)
	if err != nil {
		return err
	}
	defer func() {
		cctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fileTimeout)
		defer cancel()
		if cerr := c.Close(cctx); err == nil {
			err = cerr
		}
	}()
	f := &Files{Client: c, DefaultVolume: usual, volumes: map[string]*client.Volume{}}
	err = fn(f)
	for _, v := range f.volumes {
		if err == nil { // this may take longer than Close waits
			err = v.WithContext(ctx).Sync()
		}
	}
	return err
}

// Volume opens the volume of a path.
func (f *Files) Volume(ctx context.Context, r VolumePath) (*client.Volume, error) {
	name := r.Volume
	if name == "" {
		name = f.DefaultVolume
	}
	if name == "" {
		return nil, cmderr.Usagef("%q has no volume name, and the client file sets no default volume; write it as VOLUME:/path", r.Text)
	}
	if v := f.volumes[name]; v != nil {
		return v, nil
	}
	v, err := f.Client.Volume(ctx, name)
	if err != nil {
		return nil, cmderr.Hintf(err, "run `ashlar volume list` to see the volumes")
	}
	f.volumes[name] = v.WithContext(ctx)
	return f.volumes[name], nil
}

// AtPath runs fn on one path in a volume.
func (inv *Invocation) AtPath(ctx context.Context, arg string, fn func(*client.Volume, VolumePath) error) error {
	r, err := NeedVolumePath(arg)
	if err != nil {
		return err
	}
	return inv.WithFiles(ctx, func(f *Files) error {
		v, err := f.Volume(ctx, r)
		if err != nil {
			return err
		}
		return fn(v, r)
	})
}

// AttrOf returns the attributes of a file in a volume.
func AttrOf(fi fs.FileInfo) *ashlar.Attr { return fi.Sys().(*ashlar.Attr) }

// EachPath runs fn on several paths in one session, and stops at the first error.
func (inv *Invocation) EachPath(ctx context.Context, paths []string, fn func(*client.Volume, VolumePath) error) error {
	all := make([]VolumePath, len(paths))
	for i, arg := range paths {
		var err error
		if all[i], err = NeedVolumePath(arg); err != nil {
			return err
		}
	}
	return inv.WithFiles(ctx, func(f *Files) error {
		for _, r := range all {
			v, err := f.Volume(ctx, r)
			if err == nil {
				err = fn(v, r)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
