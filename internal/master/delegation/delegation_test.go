package delegation

import (
	"context"
	"encoding/binary"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type memory struct{ tx metatest.Mem }

func (m *memory) Read(f func(meta.Tx) error) error { return f(&m.tx) }

// stoppedClock moves only when the test says so.
type stoppedClock struct {
	clock.Clock
	now clock.Time
}

func (c *stoppedClock) Now() clock.Time { return c.now }

func (c *stoppedClock) AfterFunc(d time.Duration, f func()) func() bool {
	c.now = c.now.Add(d)
	f()
	return func() bool { return false }
}

func TestTheLeaderRevokesADelegationOnlyAfterALeaseWithoutAGateway(t *testing.T) {
	const ino = ashlar.Inode(key.VolumePartition)<<52 | 7
	st, c := new(memory), new(stoppedClock)
	table, clients := New(c), meta.NFSClients(&st.tx)
	take := func() *wire.NFSClient { // by a session that has ended
		x, err := clients.Take(99, &wire.TakeNFSClient{At: "192.0.2.1", Name: "c", Label: "c"})
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	id := take().ID
	if err := clients.Delegate(id, wire.NFSEntry{Key: 4, Access: wire.ShareDelegation, Value: binary.LittleEndian.AppendUint64([]byte{4}, uint64(ino))}); err != nil {
		t.Fatal(err)
	}
	after := func(d time.Duration) error {
		c.now = c.now.Add(d)
		return table.Await(t.Context(), st, []ashlar.Inode{ino})
	}
	if !wire.IsDelegated(after(0)) || !wire.IsDelegated(after(time.Minute)) {
		t.Fatal("it was revoked within the lease")
	}
	take()
	if !wire.IsDelegated(after(time.Minute)) {
		t.Fatal("it was revoked although a gateway may have renewed the lease")
	}
	if err := after(RevokeAfter); err != nil || meta.IsDelegated(&st.tx, ino) {
		t.Fatalf("it was not revoked: %v", err)
	}
	_, kept := st.tx.Get(key.NFSEntry(id, 4))
	if n, _ := clients.CountDelegations(id); n != 0 || !kept || !table.Contended(ino) {
		t.Error("the next gateway would not find a revoked delegation, or could delegate the file again")
	}
}

func (m *memory) Change(_ context.Context, f func(meta.Tx, *meta.Env) (string, error)) error {
	_, err := f(&m.tx, &meta.Env{})
	return err
}
