// Package records serves the configuration records, which the protocol calls documents, and notifies their
// watchers.
package records

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// watchTimeout is how long WatchDocuments waits at most.
	watchTimeout = 30 * time.Second
	// recentMax limits the remembered changes. A watcher that is further behind must read all records again.
	recentMax = wire.DocumentNamesMax
)

// Watcher tracks the recent changes of records during one term.
type Watcher struct {
	l    leader.Leader
	term *leader.Term

	mu       sync.Mutex
	revision uint64 // of the state that is applied
	lowWater uint64 // recent has every change above it
	recent   []changedDocument
	next     chan struct{} // closed at the next change
}

type changedDocument struct {
	revision uint64 // after the batch that contained the change
	name     string
}

// New returns the Watcher of a term.
func New(l leader.Leader) *Watcher { return &Watcher{l: l, term: l.Term()} }

// Feature declares the operations on records.
func (d *Watcher) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.PutDocuments{}, Audit: audit.Documents, InSession: d.putDocuments},
			{Request: &wire.ListDocuments{}, Serve: d.listDocuments},
			leader.Anywhere(&wire.WatchDocuments{}, d.watchDocuments),
			leader.Anywhere(&wire.WatchDocumentNames{}, d.watchNames),
		},
		Load: d.load,
	}
}

func (d *Watcher) load(tx meta.Tx) (err error) {
	d.next = make(chan struct{})
	d.revision, err = document.Revision(tx)
	d.lowWater = d.revision
	return err
}

// Applied must be called with applied writes that change a record.
func (d *Watcher) Applied(tx meta.Tx, ops []kv.Op) error {
	revision, err := document.Revision(tx)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range ops {
		if name, ok := key.DocumentName(ops[i].Key); ok {
			d.recent = append(d.recent, changedDocument{revision, name})
		}
	}
	if n := len(d.recent) - recentMax; n > 0 {
		d.lowWater = d.recent[n-1].revision
		d.recent = append([]changedDocument(nil), d.recent[n:]...)
	}
	d.revision = revision
	close(d.next)
	d.next = make(chan struct{})
	return nil
}

// since reports whether a record with a prefix may have changed after a
// revision. It also returns the current revision, and a channel that is closed
// at the next change.
func (d *Watcher) since(prefix string, revision uint64) (changed bool, now uint64, next <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if revision < d.lowWater {
		return true, d.revision, d.next
	}
	for i := len(d.recent) - 1; i >= 0 && d.recent[i].revision > revision; i-- {
		if strings.HasPrefix(d.recent[i].name, prefix) {
			return true, d.revision, d.next
		}
	}
	return false, d.revision, d.next
}

// watchDocuments serves wire.WatchDocuments.
func (d *Watcher) watchDocuments(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.WatchDocuments)
	deadline := d.term.Clock.Now().Add(watchTimeout)
	for {
		changed, now, next := d.since(m.Prefix, m.Revision)
		if changed {
			return &wire.DocumentsReply{Revision: now}, d.l.Confirm(ctx)
		}
		left := deadline.Sub(d.term.Clock.Now())
		if left <= 0 {
			return &wire.DocumentsReply{Revision: m.Revision}, nil
		}
		if err := d.l.Wait(ctx, next, left); err != nil {
			return nil, err
		}
	}
}

// namesSince is like since, but lists the changed records.
func (d *Watcher) namesSince(prefix string, revision uint64) (*wire.DocumentNames, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &wire.DocumentNames{Revision: d.revision, All: revision < d.lowWater}
	for i := len(d.recent) - 1; !r.All && i >= 0 && d.recent[i].revision > revision; i-- {
		if name := d.recent[i].name; strings.HasPrefix(name, prefix) {
			r.Names = append(r.Names, name)
		}
	}
	return r, d.next
}

// watchNames serves wire.WatchDocumentNames. The revision advances past the changes of other records,
// so those do not make the watcher fall behind.
func (d *Watcher) watchNames(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.WatchDocumentNames)
	deadline := d.term.Clock.Now().Add(watchTimeout)
	for revision := m.Revision; ; {
		changed, next := d.namesSince(m.Prefix, revision)
		left := deadline.Sub(d.term.Clock.Now())
		if changed.All || len(changed.Names) > 0 || left <= 0 {
			return changed, d.l.Confirm(ctx)
		}
		revision = changed.Revision
		if err := d.l.Wait(ctx, next, left); err != nil {
			return nil, err
		}
	}
}

// listDocuments serves wire.ListDocuments without a session.
func (d *Watcher) listDocuments(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, d.l, func(tx meta.Tx) (wire.Message, error) {
		reply, _, _, err := document.Evaluate(tx, r.Msg, wire.LatestCapability)
		return reply, err
	})
}
