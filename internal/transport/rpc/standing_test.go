package rpc

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAStandingConnectionEndsWithItsServer(t *testing.T) {
	s := newSite(t, ServerOptions{})
	standing := must(s.client(testID).Stand(t.Context(), s.addr, new(wire.GetAttr)))
	if got := standing.RemoteAddr(); got != s.addr || s.runs.Load() != 1 {
		t.Errorf("%d requests were served at %s", s.runs.Load(), got)
	}
	s.srv.Close()
	<-standing.Ended()
}

func TestNobodyStandsWithinAProcess(t *testing.T) {
	local := NewLocal()
	srv := NewServer(testID, ServerOptions{})
	defer srv.Close()
	local.add(srv, []string{"here:1"})
	cli := NewClient(testID, ClientOptions{Local: local})
	defer cli.Close()
	if _, err := cli.Stand(t.Context(), "here:1", nil); !errors.Is(err, ErrLocal) {
		t.Fatal(err)
	}
}
