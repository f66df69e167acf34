package top

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/mattn/go-runewidth"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// busy has 50 clients, of which the later move more data, and words wherever users choose them.
func busy(t *testing.T, words string) *Frame {
	f := &Frame{
		Health: "at risk", Leader: words, Problems: []wire.Problem{{Severity: "at risk", What: words, Next: words}},
		Live: &activity.Live{Nodes: []activity.Node{{Name: "n1"}}, Silent: []string{words}},
		status: &wire.Status{
			Health: "at risk",
			Disks:  []wire.DiskStatus{{Node: "n1", Path: words, State: "ok"}},
			Pools:  []wire.PoolStatus{{Name: words, Repair: wire.Repair{Groups: 1, Time: 90}}},
			Tiers:  []report.TierStatus{{Pool: words, SavedBytes: 3 << 30, Paused: words}},
		},
		Events: []admin.Event{{Subject: words, Cause: words}},
		past:   activity.History(t.Context(), nil, nil, time.Minute, 6),
	}
	for i := range 50 {
		f.Clients = append(f.Clients, activity.Client{Name: fmt.Sprintf("c%02d", i), Uses: words, Rates: activity.Rates{ReadBytes: float64(i << 20), Reads: float64(50 - i)}})
	}
	return f
}

func TestAFrameFitsEveryTerminalAndNamesStayText(t *testing.T) {
	f := busy(t, "\x1b[2J\a\r\n\u009b\xff "+strings.Repeat("倉庫", 40))
	for _, view := range Views {
		for _, width := range []int{1, 2, 41, 80, 300} {
			for _, height := range []int{1, 2, 8, 11, 24, 100} {
				lines := (&Screen{View: view, scrolled: 1000}).fit(f, width, height)
				for _, l := range lines {
					if len(lines) != height || runewidth.StringWidth(l.text) > width || strings.ContainsFunc(l.text, unicode.IsControl) {
						t.Fatalf("%s at %dx%d has %d lines, and %q", view, width, height, len(lines), l.text)
					}
				}
			}
		}
	}
}

func TestKeysChooseSortAndScroll(t *testing.T) {
	s, f := &Screen{View: "all", Order: "bytes"}, busy(t, "n2")
	for _, step := range []struct{ keys, has, lacks string }{
		{"", "more lines: press c", "c00"},
		{"", "about 1m30s", "PAUSED"},
		{"", "3 GiB saved, backlog 0 B, paused", "PAUSED"},
		{"c", "c49", "NODE"},
		{"\x1b[B", "c48", "c49"},
		{strings.Repeat("j", 100), "c00", "more lines"},
		{"k", "more lines", "c00"},
		{"s", "c00", "c49"},
		{"n", "no answer", "CLIENT"},
		{"\t", "DISK", "NODE"},
		{" ", "PAUSED", "NODE"},
	} {
		quit := s.press(step.keys)
		if got := fmt.Sprint(s.fit(f, 80, 24)); quit || !strings.Contains(got, step.has) || strings.Contains(got, step.lacks) {
			t.Fatalf("%q: %q", step, got)
		}
	}
	if !s.press("q") || !s.press("\x03") {
		t.Error("it does not end")
	}
}

func TestCommandsThatHaveEndedAreNoClients(t *testing.T) {
	f := busy(t, "n2")
	f.Clients = append(f.Clients, activity.Client{Name: "ended"}, activity.Client{Name: "rests", Written: 1})
	if got := (&Screen{View: "clients"}).Text(f); strings.Contains(got, "ended") || !strings.Contains(got, "rests") {
		t.Error(got)
	}
}

func TestBarsAndShortNames(t *testing.T) {
	if got := spark([]float64{math.NaN(), 0, 1, 700}); got != " ▁▂█" {
		t.Error(got)
	}
	if got := shorten("iqn.2026-01.com.example:disk1", 12); got != "iqn.~e:disk1" {
		t.Error(got)
	}
}
