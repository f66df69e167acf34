package host

import (
	"context"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What a host does for tenants that wait to be called back.

// Go has f run beside the tenant's calls, as one of them, unless it is going. f is to end soon after Staying does. If it
// fails the tenant is abandoned.
func (t *Tenant) Go(f func(context.Context) error) bool {
	if !t.Join() {
		return false
	}
	go func() {
		defer t.Part()
		if f(t.term.ctx) != nil {
			t.Abandon()
		}
	}()
	return true
}

// Staying returns a context that ends when the tenant is to go.
func (t *Tenant) Staying() context.Context { return t.going }

// Sure tells whether no other host can have the tenant now (I-6).
func (t *Tenant) Sure() bool { return t.h.masters.LeaseLeft() > 0 && !background.IsClosed(t.term.lost) }

// Fetch waits until who.At is this machine's, and takes the tenants there whose names begin with who.Name.
func (h *Host) Fetch(ctx context.Context, who Who) error {
	for !h.HasAddress(who.At) {
		if !clock.Sleep(ctx, clock.Real, 20*pause) {
			return ctx.Err()
		}
	}
	m, err := h.term(ctx)
	if err != nil {
		return err
	}
	var all sync.WaitGroup
	defer all.Wait()
	for from := ashlar.SessionID(0); ; {
		var r wire.TenantList
		if err := h.ask(ctx, m, &wire.ListTenants{From: from}, &r); err != nil || len(r.List) == 0 {
			return err
		}
		for _, x := range r.List {
			if from = x.ID + 1; x.At != who.At.String() || !strings.HasPrefix(x.Name, who.Name) {
				continue
			}
			one := who
			one.Name, one.Epoch = x.Name, h.Epoch()
			all.Go(func() {
				if t, err := h.Enter(ctx, one); err == nil { // otherwise at its next call
					t.Exit()
				}
			})
		}
	}
}
