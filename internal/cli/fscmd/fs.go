package fscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

// NewFS returns `ashlar fs`.
func NewFS(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("fs", "work with files without a mount",
		`Works with files in a volume without mounting it. Write a path in a volume as
VOLUME:/path. If the client file sets a default volume, you can also write
:/path.`,
		`  ashlar fs ls main:/
  ashlar fs cp ./report.pdf main:/docs/`,
		newFSLsCmd(inv), newFSCpCmd(inv), newFSCatCmd(inv), newFSStatCmd(inv), newFSRmCmd(inv), newFSMkdirCmd(inv), newFSChownCmd(inv), newFSChmodCmd(inv), newFSInfoCmd(inv), newFSSnapshotCmd(inv))
}

// FileEntry is one file in the JSON output of `fs ls` and `fs stat`.
type FileEntry struct {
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

func newEntry(v *client.Volume, name string, fi fs.FileInfo) FileEntry {
	e := FileEntry{Name: ashlar.Name(path.Base(name)), Mode: fi.Mode().String(), modeText: ModeText(fi.Mode()), Size: uint64(fi.Size()), Mtime: fi.ModTime()}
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

// ModeText formats a mode as ls(1) does.
func ModeText(m fs.FileMode) string {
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

// Label is the name of the entry as ls prints it.
func (e FileEntry) Label() string {
	name := ashlar.Printable(string(e.Name))
	if e.Target != "" {
		name += " -> " + ashlar.Printable(string(e.Target))
	}
	return name
}

func newFSLsCmd(inv *command.Invocation) *cobra.Command {
	var snapshot string
	c := &cobra.Command{
		Use: "ls VOLUME:/PATH", Short: "list a directory",
		Long: `Lists the entries of a directory in a volume, with their mode, owner, size and
modification time. If PATH is a file, only that file is listed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs ls main:/
  ashlar fs ls main:/src -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.AtPath(c.Context(), a[0], func(v *client.Volume, r command.VolumePath) error {
				if snapshot == "" {
					return runLs(inv, v, r.Name)
				}
				s, err := snapshotcmd.FindSnapshot(v, snapshot)
				if err != nil {
					return err
				}
				return runLs(inv, v.InSnapshot(s), r.Name)
			})
		},
	}
	c.Flags().StringVar(&snapshot, "snapshot", "", "list PATH in this snapshot")
	return c
}

func runLs(inv *command.Invocation, v *client.Volume, name string) error {
	fi, err := v.Stat(name)
	if err != nil {
		return err
	}
	list := []FileEntry{}
	if fi.IsDir() {
		err := eachEntry(v, name, func(fi fs.FileInfo) error {
			child, a := path.Join(name, fi.Name()), command.AttrOf(fi)
			f := BrowsedFile("/"+child, fi.Mode(), a.Size, a.UID, a.GID, fi.ModTime())
			if f.Dir {
				f.Measure = func(ctx context.Context) (uint64, error) { return treeSize(ctx, v, child) }
			}
			if !inv.Browses(f) {
				list = append(list, newEntry(v, child, fi))
			}
			return nil
		})
		if err != nil {
			return err
		}
		slices.SortFunc(list, func(a, b FileEntry) int { return strings.Compare(string(a.Name), string(b.Name)) })
	} else {
		list = append(list, newEntry(v, name, fi))
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, list)
	}
	t := table.New("mode", "uid", "gid", "size", "modified", "name")
	for _, e := range list {
		t.Add(e.modeText, e.UID, e.GID, e.Size, e.Mtime.Format(time.DateTime), e.Label())
	}
	inv.PrintTable(t)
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
		n := command.AttrOf(fi).Size
		if fi.IsDir() {
			n, err = treeSize(ctx, dir, fi.Name())
		}
		sum += n
		return err
	})
	return sum, err
}

// BrowsedFile describes a file for the console's file browser.
func BrowsedFile(name string, mode fs.FileMode, bytes uint64, uid, gid uint32, modified time.Time) console.File {
	f := console.File{Path: name, Dir: mode.IsDir(), Link: mode.Type() == fs.ModeSymlink, Mode: ModeText(mode), Owner: fmt.Sprintf("%d:%d", uid, gid), Time: modified}
	if !f.Dir {
		f.Size = bytes
	}
	return f
}

func newFSStatCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "stat VOLUME:/PATH", Short: "show the attributes of a file",
		Long: `Shows the inode number, link count, mode, owner, size and modification time of a
file or directory in a volume. A final symbolic link is not followed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs stat main:/src/main.go
  ashlar fs stat main:/src -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.AtPath(c.Context(), a[0], func(v *client.Volume, r command.VolumePath) error { return runStat(inv, v, r) })
		},
	}
}

func runStat(inv *command.Invocation, v *client.Volume, r command.VolumePath) error {
	fi, err := v.Lstat(r.Name)
	if err != nil {
		return err
	}
	e := newEntry(v, r.Name, fi)
	if inv.JSON {
		return command.PrintJSON(inv.Out, e)
	}
	inv.Sayf("%s\n  inode %d, %d links\n  mode %s, owner %d:%d\n  size %d\n  modified %s",
		r.Text, e.Inode, e.Nlink, e.modeText, e.UID, e.GID, e.Size, e.Mtime.Format(time.RFC3339Nano))
	if e.Target != "" {
		inv.Sayf("  link to %s", e.Target)
	}
	return nil
}

func newFSCatCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "cat VOLUME:/PATH...", Short: "print the contents of files",
		Long: "Writes the contents of one or more files in a volume to standard output.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs cat main:/etc/motd
  ashlar fs cat main:/a main:/b > both`,
		Args: command.Args(1, -1),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.WithFiles(c.Context(), func(f *command.Files) error {
				for _, arg := range a {
					if err := runCat(c.Context(), inv, f, arg); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}

func runCat(ctx context.Context, inv *command.Invocation, f *command.Files, arg string) error {
	r, err := command.NeedVolumePath(arg)
	if err != nil {
		return err
	}
	v, err := f.Volume(ctx, r)
	if err != nil {
		return err
	}
	in, err := v.Open(r.Name)
	if err != nil {
		return err
	}
	defer in.Close()
	return copytree.Stream(inv.Out, in)
}

type rmOptions struct {
	recursive bool
	force     bool
	onlyDir   bool
}

func newFSRmCmd(inv *command.Invocation) *cobra.Command {
	var o rmOptions
	c := &cobra.Command{
		Use: "rm VOLUME:/PATH...", Short: "remove files and directories",
		Long: `Removes files and empty directories from a volume. They go to the trash, unless
it is off. Scheduled clones are deleted permanently.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs rm main:/old.txt
  ashlar fs rm -r main:/build main:/tmp`,
		Args: command.Args(1, -1),
		RunE: func(c *cobra.Command, a []string) error {
			if err := o.confirm(c.Context(), inv, a); err != nil {
				return err
			}
			for _, arg := range a {
				err := inv.AtPath(c.Context(), arg, func(v *client.Volume, r command.VolumePath) error { return o.remove(v, r) })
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
func (o rmOptions) confirm(ctx context.Context, inv *command.Invocation, paths []string) error {
	if o.force || o.onlyDir && !o.recursive {
		return nil
	}
	_, usual, err := inv.ClientConfig()
	if err != nil {
		return err
	}
	var effects weakening.Effects
	var removed []inuse.Selector
	for _, arg := range paths {
		r, err := command.NeedVolumePath(arg)
		if err != nil {
			return err
		}
		r.Volume = cmp.Or(r.Volume, usual)
		removed = append(removed, inuse.Below(r))
		if !inv.Asks() {
			continue
		}
		kept, err := restore.HasTrash(ctx, inv, r.Volume)
		if err != nil {
			return err
		}
		effects.Noticef("%s %s", r.Text, map[bool]string{true: "goes to the trash", false: "is deleted permanently, because the trash is off"}[kept])
	}
	hosts, err := inuse.Effects(ctx, inv, inuse.AnyOf(removed), inuse.LUNFails)
	if err != nil {
		return err
	}
	return inv.Confirm(append(effects, hosts...))
}

func (o rmOptions) remove(v *client.Volume, r command.VolumePath) error {
	fi, err := v.Lstat(r.Name)
	switch {
	case err != nil && o.force && ashlar.KindOf(err) == ashlar.NotExist:
		return nil
	case err != nil:
		return err
	case o.onlyDir && !fi.IsDir():
		return command.Failf(ashlar.NotDir, "cannot remove %s: it is not a directory", r.Text)
	case o.recursive:
		return v.RemoveAll(r.Name)
	}
	err = v.Remove(r.Name)
	if ashlar.KindOf(err) == ashlar.NotEmpty {
		err = cmderr.Hintf(err, "run `ashlar fs rm -r %s` to remove the directory and its contents", r.Text)
	}
	return err
}

func newFSInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME:/PATH", Short: "show which disks store a file's data",
		Long: `Shows a file's pool and chunks, or a directory's pool for new files. For each
chunk, it shows the placement group and the disks that hold a replica. The first
disk that is in sync is the primary.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs info main:/video.mp4
  ashlar fs info main:/video.mp4 -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.AtPath(c.Context(), a[0], func(v *client.Volume, r command.VolumePath) error { return runFSInfo(inv, v, r) })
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

func runFSInfo(inv *command.Invocation, v *client.Volume, r command.VolumePath) error {
	info, err := v.Info(r.Name)
	if err != nil {
		return err
	}
	pool, err := v.PoolOf(r.Name)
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
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]any{
			"path": ashlar.Name(r.Text), "inode": info.Attr.Inode, "size": info.Attr.Size, "layer": info.Layer, "generation": info.Gen,
			"chunk_size": info.Layout.ChunkSize, "segments": info.Layout.Segments, "chunks": chunks,
			"pool": pool.Pool, "pool_assigned_to": ashlar.Name(pool.Path),
		})
	}
	if info.Attr.Type == ashlar.TypeDir {
		inv.Sayf("%s: inode %d, a directory\n  pool for new files: %s (assigned to %s:%s)", r.Text, info.Attr.Inode, pool.Pool, v.Name(), pool.Path)
		return nil
	}
	inv.Sayf("%s: inode %d, %s, layer %d generation %d, chunks of %s", r.Text, info.Attr.Inode, config.FormatSize(info.Attr.Size), info.Layer, info.Gen, config.FormatSize(uint64(info.Layout.ChunkSize)))
	inv.Sayf("  pool: %s", pool.Pool)
	for i, s := range info.Layout.Segments {
		inv.Sayf("  segment %d: from chunk %d, stripe unit %s, groups %v", i, s.First, config.FormatSize(uint64(s.StripeUnit)), s.Groups)
	}
	t := table.New("chunk", "bytes", "group", "epoch", "copies")
	for _, c := range chunks {
		var copies []string
		for _, m := range c.Copies {
			s := fmt.Sprintf("disk %d at %s", m.Disk, command.OrNone(m.Addr))
			if m.State != ashlar.InSync.String() {
				s += " (" + m.State + ")"
			}
			copies = append(copies, s)
		}
		t.Add(c.Index, table.Size(uint64(c.Bytes)), c.Group, c.Epoch, strings.Join(copies, ", "))
	}
	inv.PrintTable(t)
	return nil
}
