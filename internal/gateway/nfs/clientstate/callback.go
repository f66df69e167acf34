package clientstate

import (
	"context"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the work for clients that wait for a callback.

// Go runs f in the background as one of the record's calls, unless the record is being released. f must return soon
// after Staying ends. If f fails, the record is abandoned.
func (rec *Record) Go(f func(context.Context) error) bool {
	if !rec.Join() {
		return false
	}
	go func() {
		defer rec.Part()
		if f(rec.term.ctx) != nil {
			rec.Abandon()
		}
	}()
	return true
}

// Staying returns a context that ends when the release of the record begins.
func (rec *Record) Staying() context.Context { return rec.going }

// Sure reports whether it is certain that no other gateway owns the record now (I-6).
func (rec *Record) Sure() bool {
	return rec.manager.masters.LeaseLeft() > 0 && !background.IsClosed(rec.term.expired)
}

// Fetch waits until who.At is local, and takes the records at that address whose names begin with who.Name.
func (mgr *Manager) Fetch(ctx context.Context, who Who) error {
	for !mgr.HasAddress(who.At) {
		if !clock.Sleep(ctx, clock.Real, 20*pause) {
			return ctx.Err()
		}
	}
	m, err := mgr.term(ctx)
	if err != nil {
		return err
	}
	var all sync.WaitGroup
	defer all.Wait()
	for from := ashlar.SessionID(0); ; {
		var r wire.NFSClientList
		if err := mgr.ask(ctx, m, &wire.ListNFSClients{From: from}, &r); err != nil || len(r.List) == 0 {
			return err
		}
		for _, x := range r.List {
			if from = x.ID + 1; x.At != who.At.String() || !strings.HasPrefix(x.Name, who.Name) {
				continue
			}
			one := who
			one.Name, one.Epoch = x.Name, mgr.Epoch()
			all.Go(func() {
				if rec, err := mgr.Enter(ctx, one); err == nil { // otherwise at its next call
					rec.Exit()
				}
			})
		}
	}
}
