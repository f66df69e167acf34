package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A disk that is added at run time is opened like any other, and joins with the next registration. The
// node's list of disks (disklist.go) records it, because the node may be unable to write its configuration.

func refuseDisk(dir string, kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("add disk", kind, dir, fmt.Errorf(format, args...))
}

// handleOpenDisk serves wire.OpenDisk.
func (s *Server) handleOpenDisk(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.OpenDisk)
	var found wire.FoundDisk
	done := make(chan error, 1)
	go func() { // A dying drive can block it, so nothing waits for it unconditionally.
		var err error
		if found, err = s.examine(m); err != nil {
			done <- err
			return
		}
		select {
		case s.changes <- func() { done <- s.addDisk(m, &found) }:
		case <-ctx.Done():
		case <-s.ctx.Done():
		}
	}()
	select {
	case err := <-done:
		return &found, err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.ctx.Done():
		return nil, errStopped
	}
}

// examine describes the disk in a directory, and changes nothing. The UUID is zero if the directory is empty.
func (s *Server) examine(m *wire.OpenDisk) (found wire.FoundDisk, err error) {
	fsys, dir := s.cfg.FS, m.Path
	switch info, err := fsys.Stat(dir); {
	case dir != path.Clean(dir):
		return found, refuseDisk(dir, ashlar.Invalid, "the path is not in its shortest form; use %s", path.Clean(dir))
	case errors.Is(err, fs.ErrNotExist):
		return found, refuseDisk(dir, ashlar.NotExist, "node %s has no such directory; create it, and mount the disk there", s.cfg.Name)
	case err != nil:
		return found, s.explainOpenError(dir, err)
	case !info.IsDir():
		return found, refuseDisk(dir, ashlar.NotDir, "create a file system on the drive, mount it, and give the mount point")
	}
	formatted, err := chunkstore.Formatted(fsys, dir)
	if err != nil {
		return found, s.explainOpenError(dir, err)
	}
	if !formatted {
		err = s.checkEmpty(dir)
	}
	if err == nil && s.cfg.CheckNewDisk != nil {
		err = s.cfg.CheckNewDisk(dir, formatted || m.SystemDisk)
	}
	if err != nil || !formatted {
		return found, err
	}
	id, err := chunkstore.ReadDiskIdentity(fsys, dir)
	if err != nil {
		return found, refuseDisk(dir, ashlar.NotEmpty, "the directory has an unreadable identity file, and was not changed; use an empty directory (%s)", err.Error())
	}
	if id.Cluster != s.cfg.Cluster {
		return found, refuseDisk(dir, ashlar.NotEmpty, "the directory contains a disk of another cluster (%s), and was not changed; use an empty directory", id.Cluster)
	}
	return wire.FoundDisk{UUID: id.UUID, HasChunks: mayHaveFiles(fsys, path.Join(dir, chunkstore.ChunksName))}, nil
}

// checkEmpty fails if a directory has any files but those of a new file system, and the node's own leftovers.
func (s *Server) checkEmpty(dir string) error {
	names, err := s.cfg.FS.List(dir)
	if err != nil {
		return s.explainOpenError(dir, err)
	}
	for _, name := range names {
		if name != "lost+found" && !chunkstore.IsFormatLeftover(s.cfg.FS, dir, name) && !s.isOwnPosition(path.Join(dir, name)) {
			return refuseDisk(dir, ashlar.NotEmpty, "the directory contains other files, such as %q, and was not changed; use an empty directory", name)
		}
	}
	return nil
}

// isOwnPosition recognizes the file that a node may write before it notices that the previous disk is unmounted.
func (s *Server) isOwnPosition(name string) bool {
	if info, err := s.cfg.FS.Stat(name); err != nil || info.Name() != PositionName || info.Size() != positionsSize {
		return false
	}
	f, err := s.cfg.FS.Open(name)
	if err != nil {
		return false
	}
	b := make([]byte, positionsSize)
	_, readErr := f.ReadAt(b, 0)
	cluster, _, err := ReadPositionFile(b, name)
	return errors.Join(eofIsNil(readErr), err, f.Close()) == nil && cluster == s.cfg.Cluster
}

// mayHaveFiles reports false only if a tree certainly consists of directories.
func mayHaveFiles(fsys vfs.FS, name string) bool {
	info, err := fsys.Stat(name)
	if err != nil || !info.IsDir() {
		return !errors.Is(err, fs.ErrNotExist)
	}
	names, err := fsys.List(name)
	return err != nil || slices.ContainsFunc(names, func(n string) bool { return mayHaveFiles(fsys, path.Join(name, n)) })
}

func (s *Server) explainOpenError(dir string, err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return refuseDisk(dir, ashlar.Permission, "use chown to give the directory to the user that runs node %s (%s)", s.cfg.Name, err.Error())
	}
	return refuseDisk(dir, ashlar.IO, "%s; check the mount on node %s, and its kernel log", err.Error(), s.cfg.Name)
}

// addDisk opens the disk that examine has found, unless it needs the leader's consent. It runs in changeLoop.
func (s *Server) addDisk(m *wire.OpenDisk, found *wire.FoundDisk) error {
	s.closeUnused()
	previous, err := s.claim(m.Path, found)
	defer s.unclaim()
	empty := found.UUID == wire.UUID{}
	if err != nil || found.Open || !empty && found.UUID != m.Adopt {
		return err
	}
	conf := DiskConfig{Path: m.Path}
	if i := slices.IndexFunc(s.cfg.Disks, func(c DiskConfig) bool { return c.Path == m.Path }); i >= 0 {
		conf = s.cfg.Disks[i]
	}
	d := &disk{s: s, conf: conf, path: conf.Path, labels: conf.Labels, added: true}
	w := d.watched()
	done := make(chan error, 1)
	s.keepers.Go(func() { done <- d.open(w, empty) })
	select {
	case err = <-done:
	case <-w.stalled:
		err = w.cause
	}
	if err != nil {
		return s.explainOpenError(m.Path, err)
	}
	s.log.Info("a disk was added", "disk", d.path, "formatted", empty)
	*found = wire.FoundDisk{UUID: w.store.UUID(), Open: true}
	for _, old := range previous {
		if old.path == d.path {
			s.detach(old, nil)
		} else { // the disk was mounted there before
			s.retire(old)
		}
	}
	s.openMu.Lock()
	s.disks = append(s.disks, d)
	s.openMu.Unlock()
	d.rejoin(w)
	return nil
}

// claim checks a new disk against the node's other disks, and returns those that it supersedes. It
// sets found.Open if the disk is in use at that path. Until unclaim, no other attempt opens the directory.
func (s *Server) claim(dir string, found *wire.FoundDisk) (previous []*disk, err error) {
	if err := s.diskList.writable(dir); err != nil {
		return nil, refuseDisk(dir, ashlar.IO, "correct or remove the damaged list of disks, and restart the node (%s)", err.Error())
	}
	s.openMu.Lock()
	defer s.openMu.Unlock()
	failed := s.failedDisks[found.UUID]
	for _, d := range s.disks {
		w := cmp.Or(d.watch, d.opened)
		uuid, known := d.uuid()
		same := known && uuid == found.UUID
		switch {
		case strings.HasPrefix(dir, d.path+"/"):
			return nil, refuseDisk(dir, ashlar.Invalid, "the directory is inside the disk %s; mount the new disk elsewhere", d.path)
		case !same && d.path != dir:
		case w == nil || !w.works():
			previous, failed = append(previous, d), failed || same && w != nil
		case d.path != dir:
			return nil, refuseDisk(dir, ashlar.Busy, "the directory contains the disk %s, or a copy of it; use an empty directory", d.path)
		case !same:
			return nil, refuseDisk(dir, ashlar.Busy, "the node has not noticed yet that the previous disk is gone; run the command again in a few seconds")
		default:
			found.Open, found.HasChunks = true, false
			return nil, nil
		}
	}
	if failed { // only a new process finds the writes that the kernel has discarded (I-8)
		return nil, refuseDisk(dir, ashlar.Busy, "the directory contains a disk that has failed or stalled; to use that disk again with its data, restart the node, "+
			"and if the disk is still out of service, run `ashlar disk add %s %s`; to replace it, mount the new disk", s.cfg.Name, dir)
	}
	if len(s.disks)-len(previous) >= wire.DisksMax {
		return nil, refuseDisk(dir, ashlar.TooBig, "a node can have at most %d disks", wire.DisksMax)
	}
	s.claimed = dir
	return previous, nil
}

func (s *Server) unclaim() {
	s.openMu.Lock()
	defer s.openMu.Unlock()
	s.claimed = ""
}
