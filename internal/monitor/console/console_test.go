package console

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestWhoIsLetIn(t *testing.T) {
	docs := &documenttest.Memory{}
	_, err := access.AddUser(t.Context(), docs, "prometheus", "", "correct horse")
	must(t, err)
	gate := access.NewGate(docs, nil)
	must(t, gate.Refresh(t.Context()))
	c := New(t.Context(), Config{Gate: gate, Logger: quiet})
	mux := http.NewServeMux()
	mux.Handle("/", c)
	mux.Handle("/metrics", c.Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	const near, far = "127.0.0.1:1", "192.0.2.1:1"
	for _, x := range []struct {
		from, request, header, password string
		status                          int
		to                              string
	}{
		{far, "GET http://n1:9425/sign-in?back=/disks", "", "", 303, "https://n1:9425/sign-in?back=/disks"},
		{far, "GET https://n1/sign-in", "", "", 200, ""},
		{near, "GET http://localhost/disks", "", "", 303, "/sign-in?back=%2Fdisks"},
		{far, "POST https://n1/run/disk/drain", "", "correct horse", 303, "/sign-in"},
		{far, "POST https://n1/run/disk/drain", "Sec-Fetch-Site same-site", "", 403, ""},
		{far, "POST https://n1/run/disk/drain", "Origin https://example.com", "", 403, ""},
		{near, "GET http://127.0.0.1:9425/metrics", "", "", 200, ""},
		{near, "GET http://example.com/metrics", "", "", 401, ""},
		{near, "GET http://localhost/metrics", "X-Forwarded-For 192.0.2.1", "", 401, ""},
		{far, "GET https://localhost/metrics", "", "", 401, ""},
		{far, "GET https://n1/metrics", "", "correct horse", 200, ""},
		{far, "GET https://n1/metrics", "", "battery staple", 401, ""},
		{far, "GET http://n1/metrics", "", "correct horse", 303, "https://n1/metrics"},
	} {
		method, target, _ := strings.Cut(x.request, " ")
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
		if r.RemoteAddr = x.from; x.password != "" {
			r.SetBasicAuth("prometheus", x.password)
		}
		if name, value, ok := strings.Cut(x.header, " "); ok {
			r.Header.Set(name, value)
		}
		if mux.ServeHTTP(w, r); w.Code != x.status || w.Header().Get("Location") != x.to {
			t.Errorf("%+v: %d %s", x, w.Code, w.Header().Get("Location"))
		}
	}
}

func TestANodeThatIsReadOnlyOnlyReads(t *testing.T) {
	v := &pageView{Console: &Console{conf: Config{ReadOnly: true}}, who: access.Login{Role: access.Admin}}
	for _, e := range []Effect{Reads, Changes, Destroys} {
		if why := v.denial(&Command{Role: access.Operator, Effect: e}); (why == "") != (e == Reads) {
			t.Errorf("effect %d: %q", e, why)
		}
	}
}

func FuzzTheWayBackStaysInTheConsole(f *testing.F) {
	for _, s := range []string{"/disks?q=a", "//example.com", `/\example.com`, "/\t/example.com", "https://example.com", "/.//example.com", "javascript:x", ""} {
		f.Add(s)
	}
	base := &url.URL{Scheme: "https", Host: "n1"}
	f.Fuzz(func(t *testing.T, s string) {
		asBrowsers := strings.NewReplacer(`\`, "/", "\t", "", "\n", "", "\r", "").Replace(within(s))
		if u, err := base.Parse(asBrowsers); err != nil || u.Host != base.Host {
			t.Errorf("%q leads to %v: %v", s, u, err)
		}
	})
}

func FuzzAFieldHoldsAnyValue(f *testing.F) {
	for _, s := range []string{"main:/a", "a\r\nb", `"a"`, `"a\nb"`, `""`, `'a'`, "\xff\u202e\u00a0"} {
		f.Add(s, true)
		f.Add(s, false)
	}
	f.Fuzz(func(t *testing.T, value string, list bool) {
		in, field := input{Field: Field{List: list}}, quoted(value)
		if got := in.fill(field); value != "" && !slices.Equal(got, []string{value}) || in.Value != field || string(visible([]byte(field))) != field {
			t.Errorf("%q is shown as %s, read as %q, and shown again as %s", value, field, got, in.Value)
		}
	})
}

func TestOnlyAChartThatBeginsEarlierReachesBack(t *testing.T) {
	for known, want := range []bool{true, true, false, false} {
		values := slices.Repeat([]float64{math.NaN()}, 4)
		values[known] = 0
		if got := reachesBack(&activity.Past{Step: time.Minute, Charts: []activity.Chart{{Lines: []activity.Line{{Values: values}}}}}, 2*time.Minute); got != want {
			t.Errorf("%v: %v", values, got)
		}
	}
}

func TestTablesAreSortedAndFilteredByTheAddress(t *testing.T) {
	b := table.New("node", "used", "state", "free")
	b.Add("n10", table.Fraction(1, 8), table.StateOf("ok"), table.Size(900<<20))
	b.Add("n2", table.Fraction(1, 4), table.StateOf("ok"), table.Size(1536<<20))
	b.Add("n3", "", table.State(table.Bad, "I/O error"), "?")
	for query, want := range map[string]string{
		"": "n3 n10 n2", "sort=t.0": "n2 n3 n10", "sort=-t.3": "n2 n10 n3", "sort=t.9": "n3 n10 n2", "q=OK+25%25": "n2", "q=none": "",
	} {
		r := httptest.NewRequest("GET", "/disks?"+query, nil)
		var got []string
		for _, row := range (&pageView{r: r, query: r.URL.Query()}).grid(&panel{}, "t", b).Rows {
			got = append(got, row.Cells[0].Text)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: %v, want %s", query, got, want)
		}
	}
}

func TestCellsAreShownByTheirKindAndNotTheirText(t *testing.T) {
	in := table.New("node", "used", "disk", "state")
	in.Add("failed 99%", table.Fraction(9, 10), table.Ref(table.Disk, 7), table.State(table.Bad, "ok"))
	r := httptest.NewRequest("GET", "/disks", nil)
	got := (&pageView{r: r}).grid(&panel{}, "t", in).Rows[0].Cells
	want := []cell{
		{Text: "failed 99%", Label: "node"},
		{Text: "ok", Tone: "bad"},
		{Text: "90%", Label: "used", Number: true, Meter: &meter{90, "warn"}},
		{Text: "7", Label: "disk", Number: true, URL: "/disk?name=7"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAChartHasGapsWhereNothingIsKnown(t *testing.T) {
	c := draw(activity.Chart{Unit: activity.BytesPerSecond, Lines: []activity.Line{{Values: []float64{0, 3.5 * (1 << 20), math.NaN(), 1 << 20, math.NaN()}}}})
	if l := c.Lines[0]; c.Axis[0] != "4 MiB/s" || l.Stroke != "M 0,1000 250,125h0M 750,750h0" || l.Last != "1 MiB/s" || l.Peak != "3.5 MiB/s" {
		t.Errorf("%+v", c)
	}
}

func TestPagesShareAnswersAndOutwaitNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m memo
		var asked atomic.Int32
		get := func(n need, want any) {
			t.Helper()
			if a := m.get(t.Context(), "q", n, func(context.Context) (any, error) {
				n := asked.Add(1)
				<-time.After(time.Second)
				return int(n), nil
			}); a.value != want {
				t.Errorf("%+v, want %v", a, want)
			}
		}
		hasty, patient := need{0, time.Millisecond}, need{time.Hour, time.Hour}
		get(hasty, nil)
		get(patient, 1)
		get(patient, 1)
		get(hasty, 1)
		m.outdate() // after the second was asked for
		get(patient, 3)
		<-time.After(2 * answerKept)
		get(need{}, nil)
		if a := m.get(t.Context(), "q", patient, func(context.Context) (any, error) { panic("oops") }); a.err == nil || !strings.Contains(a.err.Error(), "oops") {
			t.Error(a.err)
		}
	})
}

func TestTheEndOfALongLogIsFoundByFewQuestions(t *testing.T) {
	const looked = 1000 // by the leader, for one answer
	for _, last := range []uint64{0, 1, looked, looked + 1, 196_608, 50_000_000} {
		asked := 0
		got, err := lastEvent(t.Context(), func(_ context.Context, q, reply wire.Message) error {
			after := q.(*wire.ListEvents).After
			*reply.(*wire.EventsPage) = wire.EventsPage{Last: max(after, min(after+looked, last)), More: after+looked < last}
			asked++
			return nil
		})
		if got != last || err != nil || asked > 33 {
			t.Errorf("%d for %d, after %d questions: %v", got, last, asked, err)
		}
	}
}
