package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

func newFSCmd(g *global) *cobra.Command {
	return newNoun("fs", "work with files without a mount",
		`Works with files in a volume without mounting it. Write a path in a volume as
VOLUME:/path. If the client file sets a default volume, you can also write
:/path.`,
		`  ashlar fs ls main:/
  ashlar fs cp ./report.pdf main:/docs/`,
		newFSLsCmd(g), newFSCpCmd(g), newFSCatCmd(g), newFSStatCmd(g), newFSRmCmd(g), newFSMkdirCmd(g), newFSChownCmd(g), newFSChmodCmd(g), newFSInfoCmd(g), newFSSnapshotCmd(g))
}

// remote is a path in a volume.
type remote struct {
	volume string
	name   string // as package client wants it
	text   string // as the user wrote it
}

// parseRemote reads VOLUME:/path; ok is false for a local path.
func parseRemote(s string) (r remote, ok bool) {
	vol, p, ok := strings.Cut(s, ":")
	if !ok || strings.Contains(vol, "/") || filepath.VolumeName(s) != "" { // C: is a drive on Windows
		return remote{}, false
	}
	return remote{volume: vol, name: client.Clean(p), text: s}, true
}

// needRemote is parseRemote for arguments that must be in a volume.
func needRemote(s string) (remote, error) {
	r, ok := parseRemote(s)
	if !ok {
		return r, usagef("%q is not a path in a volume; write it as VOLUME:/path", s)
	}
	return r, nil
}

// files opens volumes for one command.
type files struct {
	c       *client.Client
	usual   string // the volume of paths that name none
	volumes map[string]*client.Volume
}

// fileTimeout is how long the cluster may take to be found.
const fileTimeout = 15 * time.Second

// files runs fn with a session. When fn is done, the data that it wrote is synced and the
// session ends.
func (g *global) files(ctx context.Context, fn func(*files) error) (err error) {
	conf, usual, err := g.clientConfig()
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
	f := &files{c: c, usual: usual, volumes: map[string]*client.Volume{}}
	err = fn(f)
	for _, v := range f.volumes {
		if err == nil { // this may take longer than Close waits
			err = v.WithContext(ctx).Sync()
		}
	}
	return err
}

// volume opens the volume of a path.
func (f *files) volume(ctx context.Context, r remote) (*client.Volume, error) {
	name := r.volume
	if name == "" {
		name = f.usual
	}
	if name == "" {
		return nil, usagef("%q has no volume name, and the client file sets no default volume; write it as VOLUME:/path", r.text)
	}
	if v := f.volumes[name]; v != nil {
		return v, nil
	}
	v, err := f.c.Volume(ctx, name)
	if err != nil {
		return nil, hintf(err, "run `ashlar volume list` to see the volumes")
	}
	f.volumes[name] = v.WithContext(ctx)
	return f.volumes[name], nil
}

// at runs fn on one path in a volume.
func (g *global) at(ctx context.Context, arg string, fn func(*client.Volume, remote) error) error {
	r, err := needRemote(arg)
	if err != nil {
		return err
	}
	return g.files(ctx, func(f *files) error {
		v, err := f.volume(ctx, r)
		if err != nil {
			return err
		}
		return fn(v, r)
	})
}

// fileEntry is what ls and stat print of a file with --json.
type fileEntry struct {
	Name   ashlar.Name  `json:"name"`
	Mode   string       `json:"mode"`
	Size   uint64       `json:"size"`
	UID    uint32       `json:"uid"`
	GID    uint32       `json:"gid"`
	Mtime  time.Time    `json:"mtime"`
	Inode  ashlar.Inode `json:"inode"`
	Nlink  uint32       `json:"nlink"`
	Target ashlar.Name  `json:"target,omitempty"`

	modeText string // as in ls(1), whereas Mode has the released form of fs.FileMode
}

func newEntry(v *client.Volume, name string, fi fs.FileInfo) fileEntry {
	e := fileEntry{Name: ashlar.Name(path.Base(name)), Mode: fi.Mode().String(), modeText: modeText(fi.Mode()), Size: uint64(fi.Size()), Mtime: fi.ModTime()}
	if a, ok := fi.Sys().(*ashlar.Attr); ok {
		e.UID, e.GID, e.Inode, e.Nlink = a.UID, a.GID, a.Inode, a.Nlink
	}
	if fi.Mode()&fs.ModeSymlink != 0 {
		if t, err := v.ReadLink(name); err == nil { // gone meanwhile: shown without
			e.Target = ashlar.Name(t)
		}
	}
	return e
}

// modeText formats a mode as ls(1) does.
func modeText(m fs.FileMode) string {
	text := []byte(m.Perm().String())
	types := map[fs.FileMode]byte{
		fs.ModeDir: 'd', fs.ModeSymlink: 'l', fs.ModeNamedPipe: 'p', fs.ModeSocket: 's', fs.ModeDevice: 'b', fs.ModeDevice | fs.ModeCharDevice: 'c',
	}
	if letter, ok := types[m.Type()]; ok {
		text[0] = letter
	}
	for i, bit := range []fs.FileMode{fs.ModeSetuid, fs.ModeSetgid, fs.ModeSticky} {
		switch execute := &text[3*(i+1)]; {
		case m&bit == 0:
		case *execute == 'x':
			*execute = "sst"[i]
		default:
			*execute = "SST"[i]
		}
	}
	return string(text)
}

// label is the name of the entry as ls prints it.
func (e fileEntry) label() string {
	name := ashlar.Printable(string(e.Name))
	if e.Target != "" {
		name += " -> " + ashlar.Printable(string(e.Target))
	}
	return name
}

func newFSLsCmd(g *global) *cobra.Command {
	var snapshot string
	c := &cobra.Command{
		Use: "ls VOLUME:/PATH", Short: "list a directory",
		Long: `Lists the entries of a directory in a volume, with their mode, owner, size and
modification time. If PATH is a file, only that file is listed.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs ls main:/
  ashlar fs ls main:/src -json`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.at(c.Context(), a[0], func(v *client.Volume, r remote) error {
				if snapshot == "" {
					return runLs(g, v, r.name)
				}
				s, err := findSnapshot(v, snapshot)
				if err != nil {
					return err
				}
				return runLs(g, v.InSnapshot(s), r.name)
			})
		},
	}
	c.Flags().StringVar(&snapshot, "snapshot", "", "list PATH in this snapshot")
	return c
}

func runLs(g *global, v *client.Volume, name string) error {
	fi, err := v.Stat(name)
	if err != nil {
		return err
	}
	list := []fileEntry{}
	if fi.IsDir() {
		err := eachEntry(v, name, func(fi fs.FileInfo) error {
			child, a := path.Join(name, fi.Name()), attrOf(fi)
			f := browsedFile("/"+child, fi.Mode(), a.Size, a.UID, a.GID, fi.ModTime())
			if f.Dir {
				f.Measure = func(ctx context.Context) (uint64, error) { return treeSize(ctx, v, child) }
			}
			if !g.browses(f) {
				list = append(list, newEntry(v, child, fi))
			}
			return nil
		})
		if err != nil {
			return err
		}
		slices.SortFunc(list, func(a, b fileEntry) int { return strings.Compare(string(a.Name), string(b.Name)) })
	} else {
		list = append(list, newEntry(v, name, fi))
	}
	if g.json {
		return printJSON(g.Out, list)
	}
	t := table.New("mode", "uid", "gid", "size", "modified", "name")
	for _, e := range list {
		t.Add(e.modeText, e.UID, e.GID, e.Size, e.Mtime.Format(time.DateTime), e.label())
	}
	g.printTable(t)
	return nil
}

// eachEntry calls fn for the entries of a directory, without holding all of them in memory.
func eachEntry(v *client.Volume, name string, fn func(fs.FileInfo) error) error {
	dir, err := v.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	for {
		next, err := dir.ReadDir(1)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		fi, err := next[0].Info()
		if err == nil {
			err = fn(fi)
		}
		if err != nil {
			return err
		}
	}
}

// treeSize adds up the sizes of the files below a directory. With an error, it returns the sum so far.
func treeSize(ctx context.Context, v *client.Volume, name string) (sum uint64, _ error) {
	dir, err := v.WithContext(ctx).SubVolume(name)
	if err != nil {
		return 0, err
	}
	err = eachEntry(dir, ".", func(fi fs.FileInfo) (err error) {
		n := attrOf(fi).Size
		if fi.IsDir() {
			n, err = treeSize(ctx, dir, fi.Name())
		}
		sum += n
		return err
	})
	return sum, err
}

// browsedFile describes a file for the console's file browser.
func browsedFile(name string, mode fs.FileMode, bytes uint64, uid, gid uint32, modified time.Time) console.File {
	f := console.File{Path: name, Dir: mode.IsDir(), Link: mode.Type() == fs.ModeSymlink, Mode: modeText(mode), Owner: fmt.Sprintf("%d:%d", uid, gid), Time: modified}
	if !f.Dir {
		f.Size = bytes
	}
	return f
}

func newFSStatCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "stat VOLUME:/PATH", Short: "show the attributes of a file",
		Long: `Shows the inode number, link count, mode, owner, size and modification time of a
file or directory in a volume. A final symbolic link is not followed.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs stat main:/src/main.go
  ashlar fs stat main:/src -json`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.at(c.Context(), a[0], func(v *client.Volume, r remote) error { return runStat(g, v, r) })
		},
	}
}

func runStat(g *global, v *client.Volume, r remote) error {
	fi, err := v.Lstat(r.name)
	if err != nil {
		return err
	}
	e := newEntry(v, r.name, fi)
	if g.json {
		return printJSON(g.Out, e)
	}
	g.sayf("%s\n  inode %d, %d links\n  mode %s, owner %d:%d\n  size %d\n  modified %s",
		r.text, e.Inode, e.Nlink, e.modeText, e.UID, e.GID, e.Size, e.Mtime.Format(time.RFC3339Nano))
	if e.Target != "" {
		g.sayf("  link to %s", e.Target)
	}
	return nil
}

func newFSCatCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "cat VOLUME:/PATH...", Short: "print the contents of files",
		Long: "Writes the contents of one or more files in a volume to standard output.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs cat main:/etc/motd
  ashlar fs cat main:/a main:/b > both`,
		Args: args(1, -1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.files(c.Context(), func(f *files) error {
				for _, arg := range a {
					if err := runCat(c.Context(), g, f, arg); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}

func runCat(ctx context.Context, g *global, f *files, arg string) error {
	r, err := needRemote(arg)
	if err != nil {
		return err
	}
	v, err := f.volume(ctx, r)
	if err != nil {
		return err
	}
	in, err := v.Open(r.name)
	if err != nil {
		return err
	}
	defer in.Close()
	return copytree.Stream(g.Out, in)
}

type rmOptions struct {
	recursive bool
	force     bool
	onlyDir   bool
}

func newFSRmCmd(g *global) *cobra.Command {
	var o rmOptions
	c := &cobra.Command{
		Use: "rm VOLUME:/PATH...", Short: "remove files and directories",
		Long: `Removes files and empty directories from a volume. They go to the trash, unless
it is off. Scheduled clones are deleted permanently.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs rm main:/old.txt
  ashlar fs rm -r main:/build main:/tmp`,
		Args: args(1, -1),
		RunE: func(c *cobra.Command, a []string) error {
			if err := o.confirm(c.Context(), g, a); err != nil {
				return err
			}
			for _, arg := range a {
				err := g.at(c.Context(), arg, func(v *client.Volume, r remote) error { return o.remove(v, r) })
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	c.Flags().BoolVarP(&o.recursive, "recursive", "r", false, "remove directories and their contents")
	c.Flags().BoolVarP(&o.force, "force", "f", false, "ignore paths that do not exist, and remove files that iSCSI hosts use")
	c.Flags().BoolVar(&o.onlyDir, "only-dir", false, "refuse a path that is not a directory, as rmdir does")
	return c
}

// confirm refuses to remove the file of a LUN that a host uses, unless the command has --force.
func (o rmOptions) confirm(ctx context.Context, g *global, paths []string) error {
	if o.force || o.onlyDir && !o.recursive {
		return nil
	}
	_, usual, err := g.clientConfig()
	if err != nil {
		return err
	}
	var effects weakening.Effects
	var removed []lunSelector
	for _, arg := range paths {
		r, err := needRemote(arg)
		if err != nil {
			return err
		}
		r.volume = cmp.Or(r.volume, usual)
		removed = append(removed, lunsBelow(r))
		if !g.asks() {
			continue
		}
		kept, err := g.hasTrash(ctx, r.volume)
		if err != nil {
			return err
		}
		effects.Noticef("%s %s", r.text, map[bool]string{true: "goes to the trash", false: "is deleted permanently, because the trash is off"}[kept])
	}
	hosts, err := g.lunEffects(ctx, anyOf(removed), lunFails)
	if err != nil {
		return err
	}
	return g.confirm(append(effects, hosts...))
}

func (o rmOptions) remove(v *client.Volume, r remote) error {
	fi, err := v.Lstat(r.name)
	switch {
	case err != nil && o.force && ashlar.KindOf(err) == ashlar.NotExist:
		return nil
	case err != nil:
		return err
	case o.onlyDir && !fi.IsDir():
		return failf(ashlar.NotDir, "cannot remove %s: it is not a directory", r.text)
	case o.recursive:
		return v.RemoveAll(r.name)
	}
	err = v.Remove(r.name)
	if ashlar.KindOf(err) == ashlar.NotEmpty {
		err = hintf(err, "run `ashlar fs rm -r %s` to remove the directory and its contents", r.text)
	}
	return err
}

func newFSInfoCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME:/PATH", Short: "show which disks store a file's data",
		Long: `Shows a file's pool and chunks, or a directory's pool for new files. For each
chunk, it shows the placement group and the disks that hold a replica. The first
disk that is in sync is the primary.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs info main:/video.mp4
  ashlar fs info main:/video.mp4 -json`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.at(c.Context(), a[0], func(v *client.Volume, r remote) error { return runFSInfo(g, v, r) })
		},
	}
}

// chunkInfo is a chunk with its copies.
type chunkInfo struct {
	Index  uint32       `json:"index"`
	Bytes  uint32       `json:"bytes"`
	Group  ashlar.PGID  `json:"group"`
	Epoch  ashlar.Epoch `json:"epoch"`
	Copies []copyInfo   `json:"copies"`
}

type copyInfo struct {
	Disk    ashlar.DiskID `json:"disk"`
	Addr    string        `json:"addr"`
	State   string        `json:"state"`
	Primary bool          `json:"primary,omitempty"`
}

func runFSInfo(g *global, v *client.Volume, r remote) error {
	info, err := v.Info(r.name)
	if err != nil {
		return err
	}
	pool, err := v.PoolOf(r.name)
	if err != nil {
		return err
	}
	groups := map[ashlar.PGID]*ashlar.Group{}
	for i := range info.Groups {
		groups[info.Groups[i].ID] = &info.Groups[i]
	}
	chunks := []chunkInfo{}
	for _, c := range info.Chunks {
		ci := chunkInfo{Index: c.Index, Bytes: c.Len, Group: c.Group}
		if gr := groups[c.Group]; gr != nil {
			ci.Epoch = gr.Epoch
			for i, m := range gr.Members {
				ci.Copies = append(ci.Copies, copyInfo{m.Disk, m.Addr, m.State.String(), i == gr.Primary()})
			}
		}
		chunks = append(chunks, ci)
	}
	if g.json {
		return printJSON(g.Out, map[string]any{
			"path": ashlar.Name(r.text), "inode": info.Attr.Inode, "size": info.Attr.Size, "layer": info.Layer, "generation": info.Gen,
			"chunk_size": info.Layout.ChunkSize, "segments": info.Layout.Segments, "chunks": chunks,
			"pool": pool.Pool, "pool_assigned_to": ashlar.Name(pool.Path),
		})
	}
	if info.Attr.Type == ashlar.TypeDir {
		g.sayf("%s: inode %d, a directory\n  pool for new files: %s (assigned to %s:%s)", r.text, info.Attr.Inode, pool.Pool, v.Name(), pool.Path)
		return nil
	}
	g.sayf("%s: inode %d, %s, layer %d generation %d, chunks of %s", r.text, info.Attr.Inode, size(info.Attr.Size), info.Layer, info.Gen, size(uint64(info.Layout.ChunkSize)))
	g.sayf("  pool: %s", pool.Pool)
	for i, s := range info.Layout.Segments {
		g.sayf("  segment %d: from chunk %d, stripe unit %s, groups %v", i, s.First, size(uint64(s.StripeUnit)), s.Groups)
	}
	t := table.New("chunk", "bytes", "group", "epoch", "copies")
	for _, c := range chunks {
		var copies []string
		for _, m := range c.Copies {
			s := fmt.Sprintf("disk %d at %s", m.Disk, orNone(m.Addr))
			if m.State != ashlar.InSync.String() {
				s += " (" + m.State + ")"
			}
			copies = append(copies, s)
		}
		t.Add(c.Index, table.Size(uint64(c.Bytes)), c.Group, c.Epoch, strings.Join(copies, ", "))
	}
	g.printTable(t)
	return nil
}
