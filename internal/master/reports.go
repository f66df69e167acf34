package master

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Chunkservers send these reports in addition to their lease renewals.

// storeReport calls store for the chunkserver of a session, with l.sessMu held.
func (l *leaderCore) storeReport(id ashlar.SessionID, store func(*server)) (wire.Message, error) {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(id)
	if err != nil {
		return nil, err
	}
	store(s)
	return &wire.Empty{}, nil
}

// reportSpace serves wire.ReportSpace.
func (l *leaderCore) reportSpace(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportSpace)
	return l.storeReport(q.Session, func(s *server) {
		s.space = make(map[wire.UUID]wire.DiskSpace, len(q.Disks))
		for _, d := range q.Disks {
			s.space[d.UUID] = d
		}
	})
}

// usage returns the last figures of one of a chunkserver's disks, which are of the operation time at.
func (s *server) usage(in *wire.DiskInfo, at int64) placement.Usage {
	x := s.space[in.UUID]
	return placement.Usage{Total: in.Total, Free: in.Free, Kept: s.kept, Reserve: x.Reserve, Inodes: x.Inodes, FreeInodes: x.FreeInodes, Chunks: in.Chunks, At: at}
}

// reportReserve serves wire.ReportReserve.
func (l *leaderCore) reportReserve(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportReserve)
	return l.storeReport(q.Session, func(s *server) { s.kept = q.Bytes })
}

// reportCatalogs serves wire.ReportCatalogs.
func (l *leaderCore) reportCatalogs(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportCatalogs)
	return l.storeReport(q.Session, func(s *server) {
		s.catalogs = make(map[wire.UUID]report.CatalogRebuild, len(q.Disks))
		for _, d := range q.Disks {
			s.catalogs[d.UUID] = d.CatalogRebuild
		}
	})
}

// reportMissingFiles serves wire.ReportMissingFiles.
func (l *leaderCore) reportMissingFiles(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportMissingFiles)
	return l.storeReport(q.Session, func(s *server) { s.restoring = q.Disks })
}
