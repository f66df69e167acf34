package admin

import (
	"context"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// pagingLeader explains at most two groups in each reply. Every group is on disk 1.
type pagingLeader struct{ adminconn.Route }

func (pagingLeader) Call(_ context.Context, req, reply wire.Message) error {
	m := req.(*wire.Explain)
	if len(m.Groups) > wire.ExplainMax {
		return ashlar.TooBig
	}
	left := slices.DeleteFunc(slices.Clone(m.Groups), func(id ashlar.PGID) bool { return id <= m.After })
	page := &report.Explanation{More: len(left) > 2, Disks: []report.DiskStatus{{ID: 1}}, Lost: &report.LossWhy{Groups: len(m.Groups)}}
	for _, id := range left[:min(2, len(left))] {
		page.Groups = append(page.Groups, report.GroupWhy{GroupStatus: report.GroupStatus{ID: uint32(id)}})
	}
	return reply.(*wire.ExplainReply).Set(page)
}

func TestExplainJoinsBatchesAndPages(t *testing.T) {
	var q ExplainQuery
	for id := range ashlar.PGID(wire.ExplainMax + 5) {
		q.Groups = append(q.Groups, id+1)
	}
	e, err := (*Conn)(adminconn.New(pagingLeader{}, adminconn.Options{})).Explain(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(q.Groups); len(e.Groups) != n || e.Lost.Groups != n || len(e.Disks) != 1 || e.More {
		t.Errorf("%d groups, a total of %d, %d disks, more: %v; want %d groups", len(e.Groups), e.Lost.Groups, len(e.Disks), e.More, n)
	}
}
