package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// masters adds shared locks and a log of changed records to a world.
type masters struct {
	cost    atomic.Int64 // requests for records, and the records in the replies
	refused atomic.Int64 // attempts to lock a name that is shared

	mu      sync.Mutex
	shared  map[string]int
	changed []string // by the administrator
	wake    chan struct{}
}

func (w *world) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	docs, revision, err := w.Memory.Documents(ctx, prefix)
	w.masters.cost.Add(int64(1 + len(docs)))
	return docs, revision, err
}

func (m *member) Share(_ context.Context, name string) (func(), error) {
	add := func(n int) {
		m.masters.mu.Lock()
		defer m.masters.mu.Unlock()
		m.masters.shared[name] += n
	}
	if f := m.sharing.Swap(nil); f != nil {
		(*f)()
	}
	add(1)
	return func() { add(-1) }, nil
}

func (m *member) WatchDocumentNames(ctx context.Context, _ string, revision uint64) (*wire.DocumentNames, error) {
	for {
		m.masters.mu.Lock()
		names, wake := slices.Clone(m.masters.changed[revision:]), m.masters.wake
		m.masters.mu.Unlock()
		if len(names) > 0 {
			return &wire.DocumentNames{Revision: revision + uint64(len(names)), Names: names}, nil
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (m *member) OpenTargetSecret(_ context.Context, _ string, encrypted []byte) ([]byte, error) {
	return encrypted, nil
}

func (o *opened) Limited() bool { return o.m.limited.Load() }

func (o *opened) Throttle(bytes int) time.Duration {
	o.m.throttled.Add(int64(bytes))
	return time.Duration(o.m.backlog.Load())
}

func (o *opened) Backlog() time.Duration {
	defer o.m.rechecks.Add(1)
	return time.Duration(o.m.backlog.Load())
}

// adminRoute leads an administrator's requests to the world of a member.
type adminRoute struct {
	adminconn.Route
	m *member
}

func (m *member) admin() *admin.Conn {
	return (*admin.Conn)(adminconn.New(adminRoute{m: m}, adminconn.Options{}))
}

func (r adminRoute) Ask(ctx context.Context, addr string, q, reply wire.Message) error {
	return r.m.client.Call(ctx, addr, q, reply)
}

func (r adminRoute) Do(ctx context.Context, q, reply wire.Message) error {
	w := r.m.world
	w.masters.mu.Lock()
	defer w.masters.mu.Unlock()
	switch q := q.(type) {
	case *wire.CryptTargetSecret:
		reply.(*wire.Secret).Secret = q.Text
	case *wire.SetName:
		reply.(*wire.NameReply).Granted = w.masters.shared[q.Name] == 0
		w.masters.refused.Add(int64(w.masters.shared[q.Name]))
	case *wire.ListLocks:
		reply.(*wire.ListLocksReply).Locks = []ashlar.LockStatus{{Name: state.GatewayLocks + "n1"}}
	case *wire.ListDocuments:
		return r.list(ctx, q.Prefix, reply.(*wire.DocumentsPage))
	case *wire.PutDocuments:
		d := q.Documents[0]
		w.masters.changed = append(w.masters.changed, d.Name)
		close(w.masters.wake)
		w.masters.wake = make(chan struct{})
		return w.PutDocuments(ctx, ashlar.Document{Name: d.Name, Version: d.Version, Value: d.Value})
	default:
		return ashlar.Unsupported
	}
	return nil
}

func (r adminRoute) list(ctx context.Context, prefix string, page *wire.DocumentsPage) error {
	docs, _, err := r.m.Documents(ctx, prefix)
	for _, d := range docs {
		page.Documents = append(page.Documents, wire.Document{Name: d.Name, Version: d.Version, Value: d.Value})
	}
	if about, err := r.m.Describe(ctx, strings.TrimPrefix(prefix, "image/")); err == nil {
		page.Documents = []wire.Document{{Name: prefix, Version: 1, Value: fmt.Appendf(nil, `{"uuid":%q}`, about.UUID)}}
	}
	return err
}
