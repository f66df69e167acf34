package rpc

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ledgerShows waits until the account of all keys is as wanted.
func (s *site) ledgerShows(want func(*account) bool) {
	s.t.Helper()
	waitFor(s.t, func() bool {
		s.srv.ledger.mu.Lock()
		defer s.srv.ledger.mu.Unlock()
		return want(&s.srv.ledger.keys)
	})
}

func TestKeysAtTheirTotalsWaitAndOthersDoNot(t *testing.T) {
	const size = wire.PayloadMax
	gate := make(chan struct{})
	s := newSite(t, ServerOptions{}, func(s *Server) {
		s.ledger.perKey.bytesMax, s.ledger.keys.bytesMax = 3*size/2, 5*size/2
		s.handlers[kind[*wire.Write]()] = func(_ context.Context, r *Request) (wire.Message, error) {
			if !r.Peer.Principal.Administers() {
				<-gate
			}
			return &wire.ReadReply{Data: r.Buffer(size)}, nil
		}
	})
	write := &wire.Write{Data: make([]byte, size)}
	var wg sync.WaitGroup
	for _, kept := range []int{2, 3} { // as many as a key may have, and then as all may
		id := holding(s.Key("k", wire.Rights{}))
		for range 4 {
			cli := s.client(id)
			wg.Go(func() {
				defer cli.Close()
				if err := s.call(cli, write); err != nil {
					t.Error(err)
				}
			})
		}
		full := func(a *account) bool { return a.conns == 4*(kept-1) && a.bytes[requests]/(size-freeBytes) == kept }
		s.ledgerShows(full)
		cli := s.client(id)
		s.must(cli, new(wire.GetAttr))
		cli.Close()
		s.must(s.client(testID), write)
		s.must(s.client(holding(s.Node("a"))), write)
		s.ledgerShows(full)
	}
	close(gate)
	wg.Wait()
	s.ledgerShows(func(a *account) bool { return a.conns == 0 && a.bytes == [sides]int{} && len(s.srv.ledger.byKey) == 0 })
}

func TestAnswersThatAreNotTakenHaveATotal(t *testing.T) {
	l := newLedger(8)
	key := &Peer{Principal: wire.Principal{Kind: wire.PrincipalKey, ID: 1}}
	a, b := must(l.open(key)), must(l.open(key))
	a.take(answers, freeBytes+keyBytes, await)
	a.close() // which gives nothing back
	if !b.take(answers, freeBytes, decline) || b.take(answers, 1, decline) || !b.take(requests, keyBytes, decline) {
		t.Error("not limited to what is free, or not in answers alone")
	}
	if !b.take(answers, keyBytes, overdraw) || b.take(answers, 1, overdraw) {
		t.Error("not overdrawn to twice the limit")
	}
	go b.close()
	b.take(answers, 1, await)
}

func TestKeysLeaveConnectionsForOthers(t *testing.T) {
	s := newSite(t, ServerOptions{ConnectionsMax: 16})
	for _, n := range []int{8, 4} {
		id := holding(s.Key("k", wire.Rights{}))
		for range n {
			s.must(s.client(id), new(wire.GetAttr))
		}
		if err := s.call(s.client(id), new(wire.GetAttr)); !errors.Is(err, ashlar.Overloaded) {
			t.Errorf("after %d: %v", n, err)
		}
	}
	s.must(s.client(testID), new(wire.GetAttr))
}

func TestHandshakesThatAreNotEndedKeepNobodyOut(t *testing.T) {
	s := newSite(t, ServerOptions{HalfOpenMax: 4})
	var hello bytes.Buffer
	connect(newLink(recorded{feed{r: new(bytes.Buffer)}, &hello}), new(testID.withKeyRing()), classControl)
	for range 20 {
		l := dialLink(t, s.addr)
		l.Write(hello.Bytes())
		if _, err := l.raw.Peek(1); err != nil {
			t.Fatal(err)
		}
	}
	s.must(s.client(testID), new(wire.GetAttr))
}
