package chunkserver

import (
	"context"
	"errors"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

// A disk holds backups of the masters' metadata next to its chunks. The handlers in this file need no
// registration, because a restore reads the backups while there is no leader.

// works reports whether an open disk can be used.
func (w *watch) works() bool { return !w.gaveUp() && w.store.Failed() == nil }

// workingDisk returns the open disk that has a UUID.
func (s *Server) workingDisk(uuid wire.UUID) (*watch, error) {
	_, open := s.positions()
	for _, w := range open {
		if w.store.UUID() == uuid && w.works() {
			return w, nil
		}
	}
	return nil, ashlar.E("use disk", ashlar.NotExist, chunkstore.FormatUUID(uuid), errors.New("the disk has failed or is not open on this node"))
}

func (w *watch) backups() backupfile.Dir {
	return backupfile.Dir{FS: w.fs, Path: path.Join(w.store.Dir(), backupfile.DirName), Fits: w.store.Fits}
}

func (s *Server) handleListBackupFiles(context.Context, *rpc.Request) (wire.Message, error) {
	out := &wire.BackupFiles{Node: s.cfg.Name}
	_, open := s.positions()
	for _, w := range open {
		if !w.works() {
			continue
		}
		dir := w.backups()
		files, err := dir.List()
		if err != nil {
			s.log.Warn("cannot list the metadata backups on a disk", "dir", dir.Path, "err", err)
			continue
		}
		free := w.store.Usage().Free
		out.Disks = append(out.Disks, wire.BackupDisk{
			UUID: w.store.UUID(), Dir: dir.Path, Free: free, Files: files,
			WithDataDir: backupfile.SameFileSystem(s.cfg.FS, w.store.Dir(), s.cfg.DataDir),
		})
	}
	return out, nil
}

func (s *Server) handleWriteBackupFile(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.WriteBackupFile)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	dir := w.backups()
	if m.Off == 0 {
		if err := vfs.MakeDir(dir.FS, dir.Path); err != nil {
			return nil, err
		}
	}
	return nil, dir.Write(ctx, m.ID, m.Off, m.Data, m.Last)
}

func (s *Server) handleReadBackupFile(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadBackupFile)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	data, err := w.backups().Read(ctx, m.ID, m.Off)
	return &wire.BackupData{Data: data}, err
}

func (s *Server) handleRemoveBackupFile(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.RemoveBackupFile)
	w, err := s.workingDisk(m.Disk)
	if err != nil || s.isRefused(m.Disk) { // its backups may be the only ones of other metadata
		return nil, err
	}
	return nil, w.backups().Remove(ctx, m.ID)
}
