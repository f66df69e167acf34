package clientstate

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Name returns who the client says it is, as in Who.
func (rec *Record) Name() string { return rec.name.name }

// Label returns the label under which the masters list the record.
func (rec *Record) Label() string {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	return rec.label
}

// Relabel changes the label, see wire.LabelNFSClient.
func (rec *Record) Relabel(ctx context.Context, label string, displaced bool) error {
	if err := rec.ask(ctx, &wire.LabelNFSClient{Label: label, Displaced: displaced}, nil); err != nil {
		return err
	}
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	rec.label = label
	return nil
}
