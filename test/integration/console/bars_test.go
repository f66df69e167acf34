//go:build integration

package console

import (
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1e3 }

// BenchmarkPages times each page of a healthy cluster at a node that does not lead and has to ask
// for all of it. It reports medians: of the overview, and of the slowest page.
func BenchmarkPages(b *testing.B) {
	const bar, forgotten = 50 * time.Millisecond, 210 * time.Millisecond
	c := furnished(b)
	_, others := c.leader()
	v := c.visitor(others[0])
	v.link(others[0])
	took := make([][]time.Duration, len(tour))
	for b.Loop() {
		for i, stop := range tour {
			harness.Elapse(b.Context(), forgotten)
			began := time.Now()
			if page, status := read(v.http.Get(v.base + "/" + stop[0])); status != http.StatusOK {
				b.Fatal(status, page)
			}
			took[i] = append(took[i], time.Since(began))
		}
	}
	medians := make([]time.Duration, len(tour))
	for i, all := range took {
		slices.Sort(all)
		if medians[i] = all[len(all)/2]; medians[i] > bar {
			b.Errorf("/%s takes %v, the bar is %v", tour[i][0], medians[i], bar)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(milliseconds(medians[0]), "ms/overview")
	b.ReportMetric(milliseconds(slices.Max(medians)), "ms/slowest")
}

// BenchmarkKillToPage reports the longest time from kill -9 of a node until an open page says that it is down.
func BenchmarkKillToPage(b *testing.B) {
	const bar = 2 * time.Second
	c := start(b, "--gateways", "3")
	page := c.browse("n1")
	worst := map[string]time.Duration{}
	for b.Loop() {
		for _, role := range []string{"follower", "leader"} {
			victim, others := c.leader()
			if role == "follower" {
				victim = others[1]
			}
			page.Open(c.url(others[0]))
			page.Sees("#health", "ok")
			harness.Elapse(b.Context(), 2*time.Second) // a node that has just started has yet to find its witnesses
			pid, err := c.PID(victim)
			check(b, err)
			began := time.Now()
			check(b, syscall.Kill(pid, syscall.SIGKILL))
			page.Sees("[data-kind=node_down]", victim)
			worst[role] = max(worst[role], time.Since(began))
			c.Dev("start", victim)
			page.Sees("#health", "ok")
		}
	}
	b.ReportMetric(0, "ns/op")
	for role, took := range worst {
		if b.ReportMetric(milliseconds(took), "ms/"+role); took > bar {
			b.Errorf("the death of a %s shows after %v, the bar is %v", role, took, bar)
		}
	}
}
