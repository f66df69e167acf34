package schedule

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/schedule/jobloop"
)

// master has a schedule of every minute or none, and notes what happens.
type master struct {
	mu               sync.Mutex
	leads, scheduled bool
	changed          chan struct{}
	lists            int
	runs             []string
}

func start(t *testing.T, run func(context.Context) error) *master {
	m := &master{changed: make(chan struct{})}
	go Run(t.Context(), Config{Master: m, Now: time.Now, Logger: slog.New(slog.DiscardHandler), Run: func(ctx context.Context, _ string) error {
		m.mu.Lock()
		m.runs = append(m.runs, time.Now().UTC().Format("04:05"))
		m.mu.Unlock()
		return run(ctx)
	}})
	<-time.After(jobloop.EnabledEvery / 2)
	return m
}

// stay has the master be in a state for a time, and checks when runs begin meanwhile.
func (m *master) stay(t *testing.T, leads, scheduled bool, d time.Duration, runs string) {
	t.Helper()
	m.mu.Lock()
	close(m.changed)
	m.leads, m.scheduled, m.runs, m.changed = leads, scheduled, nil, make(chan struct{})
	m.mu.Unlock()
	<-time.After(d)
	synctest.Wait()
	if got := strings.Join(m.runs, " "); got != runs {
		t.Errorf("it ran at %q; want %q", got, runs)
	}
}

func (m *master) Leads() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leads
}

func (m *master) Documents(context.Context, string) ([]ashlar.Document, uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lists++; !m.leads {
		return nil, 0, ashlar.NotLeader
	}
	if !m.scheduled {
		return nil, 0, nil
	}
	b, err := json.Marshal(admin.Schedule{Every: 60, Keep: 60, ScheduleState: admin.ScheduleState{ID: "1"}})
	return []ashlar.Document{{Version: 1, Value: b}}, 0, err
}

func (m *master) WatchDocuments(ctx context.Context, _ string, _ uint64) (uint64, error) {
	m.mu.Lock()
	changed := m.changed
	m.mu.Unlock()
	select {
	case <-changed:
	case <-ctx.Done():
	}
	return 0, ctx.Err()
}

func TestOnlyTheLeaderRunsSchedulesAndNobodyPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t, func(context.Context) error { return nil })
		m.stay(t, false, true, time.Hour, "")
		m.stay(t, true, false, time.Hour+20*time.Second, "")
		if m.lists != 1 {
			t.Errorf("schedules were listed %d times", m.lists)
		}
		m.stay(t, true, true, 2*time.Minute, "00:20 01:00 02:00")
		m.stay(t, true, true, time.Minute, "03:00")
		m.stay(t, false, true, time.Minute, "")
	})
}

func TestAFailedRunIsTriedAgainLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t, func(context.Context) error { return ashlar.Quota })
		m.stay(t, true, true, 2*time.Minute, "00:01 00:06 00:16 00:36 01:00 02:00")
	})
}

func TestARunEndsWithItsScheduleOrTheLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan struct{}, 2)
		m := start(t, func(ctx context.Context) error {
			ended <- <-ctx.Done()
			return ctx.Err()
		})
		m.stay(t, true, true, time.Hour, "00:01")
		m.stay(t, true, false, time.Minute, "")
		if len(ended) != 1 {
			t.Error("it goes on without its schedule")
		}
		m.stay(t, true, true, time.Minute, "01:00")
		m.stay(t, false, true, time.Minute, "")
		if len(ended) != 2 {
			t.Error("it goes on without the lead")
		}
	})
}

func TestListReportsARetentionThatExceedsTheLimit(t *testing.T) {
	docs := new(documenttest.Memory)
	for name, hours := range map[string]int64{"long": 1000, "short": 24} {
		s := admin.Schedule{Name: name, Volume: name, Path: "/", Every: 3600, Keep: hours * 3600}
		s.ID, s.Changed = name, time.Now()
		value, err := json.Marshal(s)
		if err == nil {
			err = docs.PutDocuments(t.Context(), ashlar.Document{Name: admin.ScheduleDocuments + name, Value: value})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	all, err := List(t.Context(), docs)
	if err != nil || len(all) != 2 || !strings.Contains(all[0].Problem(), "the limit is 900") || all[1].Problem() != "" {
		t.Errorf("got %+v, %v", all, err)
	}
}
