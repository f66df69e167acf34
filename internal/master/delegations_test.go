package master

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const delegationKey = 4

// recalls returns the next recalls of a gateway.
func (h *hosted) recalls() (r wire.DelegationRecalls) {
	h.c.t.Helper()
	h.c.do(h.conn, &wire.WatchDelegations{}, &r)
	return r
}

func (h *hosted) delegate(ino ashlar.Inode) error {
	note := wire.NFSEntry{Key: delegationKey, Access: wire.ShareDelegation, Value: binary.LittleEndian.AppendUint64([]byte{4}, uint64(ino))}
	return h.conn.Do(h.ctx, root, &wire.Delegate{Entry: note}, nil)
}

// delegatedFile returns an NFS client with a delegation of a file.
func (c *cluster) delegatedFile() (h *hosted, dir, ino ashlar.Inode) {
	c.t.Helper()
	conn := c.dial("nfs a")
	dir = c.makeVolume(conn)
	var f wire.Entry
	c.do(conn, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile}, &f)
	h = c.take(conn, "reader", false)
	h.do(putEntries(wire.NFSEntry{Value: []byte("identity")}), nil)
	eventually(c.t, "the file is delegated", func() bool { return h.delegate(f.Attr.Inode) == nil })
	return h, dir, f.Attr.Inode
}

func TestADelegationOutlivesItsLeaderAndHoldsUpOnlyItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		h, dir, ino := c.delegatedFile()
		c.kill(c.leader().master.cfg.Name)
		c.leader()
		other := c.dial("mount")
		ctx, removed := c.ctx(), make(chan error, 1)
		go func() { removed <- other.Do(ctx, root, &wire.Remove{Parent: dir, Name: "f"}, nil) }()
		want := wire.Delegation{NFSClient: h.epoch.ID, Key: delegationKey}
		eventually(t, "it is recalled", func() bool { return slices.Contains(h.recalls().List, want) })

		for range 1100 { // more than a session may be ahead of its oldest operation
			if err := other.Do(ctx, root, &wire.Remove{Parent: dir, Name: "absent"}, nil); !errors.Is(err, ashlar.NotExist) {
				t.Fatal(err)
			}
		}
		lease := &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive}
		if err := h.conn.Do(h.ctx, root, lease, nil); !wire.IsDelegated(err) || len(removed) > 0 {
			t.Fatalf("the file was removed, or its own gateway may write it: %v", err)
		}
		h.do(putEntries(wire.NFSEntry{Key: delegationKey}), nil)
		if err := <-removed; err != nil {
			t.Error(err)
		}
	})
}
