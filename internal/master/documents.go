package master

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// documentsWait is how long WatchDocuments waits at most.
	documentsWait = 30 * time.Second
	// documentsNews is how many changes are remembered for watchers that come
	// back late; who comes later than that is told that something has changed.
	documentsNews = 1024
)

// documents is which documents were changed lately, for those who watch.
type documents struct {
	mu       sync.Mutex
	revision uint64 // of the state that is applied
	floor    uint64 // news has every change above it
	news     []changedDocument
	moved    chan struct{} // closed at the next change
}

type changedDocument struct {
	revision uint64 // or a lower one: of the batch that it was in
	name     string
}

func (d *documents) init(tx meta.Tx) (err error) {
	d.moved = make(chan struct{})
	d.revision, err = document.Revision(tx)
	d.floor = d.revision
	return err
}

// applied takes in what was applied to the store.
func (d *documents) applied(tx meta.Tx, ops []kv.Op) error {
	revision, err := document.Revision(tx)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range ops {
		if name, ok := key.DocumentName(ops[i].Key); ok {
			d.news = append(d.news, changedDocument{revision, name})
		}
	}
	if n := len(d.news) - documentsNews; n > 0 {
		d.floor = d.news[n-1].revision
		d.news = append([]changedDocument(nil), d.news[n:]...)
	}
	d.revision = revision
	close(d.moved)
	d.moved = make(chan struct{})
	return nil
}

// since tells whether a document with a prefix may have changed after a
// revision, which revision there is now, and when to look again.
func (d *documents) since(prefix string, revision uint64) (changed bool, now uint64, moved <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if revision < d.floor {
		return true, d.revision, d.moved
	}
	for i := len(d.news) - 1; i >= 0 && d.news[i].revision > revision; i-- {
		if strings.HasPrefix(d.news[i].name, prefix) {
			return true, d.revision, d.moved
		}
	}
	return false, d.revision, d.moved
}

// watchDocuments serves wire.WatchDocuments.
func (l *lead) watchDocuments(ctx context.Context, m *wire.WatchDocuments) (wire.Message, error) {
	deadline := l.m.clk.Now().Add(documentsWait)
	for {
		changed, now, moved := l.documents.since(m.Prefix, m.Revision)
		if changed {
			return &wire.DocumentsReply{Revision: now}, l.confirm(ctx)
		}
		left := deadline.Sub(l.m.clk.Now())
		if left <= 0 {
			return &wire.DocumentsReply{Revision: m.Revision}, nil
		}
		if err := l.await(ctx, moved, left); err != nil {
			return nil, err
		}
	}
}

// listDocuments serves wire.ListDocuments without a session.
func (l *lead) listDocuments(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return queryConfirmed(ctx, l, func(tx meta.Tx) (wire.Message, error) {
		reply, _, _, err := document.Evaluate(tx, r.Msg)
		return reply, err
	})
}

// listBuckets serves wire.ListBuckets without a session. Clients also send it to every master
// before they create a bucket, to find the masters of older releases.
func (l *lead) listBuckets(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return queryConfirmed(ctx, l, func(tx meta.Tx) (wire.Message, error) {
		return namespace.ListBuckets(tx, r.Msg.(*wire.ListBuckets))
	})
}
