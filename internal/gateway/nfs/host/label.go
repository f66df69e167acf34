package host

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Name returns who the client says it is, as in Who.
func (t *Tenant) Name() string { return t.name.name }

// Label returns the label under which the masters list the tenant.
func (t *Tenant) Label() string {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	return t.label
}

// Relabel changes the label, see wire.LabelTenant.
func (t *Tenant) Relabel(ctx context.Context, label string, displaced bool) error {
	if err := t.ask(ctx, &wire.LabelTenant{Label: label, Displaced: displaced}, nil); err != nil {
		return err
	}
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.label = label
	return nil
}
