package consensus

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// Power may fail before every step of a member's start: its IDENTITY is whole,
// and no incarnation that was begun is begun again.
func TestAnIncarnationIsNeverBegunTwice(t *testing.T) {
	for seed := range crashtest.Seeds(t, 4) {
		m := vfs.NewMem()
		begun := uint64(0)
		fs := crashtest.New(m, seed, func(clone *vfs.Mem, at string) {
			c := &Config{ID: 5, Cluster: testCluster, Dir: "/raft", FS: clone}
			lock, n, _, err := openDir(c)
			if err != nil {
				t.Errorf("%s: %v", at, err)
				return
			}
			if n <= begun {
				t.Errorf("%s: incarnation %d after %d", at, n, begun)
			}
			_ = lock.Close()
		})
		for range 5 {
			c := &Config{ID: 5, Cluster: testCluster, Dir: "/raft", FS: fs}
			lock, n, _, err := openDir(c)
			if err == nil {
				err = writeIdentity(c, n)
			}
			if err != nil {
				t.Fatal(err)
			}
			fs.Do(func() { begun = n })
			if err := lock.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func FuzzReadIdentityFile(f *testing.F) {
	m := vfs.NewMem()
	c := &Config{ID: 5, Cluster: testCluster, Dir: "/raft", FS: m}
	if _, _, _, err := openDir(c); err != nil {
		f.Fatal(err)
	}
	ok(f, writeIdentity(c, 1))
	file, err := m.Open("/raft/IDENTITY")
	if err != nil {
		f.Fatal(err)
	}
	b := make([]byte, identitySize)
	if _, err := file.ReadAt(b, 0); err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if id, err := ReadIdentityFile(b, "f"); err == nil && len(b) < identitySize {
			t.Fatalf("%+v from %d bytes", id, len(b))
		}
	})
}

func FuzzReadMembers(f *testing.F) {
	m, err := newMembership([]Member{{ID: 1, Name: "n1", Addr: "a:1"}, {ID: 2, Name: "n2", Addr: "b:2", Learner: true}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(m.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if list, err := ReadMembers(b); err == nil && len(list) > membersMax {
			t.Fatalf("%d members", len(list))
		}
	})
}

// The disk is full, or fails, at the first starts of a member: that is no log that was lost.
func TestAMemberWhoseFirstStartsFailedIsNoneThatLostItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := true
		disk := vfs.NewMem()
		g := &group{t: t, net: newNetwork(t), disks: map[uint64]*vfs.Mem{1: disk}, machines: map[uint64]*machine{}, nodes: map[uint64]*Node{}}
		g.adjust = func(c *Config) {
			c.FS = errfs.Wrap(c.FS, func(op errfs.Op) error {
				if broken && op.Kind == errfs.Preallocate {
					return syscall.ENOSPC
				}
				return nil
			})
		}
		g.machines[1] = newMachine(t, disk, "/state")
		members := []Member{testMember(1)}
		for range 4 {
			if _, err := Start(g.config(1, members)); !errors.Is(err, syscall.ENOSPC) {
				t.Fatal(err)
			}
		}
		broken = false
		g.start(1, members)
		ok(t, g.put(g.leader(), "a"))
		if n := g.nodes[1].Incarnation(); n != 1 {
			t.Errorf("it was started %d times", n)
		}
		g.kill(1)
	})
}
