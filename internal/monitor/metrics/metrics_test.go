package metrics

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md")

var paths = []struct {
	path     string
	families *catalogue
}{{NodePath, &ofNode}, {ClusterPath, &ofCluster}, {ClientsPath, &ofClients}}

// everything is a node and a cluster that have something for every family.
func everything() (Config, *health.Report) {
	m := new(meter.Node)
	m.Disk("/d\xff")
	m.CountS3Reply("GetObject", 404)
	m.Operations[new(wire.Lookup).Kind()].Add(1)
	for _, name := range []string{"\"a\n\xfe", "\"a\n\xff"} {
		m.Add(meter.Who{Protocol: meter.Native, Name: name}, meter.Request{Bytes: 5, Began: meter.Now()})
	}
	floats, lost := netip.MustParsePrefix("192.0.2.1/24"), wire.Problem{Kind: wire.ProblemClientLost, Severity: "at risk", Subject: "twin"}
	r := &health.Report{
		Status: &wire.Status{
			Health: "at risk", Problems: []wire.Problem{lost, lost}, Committed: 9,
			Masters: []wire.MasterStatus{{Name: "n1", Match: 7}}, Nodes: []wire.NodeStatus{{Name: "n1", RoundTrip: 0.0002}},
			Disks: []wire.DiskStatus{
				{ID: 1, LastScrub: time.Unix(1e9, 0), Latency: 0.001, State: "ok", Total: 9, Free: 1, Labels: []string{"ssd"}}, {ID: 2, State: "ok", Total: 9, Free: 2, Inodes: 5}, {ID: 3, State: "failed", Total: 9, Free: 4, Labels: []string{"ssd"}},
			},
			Pools: []wire.PoolStatus{{Name: "all", Capacity: &report.Capacity{Total: 9, Free: 1, FullIn: 60}}, {Name: "fast", Labels: []string{"ssd"}}}, Groups: []wire.GroupStatus{{Pool: "all", State: "read-only"}},
			Volumes: []wire.VolumeStatus{{Name: "v"}}, Images: []wire.ImagesStatus{{Pool: "all"}},

			MetadataBackup: &report.MetadataBackupStatus{Archive: &report.MetadataArchiveStatus{State: report.ArchiveOK}, Last: "b"},
			Upgrade:        &report.UpgradeStatus{Releases: map[string]string{"n1": "0.12.0"}}, Sessions: []wire.SessionState{{Release: "0.12.0"}},
		},
		BackupJobs: []job.Status{{State: job.State{Last: job.Entry{ID: "b"}, Verified: time.Unix(1e9, 0)}}},

		Gateways: []admin.GatewayInfo{{}}, SMB: &smb.Status{Gateways: []smb.GatewayStatus{{}}},
		Buckets: []admin.BucketInfo{{Bucket: admin.Bucket{Name: "photos", Volume: "v"}, Uploads: 3}}, S3: map[string]state.S3Gateway{"": {Problem: "port in use"}},
		Addresses: &address.View{Willing: []string{"n1"}, Table: &address.Table{
			List: []admin.Address{{Net: floats}}, Nodes: map[string]state.AddressNode{"n1": {Has: map[netip.Addr]state.AddressClaim{floats.Addr(): {}}}},
		}},
	}
	r.Encryption = &admin.Encryption{Locations: []report.StorageLocation{{Node: "n1", State: "plain"}, {Node: "n1", State: "plain"}}}
	r.Tiers = []report.TierStatus{{Pool: "all", State: admin.TierFlushing, UsableBytes: 9, SavedBytes: 6, BacklogBytes: 4, Sets: report.ShardSetCounts{Degraded: 2}}}
	r.Disks[0].Drives = []report.Drive{{Device: "/dev/sdb", SMART: report.SMARTFailing}}
	return Config{
		Meter: m,
		State: func(context.Context) State {
			return State{Master: true, Chunkserver: true, Gateway: true, LogBytes: 1, CacheBytes: 1, CertificateEnd: time.Now(), Deliveries: map[alert.Try]uint64{{Receiver: "ops"}: 1}}
		},
		Look: func(context.Context, time.Duration) (*health.Report, error) { return r, nil },
		Leader: func(_ context.Context, m, reply wire.Message) error {
			if m, ok := m.(*wire.GetOwnerQuotas); ok {
				q := wire.OwnerQuota{Owner: wire.QuotaOwner{Group: m.From.Group, ID: 7}, Bytes: 3, BytesLimit: 8, InodesLimit: 1}
				*reply.(*wire.OwnerQuotas) = wire.OwnerQuotas{List: []wire.OwnerQuota{q}, More: !m.From.Group, Next: wire.QuotaOwner{Group: true}}
				return nil
			}
			page := m.(*wire.GetQuotas).After
			*reply.(*wire.QuotasReply) = wire.QuotasReply{List: []wire.Quota{{Path: fmt.Sprint("/", page), BytesLimit: 8, InodesLimit: 1}}, Next: 1 - page}
			return nil
		},
	}, r
}

func get(c Config, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	Handler(c).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w
}

func wantSeries(t *testing.T, c Config, path string, series ...string) {
	t.Helper()
	body := get(c, path).Body.String()
	for _, s := range series {
		if !strings.Contains(body, "\n"+s+"\n") {
			t.Fatalf("no %s in\n%s", s, body)
		}
	}
}

func TestEveryFamilyIsServedAndNamedByTheRules(t *testing.T) {
	c, _ := everything()
	for _, p := range paths {
		body := get(c, p.path).Body.String()
		for _, f := range *p.families {
			if !strings.Contains(body, "# TYPE "+f.name+" "+f.kind+"\n") {
				t.Errorf("%s lacks %s", p.path, f.name)
			}
		}
		if problems, err := promlint.New(strings.NewReader(body)).Lint(); err != nil || len(problems) > 0 {
			t.Errorf("%s: %v, %v", p.path, problems, err)
		}
	}
}

func TestEveryKindOfOperationHasItsOwnSeries(t *testing.T) {
	c, _ := everything()
	var want []string
	for _, kind := range wire.Kinds() {
		if kind >= meter.KindsMax {
			t.Fatalf("%T has the kind %d: raise meter.KindsMax", wire.New(kind), kind)
		}
		c.Meter.Operations[kind].Store(uint64(kind))
		name := strings.TrimPrefix(fmt.Sprintf("%T", wire.New(kind)), "*wire.")
		want = append(want, fmt.Sprintf("%s{operation=%q} %d", operations.name, name, kind))
	}
	wantSeries(t, c, NodePath, want...)
}

func TestSeriesSayWhatTheReportSays(t *testing.T) {
	c, _ := everything()
	wantSeries(t, c, ClusterPath, `ashlar_health{state="at_risk"} 1`, `ashlar_health{state="ok"} 0`, `ashlar_report_partial 0`,
		`ashlar_problem{kind="client_lost",runbook="",severity="at_risk",subject="twin"} 2`, `ashlar_master_lag_entries{node="n1"} 2`,
		`ashlar_pool_free_bytes{pool="all"} 3`, `ashlar_pool_free_bytes{pool="fast"} 1`, `ashlar_groups{pool="all",state="read_only"} 1`,
		`ashlar_quota_limit_bytes{path="/1",volume="v"} 8`, `ashlar_address_held{address="192.0.2.1",node="n1"} 1`)
	wantSeries(t, c, ClusterPath, `ashlar_buckets{volume="v"} 1`, `ashlar_bucket_uploads{bucket="photos"} 3`, `ashlar_gateway_s3_up{node=""} 0`)
	wantSeries(t, c, ClusterPath, `ashlar_encryption_locations{node="n1",state="plain"} 2`, `ashlar_encryption_required 0`)
	wantSeries(t, c, ClusterPath, `ashlar_owner_quota_used_bytes{id="7",type="user",volume="v"} 3`, `ashlar_owner_quota_limit_bytes{id="7",type="group",volume="v"} 8`)
	wantSeries(t, c, ClusterPath, `ashlar_tier_state{pool="all",state="flushing"} 1`, `ashlar_tier_shard_sets{pool="all",state="degraded"} 2`,
		`ashlar_tier_saved_bytes{pool="all"} 6`, `ashlar_tier_backlog_bytes{pool="all"} 4`, `ashlar_tier_paused{pool="all"} 0`)
	wantSeries(t, c, NodePath, `ashlar_s3_requests_total{operation="GetObject",status="404"} 1`)
	wantSeries(t, c, ClientsPath, `ashlar_client_bytes_total{client="\"\\\"a\\n\\xfe\"",operation="read",protocol="ashlar",uses=""} 5`)
}

func TestWhatIsNotKnownIsNotShownAsWell(t *testing.T) {
	c, _ := everything()
	c.Leader = func(context.Context, wire.Message, wire.Message) error { return context.DeadlineExceeded }
	wantSeries(t, c, ClusterPath, `ashlar_report_partial 1`)
	c.Look = func(context.Context, time.Duration) (*health.Report, error) { return nil, errors.New("revoked") }
	if w := get(c, ClusterPath); w.Code != http.StatusInternalServerError || !strings.Contains(w.Body.String(), "revoked") {
		t.Error(w.Code, w.Body)
	}
}

func TestRulesNameProblemsAndPagesThatExist(t *testing.T) {
	for _, m := range regexp.MustCompile(`kind(?:=|!~)"(.*?)"`).FindAllStringSubmatch(Rules, -1) {
		for _, kind := range regexp.MustCompile(`(\(.*?\)|[^|])+`).FindAllString(m[1], -1) {
			if !slices.ContainsFunc(health.Kinds(), regexp.MustCompile("^"+kind+"$").MatchString) {
				t.Errorf("no problem is of the kind %s", kind)
			}
		}
	}
	for _, m := range regexp.MustCompile(`runbook_url: "([^"#{]*)#?([^"{]*)"`).FindAllStringSubmatch(Rules, -1) {
		b, err := os.ReadFile("../../../docs/" + strings.TrimPrefix(m[1], health.DocsURL))
		heading := regexp.MustCompile(`(?im)^#+ ` + strings.ReplaceAll(m[2], "-", " ") + `|<a id="` + m[2] + `">`)
		if err != nil || !heading.Match(b) {
			t.Errorf("%s leads nowhere", m[0])
		}
	}
}

func TestThePageOfMetricsIsUpToDate(t *testing.T) {
	const name, mark = "../../../docs/reference/metrics.md", "<!-- The rest is written by: go test ./internal/monitor/metrics -update -->\n"
	have, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	want, _, _ := strings.Cut(string(have), mark)
	want += mark
	for _, p := range paths {
		want += "\n## " + p.path + "\n\n| name | type | labels | description |\n|---|---|---|---|\n"
		for _, f := range *p.families {
			want += fmt.Sprintf("| `%s` | %s | %s | %s |\n", f.name, f.kind, strings.Join(f.labels, ", "), f.help)
		}
	}
	if *update {
		err = os.WriteFile(name, []byte(want), 0o644)
	} else if string(have) != want {
		err = errors.New("docs/reference/metrics.md differs: people's rules depend on its names; if that is meant, run this with -update")
	}
	if err != nil {
		t.Error(err)
	}
}

func BenchmarkAThousandDisks(b *testing.B) {
	c, r := everything()
	for i := range 1000 {
		r.Disks = append(r.Disks, wire.DiskStatus{ID: uint32(10 + i), Node: fmt.Sprint("n", i/10), State: "ok"})
	}
	for b.Loop() {
		get(c, ClusterPath)
	}
}
