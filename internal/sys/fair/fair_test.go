package fair

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

var limits = Limits{Shared: 100, Guaranteed: 2, Reserve: 50}

// takeAll takes single units until the pool refuses, and returns how many it got.
func takeAll(p *Pool[int], u User[int]) (n int) {
	for p.TryTake(u, 1) {
		n++
	}
	return n
}

func TestEachClientLeavesAsMuchAsItTakes(t *testing.T) {
	p := NewPool[int](limits)
	for client, want := range []int{50, 25, 13, 6, 3, 2, 2, 2} {
		if got := takeAll(p, User[int]{Client: client}); got != want {
			t.Errorf("client %d got %d, want %d", client, got, want)
		}
	}
}

func TestAClientCannotTakeTheReserveByOpeningConnections(t *testing.T) {
	p := NewPool[int](limits)
	takeAll(p, User[int]{1, 0})
	if got := takeAll(p, User[int]{1, 1}); got != 2 {
		t.Errorf("its second connection got %d", got)
	}
	for conn := range uint64(1000) {
		takeAll(p, User[int]{1, conn})
	}
	if p.Used() != 75 || p.Scarce() {
		t.Errorf("it holds %d", p.Used())
	}
}

func TestAllClientsTogetherStayWithinTheReserve(t *testing.T) {
	p := NewPool[int](limits)
	for client := range 1000 {
		takeAll(p, User[int]{Client: client})
	}
	if p.Used() != 150 || !p.Scarce() {
		t.Errorf("they hold %d", p.Used())
	}
}

func TestAWaitingClientDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool[int](limits)
		greedy, modest := User[int]{Client: 1}, User[int]{Client: 2}
		held := int64(takeAll(p, greedy))
		ctx, cancel := context.WithCancel(t.Context())
		canceled, granted := make(chan error), make(chan error, 1)
		go func() { canceled <- p.Take(ctx, greedy, 1) }()
		synctest.Wait()
		go func() { granted <- p.Take(t.Context(), greedy, 2) }()
		synctest.Wait()
		if err := p.Take(t.Context(), modest, 2); err != nil {
			t.Fatal(err)
		}
		p.Give(modest, 2)
		if cancel(); !errors.Is(<-canceled, context.Canceled) || len(granted) > 0 {
			t.Fatal("a request beyond the client's share was granted")
		}
		if p.Give(greedy, held); <-granted != nil || p.Used() != 2 {
			t.Fatalf("%d units are in use", p.Used())
		}
		if p.Give(greedy, 2); len(p.clients)+len(p.users)+len(p.queues)+len(p.turns) > 0 {
			t.Error("an unused pool still remembers clients")
		}
	})
}

func TestABusyClientEvictsOnlyItsOwnEntries(t *testing.T) {
	var c Cache[string, int]
	quiet, _ := c.Add("quiet", 0, 4)
	for n := 1; n < 100; n++ {
		if _, evicted := c.Add("busy", n, 4); n > 3 && evicted.Value != n-3 {
			t.Fatalf("entry %d evicted entry %d", n, evicted.Value)
		}
	}
	c.Touch(quiet)
	if _, evicted := c.Add("new", 100, 4); evicted.Value != 97 {
		t.Errorf("a new client evicted entry %d, not the oldest", evicted.Value)
	}
}
