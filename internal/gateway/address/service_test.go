package address

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A gateway's report about the maximum number of addresses fits into one configuration record.
func TestWhatAGatewaySaysIsOneDocument(t *testing.T) {
	why := strings.Repeat("x", 200)
	for what, say := range map[string]func(*Service, netip.Addr){
		"has all":        func(s *Service, a netip.Addr) { s.has[a] = state.AddressClaim{Epoch: 99999, Since: time.Now().Unix()} },
		"refuses all":    func(s *Service, a netip.Addr) { s.refused[a] = refusal{why, time.Now().Add(time.Hour)} },
		"fails a check":  func(s *Service, _ netip.Addr) { s.checks.unlisted = why },
		"stops with all": func(s *Service, a netip.Addr) { s.leaving, s.has[a] = true, state.AddressClaim{Epoch: 1, Since: 1} },
	} {
		s := &Service{
			conf:    Config{Name: "n1", Cluster: new(fakeCluster), Gateways: func() (_, _ []string, ok bool) { return nil, nil, true }},
			machine: new(fakeMachine), all: new(Table),
			has: map[netip.Addr]state.AddressClaim{}, refused: map[netip.Addr]refusal{},
		}
		s.all.Nodes = map[string]state.AddressNode{}
		for i := range admin.AddressesMax {
			a := netip.MustParseAddr(fmt.Sprintf("2001:1db8:1111:1111:1111:1111:1111:%x", 0x1000+i))
			s.all.List = append(s.all.List, admin.Address{Net: netip.PrefixFrom(a, 64), Interface: "eth0"})
			say(s, a)
		}
		v := s.view()
		b, err := json.Marshal(v.Nodes["n1"])
		if err != nil || len(b) > wire.DocumentMax {
			t.Errorf("one that %s says it in %d bytes, at most %d: %v", what, len(b), wire.DocumentMax, err)
		}
		v.Willing = []string{"n1"}
		if able := v.able(s.all.List[admin.AddressesMax-1].Net.Addr(), ""); (len(able) > 0) != (what == "has all") {
			t.Errorf("one that %s: able is %v", what, able)
		}
	}
}

// When the last address was removed its gateway says that it has it no more.
func TestTheLastAddressIsGivenUpInWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c, _ := begin(t)
		has := func() int {
			all, err := ReadTable(t.Context(), c)
			if err != nil {
				t.Fatal(err)
			}
			return len(all.Nodes["n1"].Has)
		}
		for has() == 0 {
			clock.Sleep(context.Background(), clock.Real, renewEvery)
		}
		docs, _, err := c.Documents(t.Context(), "address/")
		if err != nil || len(docs) != 1 {
			t.Fatal(docs, err)
		}
		docs[0].Value = nil
		if err := c.PutDocuments(t.Context(), docs...); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(time.Minute); has() > 0 && time.Now().Before(end); {
			clock.Sleep(context.Background(), clock.Real, renewEvery)
		}
		if has() > 0 {
			t.Error("it says that it has the address")
		}
		if err := s.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
