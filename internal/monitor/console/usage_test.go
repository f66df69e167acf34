package console

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// usageRoute is a cluster with the volume main, in which every directory has one subdirectory.
type usageRoute struct{ adminconn.Route }

const privateName = `<u>a&b=? "c"`

func (usageRoute) Call(_ context.Context, req, reply wire.Message) (err error) {
	m := req.(*wire.GetUsage)
	e := report.UsageEntry{Kind: report.UsageVolume, Name: "main", UsageFigures: report.UsageFigures{Files: 1, Stored: 10}}
	if m.Volume != "" {
		e.Kind, e.Name = report.UsageDirectory, privateName
	}
	reply.(*wire.UsageReply).JSON, err = json.Marshal(report.Usage{By: report.UsageView(m.By), State: report.UsageComplete, Entries: []report.UsageEntry{e}})
	return err
}

func TestOnlyAdministratorsDrillDownIntoDirectories(t *testing.T) {
	c := New(t.Context(), Config{Conn: (*admin.Conn)(adminconn.New(usageRoute{}, adminconn.Options{})), Logger: quiet})
	open := func(role access.Role, address string) *usageChart {
		r := httptest.NewRequest("GET", address, nil)
		return (&pageView{Console: c, r: r, query: r.URL.Query(), who: access.Login{Role: role}, clusterState: &clusterState{}}).usage().(*usageChart)
	}
	volume := open(access.Admin, "/usage").Rows[0].URL
	inner := open(access.Admin, open(access.Admin, volume).Rows[0].URL)
	if last := inner.Trail[len(inner.Trail)-1]; last.Text != privateName || !last.Current || inner.Trail[1].URL != volume || inner.Rows[0].Percent != 100 {
		t.Errorf("the subdirectory shows %+v", inner)
	}
	for _, role := range []access.Role{access.Viewer, access.Operator} {
		if rows := open(role, "/usage").Rows; len(rows) != 1 || rows[0].URL != "" {
			t.Errorf("the overview of the role %s has %+v", role, rows)
		}
		for _, address := range []string{volume, "/usage?by=directory&path=main", "/usage?by=owner"} {
			if got := open(role, address); got.Rows != nil || !strings.Contains(got.Error, "role") {
				t.Errorf("%s shows the role %s %+v", address, role, got)
			}
		}
	}
}
