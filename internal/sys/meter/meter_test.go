package meter

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestABucketHasItsUpperBound(t *testing.T) {
	var f Flow
	f.Add(10, Bounds[0], false)
	f.Add(20, Bounds[0]+1, false)
	f.Add(40, time.Hour, true)
	c, within := f.Histogram()
	if c.Requests != 3 || c.Errors != 1 || c.Bytes != 30 || int(c.Seconds) != 3600 || within[0] != 1 || within[1] != 2 || within[len(within)-1] != 2 {
		t.Errorf("%+v, %v", c, within)
	}
}

func TestClientsPastTheLimitAreCountedTogether(t *testing.T) {
	var n Node
	var wg sync.WaitGroup
	const writers, each = 4, ClientsMax
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				n.Add(Who{Protocol: Native, Name: strconv.Itoa(w*each + i)}, Request{Bytes: 1, Began: Now()})
			}
		})
	}
	wg.Wait()
	var sum uint64
	all := n.Clients()
	for _, c := range all {
		sum += c[Read].Bytes
	}
	if len(all) > ClientsMax+writers || sum != writers*each || n.Services[Data][Read].Count().Bytes != sum {
		t.Errorf("%d clients with %d bytes", len(all), sum)
	}
}

func TestAnIdleClientIsForgottenAndMayReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Node
		var tab Tab
		idle, busy := Who{Name: "idle"}, Who{Name: "busy"}
		tab.Add(&n, &idle, Request{Bytes: 1, Began: Now()})
		for range 3 {
			n.Add(busy, Request{Bytes: 1, Began: Now()})
			n.Forget(time.Minute)
			<-time.After(40 * time.Second)
		}
		if all := n.Clients(); len(all) != 1 || all[busy][Read].Bytes != 3 {
			t.Fatal(all)
		}
		tab.AddReads(&n, &idle, 2, 7, time.Second)
		tab.AddReads(&n, &idle, 0, 1, time.Second) // as no client says
		if c := n.Clients()[idle][Read]; c != (Count{Requests: 2, Bytes: 7, Seconds: 1}) {
			t.Errorf("%+v", c)
		}
	})
}

func TestCountingAllocatesNothing(t *testing.T) {
	var n Node
	var tab Tab
	if got := testing.AllocsPerRun(100, func() { tab.Add(&n, &Who{Name: "a"}, Request{Began: Now()}) }); got != 0 {
		t.Errorf("%v allocations", got)
	}
}

func BenchmarkRequest(b *testing.B) {
	var n Node
	var tab Tab
	for b.Loop() {
		tab.Add(&n, &Who{Name: "a"}, Request{Bytes: 4096, Began: Now()})
	}
}
