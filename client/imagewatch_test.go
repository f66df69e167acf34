package client

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// listCounter counts a client's listings, and the records in them.
type listCounter struct {
	*mastering
	lists, records atomic.Int64
	changed        atomic.Pointer[string] // if set, the leader reports this name for every change
}

func (l *listCounter) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	if w, is := body.(*wire.WatchDocumentNames); is && l.changed.Load() != nil {
		r := reply.(*wire.DocumentNames)
		err := l.watch(w, r)
		r.All, r.Names = false, []string{*l.changed.Load()}
		return err
	}
	err := l.mastering.Do(ctx, cred, body, reply)
	if page, is := reply.(*wire.DocumentsPage); is {
		l.lists.Add(1)
		l.records.Add(int64(len(page.Documents)))
	}
	return err
}

func TestAClientRereadsOnlyTheRecordsOfItsOpenImages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMastering(t), t.Context()
		defer func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.over = true
			m.moved.Broadcast()
		}()
		c, _ := m.client()
		count := &listCounter{mastering: m}
		c.meta, c.images, c.conf.Logger = count, nil, slog.New(slog.DiscardHandler) // nil starts the watch
		other, _ := m.client()
		create := func(name string) {
			_, err := other.CreateImage(ctx, name, CreateImage{Size: 1 << 20})
			ok(t, err)
		}
		open := func(name string) *Image {
			i, err := c.OpenImage(ctx, name, OpenImage{ReadOnly: true})
			ok(t, err)
			return i
		}
		grow := func(i *Image, name string, lists, records int64) {
			t.Helper()
			synctest.Wait()
			count.lists.Store(0)
			count.records.Store(0)
			size := 2 * i.Size()
			ok(t, other.ResizeImage(ctx, name, size, false))
			if synctest.Wait(); i.Size() != size || i.Info().Name != name {
				t.Errorf("got %s with %d bytes, want %s with %d", i.Info().Name, i.Size(), name, size)
			}
			if count.lists.Load() != lists || count.records.Load() != records {
				t.Errorf("%d listings with %d records, want %d with %d", count.lists.Load(), count.records.Load(), lists, records)
			}
		}
		for k := range 20 {
			create(fmt.Sprintf("d%02d", k))
		}
		first, err := other.imageRecord(ctx, imageName{pool: "default", name: "d00"})
		ok(t, err)
		i := open("d00")
		grow(i, "d00", 1, 1)
		ok(t, other.RenameImage(ctx, "d00", "new"))
		create("d00")
		grow(i, "new", 1, 1)
		grow(open("new"), "new", 1, 1)
		grow(open("d01"), "d01", 2, 2)
		grow(open("d02"), "d02", 1, 21) // one listing is now cheaper
		count.changed.Store(new("image/default/d03"))
		create("ends-the-current-watch")
		grow(open("d03"), "d03", 1, 1)
		if i.changed(first); i.Size() != 8<<20 {
			t.Errorf("a late, older record set the size to %d", i.Size())
		}
	})
}
