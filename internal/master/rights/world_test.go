package rights

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// world is the state of masters with two volumes, each with a file "a" that only root may use.
type world struct {
	metatest.Mem
	t            *testing.T
	leasing      leasing.Tables
	queue        *lock.Queue
	session      ashlar.SessionID
	seq          uint64
	ours, theirs volume
}

type volume struct {
	*wire.VolumeReply
	file ashlar.Inode
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, leasing: leasing.Tables{Leases: lease.New(1), Opens: metatest.Opens{}}, queue: lock.NewQueue()}
	key.StoreNumber(w, key.PoolName(namespace.DefaultPool), uint32(1))
	s, _, _ := session.Make(w, 0, &session.Request{Incarnation: 1})
	w.session = s.ID
	w.ours, w.theirs = w.volume("ours"), w.volume("theirs")
	return w
}

func (w *world) volume(name string) volume {
	pool := namespace.DefaultPool
	if of, hidden := ashlar.ImagePool(name); hidden {
		pool = of
		key.StoreNumber(w, key.PoolName(pool), uint32(1))
	}
	v := w.must(nil, &wire.SetVolume{Name: name, Pool: pool, Policy: ashlar.DefaultPolicy, Mode: 0o1777}).(*wire.VolumeReply)
	return volume{v, w.must(nil, &wire.Make{Parent: v.Root, Name: "a", Type: ashlar.TypeFile, Mode: 0o600}).(*wire.Entry).Attr.Inode}
}

// key returns a key for our volume.
func (w *world) key(r wire.Rights) *wire.Principal {
	r.Volumes = append(r.Volumes, w.ours.ID)
	return &wire.Principal{Kind: wire.PrincipalKey, ID: 7, Name: "k", Rights: r}
}

func (w *world) Rollback() { w.Discard() }

func (w *world) Touched() (inos []ashlar.Inode) {
	for _, x := range w.Batch() {
		if ino, ok := key.InodeOf(x.Key); ok {
			inos = append(inos, ino)
		}
	}
	return inos
}

// do does an operation as root, with a key or without. What it wrote is the batch.
func (w *world) do(h *wire.Principal, body wire.Message) (wire.Message, error) {
	w.Commit()
	w.seq++
	o := &wire.Operation{Session: w.session, Seq: w.seq, Lowest: w.seq, Cred: ashlar.Cred{Checked: true}, Leases: true, Body: body, By: h}
	if h != nil {
		if err := Check(w, h, o); err != nil {
			return nil, err
		}
	}
	reply, _, err := w.leasing.Evaluate(w, &meta.Env{Now: 1, Placer: metatest.Groups(4), Space: metatest.Free{}, Locks: w.queue}, o)
	if err == nil && (!wire.Changes(body) || len(w.Touched()) > 0) {
		w.leasing.Grant(w, o, reply)
	}
	w.queue.Commit()
	return reply, err
}

func (w *world) must(h *wire.Principal, body wire.Message) wire.Message {
	w.t.Helper()
	reply, err := w.do(h, body)
	if err != nil {
		w.t.Fatalf("%T: %v", body, err)
	}
	return reply
}
