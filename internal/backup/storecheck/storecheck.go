// Package storecheck refuses a backup directory that would be lost with the cluster.
package storecheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Node checks the directories of one node's machine.
type Node struct {
	Conn *admin.Conn
	Data string // the node's data directory
}

// Check fails with [store.ErrInsideCluster] if a directory is on a disk, in a node's data directory, or on
// a volume of the cluster. For a missing directory it checks the nearest existing parent. It leaves the
// errors of the directory's file system to the backup, and writes nothing.
func (n Node) Check(ctx context.Context, dir string) error {
	st, err := n.Conn.Status(ctx)
	if err != nil {
		return fmt.Errorf("cannot check that %s is outside the cluster: %w", dir, err)
	}
	done := make(chan location, 1)
	go func() { done <- locate(dir, n.Data, st.Disks) }() // a call to a failed NFS server can block forever
	var at location
	select {
	case at = <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if at.within == "" && at.inode != 0 {
		if at.within, err = n.findVolume(ctx, at, st.Volumes); err != nil {
			return fmt.Errorf("cannot check that %s is outside the cluster: %w", dir, err)
		}
	}
	if at.within != "" {
		return fmt.Errorf("%s is %s, %w", dir, at.within, store.ErrInsideCluster)
	}
	return nil
}

// location is what a machine knows about a directory.
type location struct {
	within   string // describes the part of the cluster that has the directory, or is empty
	inode    uint64
	modified time.Time
}

func locate(dir, data string, disks []report.DiskStatus) location {
	resolved, err := filepath.EvalSymlinks(dir)
	if errors.Is(err, os.ErrNotExist) && filepath.Dir(dir) != dir {
		return locate(filepath.Dir(dir), data, disks)
	}
	info, missing := os.Stat(dir)
	if err != nil || missing != nil {
		return location{}
	}
	at := location{within: nodeDirectory(resolved, data), inode: inodeOf(info), modified: info.ModTime()}
	if at.within == "" {
		at.within = dataDrive(resolved, data, disks)
	}
	return at
}

// nodeDirectory describes the disk or data directory around dir, or returns "". It recognizes other nodes'
// directories by their identity files: see docs/internals/format/disk.md and identity.md.
func nodeDirectory(dir, data string) string {
	own, _ := os.Stat(data)
	enclosing, _ := drive.Enclosing(dir) // empty without a mount table
	for _, name := range enclosing {
		switch info, err := os.Stat(name); {
		case err != nil:
		case isDisk(name):
			return "on the data disk " + name
		case os.SameFile(info, own), hasMagic(name+"/chunkserver/chunkserver", "ASHLCSRV"):
			return "in the data directory " + name
		}
	}
	return ""
}

// dataDrive describes the disk whose file system has dir, or returns "". A file system that also has the node's
// data directory is not dedicated to a disk, and so does not count.
func dataDrive(dir, data string, disks []report.DiskStatus) string {
	space := func(name string) string {
		m, _ := drive.MountOf(name)
		return m.Space()
	}
	if own := space(dir); own != "" && own != space(data) {
		for _, path := range diskPaths(disks) {
			if space(path) == own && isDisk(path) {
				return "on the same file system as the data disk " + path
			}
		}
	}
	return ""
}

// diskPaths includes the disks of all nodes, because a machine can run several.
func diskPaths(disks []report.DiskStatus) (paths []string) {
	for _, d := range disks {
		paths = append(paths, d.Path)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func isDisk(dir string) bool { return hasMagic(dir+"/disk", "ASHLDISK") }

func hasMagic(name, magic string) bool {
	if info, err := os.Lstat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	b := make([]byte, len(magic))
	_, err = io.ReadFull(f, b)
	return err == nil && string(b) == magic
}

// findVolume describes the volume that has a directory, or returns "". No name of a mount or server identifies
// a cluster. But FUSE, NFS and SMB all show a directory's inode number, and its time tells it from one of another file system.
func (n Node) findVolume(ctx context.Context, at location, volumes []report.VolumeStatus) (within string, err error) {
	err = plumbing.Wire(n.Conn).WithSession(ctx, func(s *masterconn.Conn) error {
		for _, v := range volumes {
			ino := ashlar.Inode(at.inode)
			if ashlar.PartitionOf(ino) == 0 { // counted from the volume's root, as in file.Numbering
				ino += ashlar.Inode(v.Root) - 1
			}
			if ashlar.PartitionOf(ino) != ashlar.PartitionOf(v.Root) {
				continue
			}
			if found, err := isDirectoryOf(ctx, s, ashlar.Inode(v.Root), ino, at.modified); err != nil {
				return err
			} else if found {
				within = "on volume " + v.Name
				break
			}
		}
		return nil
	})
	return within, err
}

// isDirectoryOf reports whether an inode is a directory with a modification time, at or below a root.
func isDirectoryOf(ctx context.Context, s *masterconn.Conn, root, ino ashlar.Inode, modified time.Time) (bool, error) {
	superuser := ashlar.Cred{Checked: true}
	var e wire.Entry
	err := s.Do(ctx, superuser, &wire.GetAttr{Inode: ino}, &e)
	switch {
	case errors.Is(err, ashlar.NotExist), errors.Is(err, ashlar.Stale), errors.Is(err, ashlar.Invalid):
		return false, nil
	case err != nil || e.Attr.Type != ashlar.TypeDir || modified.Sub(time.Unix(0, e.Attr.Mtime)).Abs() >= time.Microsecond: // SMB rounds times
		return false, err
	}
	for ino != root && ino != 0 {
		var at wire.InodeLocations
		if err := s.Do(ctx, superuser, &wire.LocateInodes{Inodes: []ashlar.Inode{ino}}, &at); err != nil || len(at.List) == 0 || at.List[0].Parent == ino {
			return false, err
		}
		ino = at.List[0].Parent
	}
	return ino == root, nil
}
