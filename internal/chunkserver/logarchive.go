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

// The log archive takes at most a hundredth of a disk, within these bounds in bytes.
const (
	archiveBytesMin = 64 << 20
	archiveBytesMax = 8 << 30
)

// newLogArchive returns the archive of a disk. It may use half of the disk's reserve, because the
// deletions that free a full disk wait for it.
func newLogArchive(fsys vfs.FS, store *chunkstore.Disk, cluster ashlar.ClusterID) *backupfile.Log {
	capacity := store.Usage()
	return &backupfile.Log{
		FS: fsys, Path: path.Join(store.Dir(), backupfile.LogDirName), Cluster: cluster,
		Limit: min(max(capacity.Total/100, archiveBytesMin), archiveBytesMax),
		Fits: func(n uint64) bool {
			u, err := fsys.Usage(store.Dir())
			return err == nil && u.Free >= capacity.Reserve/2+n
		},
	}
}

// handleAppendLog accepts entries only from the leader that has last checked the disk's position. It
// advances that position, so that masters without these entries notice that they are behind.
func (s *Server) handleAppendLog(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.AppendLog)
	w, err := s.workingDisk(q.Disk)
	if err != nil {
		return nil, err
	}
	checked := func() bool {
		at := w.position.get()
		return at.Term == q.Leader.Term && at.Nonce == q.Leader.Nonce
	}
	if !checked() && (s.confirmMasters(ctx) != nil || !checked()) {
		return nil, ashlar.E("archive the log in", ashlar.NotReady, w.archive.Path, errors.New("the disk is not registered with this leader"))
	}
	w.position.advance(&wire.LeaderPositions{Current: q.Leader}, false)
	return w.archive.Append(q)
}

func (s *Server) handleListLogs(context.Context, *rpc.Request) (wire.Message, error) {
	out := new(wire.LogList)
	_, open := s.positions()
	for _, w := range open {
		if !w.works() {
			continue
		}
		ranges, err := w.archive.Ranges()
		if err != nil {
			s.log.Warn("cannot list the log archive on a disk", "dir", w.archive.Path, "err", err)
		}
		out.Disks = append(out.Disks, wire.DiskLog{UUID: w.store.UUID(), Required: w.position.record().Required, Ranges: ranges})
	}
	return out, nil
}

func (s *Server) handleReadLog(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReadLog)
	w, err := s.workingDisk(q.Disk)
	if err != nil {
		return nil, err
	}
	return w.archive.Read(q.History, q.From)
}

// handleTrimLogs leaves refused disks alone, because their archives may belong to other metadata.
func (s *Server) handleTrimLogs(_ context.Context, r *rpc.Request) (_ wire.Message, err error) {
	q := r.Msg.(*wire.TrimLogs)
	_, admitted := s.admittedPositions()
	for _, w := range admitted {
		if w.works() {
			err = errors.Join(err, w.archive.Trim(q.History, q.Index))
		}
	}
	return nil, err
}
