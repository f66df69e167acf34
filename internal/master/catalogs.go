package master

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// reportCatalogs serves wire.ReportCatalogs.
func (l *lead) reportCatalogs(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportCatalogs)
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(q.Session)
	if err != nil {
		return nil, err
	}
	s.catalogs = make(map[wire.UUID]ashlar.CatalogRebuild, len(q.Disks))
	for _, d := range q.Disks {
		s.catalogs[d.UUID] = d.CatalogRebuild
	}
	return &wire.Empty{}, nil
}
