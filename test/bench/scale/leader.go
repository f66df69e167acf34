package main

import (
	"fmt"
	"time"

	"github.com/tidwall/btree"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchMax is the most operations of one batch, and window how many a session
// has unanswered: what 64 clients at once keep a leader busy with.
const (
	batchMax = 256
	window   = 64
)

// recentMax is how many keys the leader caches.
const recentMax = 1 << 15

// leader evaluates operations into batches and applies them to a store, as a
// leading master does, without a log. It is used by one goroutine.
type leader struct {
	store   *kv.Store
	env     meta.Env
	session ashlar.SessionID
	root    ashlar.Inode
	seq     uint64
	over    btree.Map[string, kv.Op] // the current batch
	recent  map[string]kv.Op         // keys that were read, as the store has them
	err     error
}

// openStore opens the store at dir with the defaults of a master.
func openStore(dir string) (*kv.Store, error) {
	return kv.Open(kv.Options{Dir: dir, Cluster: clusterID})
}

// newLeader makes a cluster with one session and one volume in an empty store.
func newLeader(store *kv.Store) (*leader, error) {
	l := &leader{store: store, recent: map[string]kv.Op{}}
	l.env = meta.Env{Now: time.Now().UnixNano(), Opens: nobody{}, Placer: groups(48), Space: space{}}
	if err := placement.CreateDefaultPool(l, 1, false); err != nil {
		return nil, err
	}
	meta.InitCluster(l, &meta.Cluster{ID: clusterID, History: 1, Created: l.env.Now})
	s, _, err := session.Make(l, l.env.Now, &session.Request{Name: "scale", Incarnation: 1, Nonce: 1})
	if err != nil {
		return nil, err
	}
	l.session = s.ID
	if err := l.apply(); err != nil {
		return nil, err
	}
	reply, err := l.change(&wire.SetVolume{Name: "main"})
	if err != nil {
		return nil, err
	}
	l.root = reply.(*wire.VolumeReply).Root
	return l, l.apply()
}

// change evaluates an operation into the current batch.
func (l *leader) change(body wire.Message) (wire.Message, error) {
	l.seq++
	l.env.Now++
	o := &wire.Operation{Session: l.session, Seq: l.seq, Lowest: 1, Cred: owner, Body: body}
	if l.seq > window {
		o.Lowest = l.seq - window
	}
	reply, _, err := meta.Evaluate(l, &l.env, o)
	if l.err != nil {
		return nil, l.err
	}
	return reply, err
}

// apply applies the current batch.
func (l *leader) apply() error {
	if len(l.recent) > recentMax {
		clear(l.recent)
	}
	l.over.Scan(func(k string, op kv.Op) bool {
		if _, ok := l.recent[k]; ok {
			l.recent[k] = op
		}
		return true
	})
	ops := l.over.Values()
	l.over.Clear()
	return l.store.Apply(ops, l.store.Applied()+1)
}

// mkdir makes a directory.
func (l *leader) mkdir(parent ashlar.Inode, name string) (ashlar.Inode, error) {
	return l.makeOf(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755})
}

// create makes a file.
func (l *leader) create(parent ashlar.Inode, name string) (ashlar.Inode, error) {
	return l.makeOf(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true})
}

func (l *leader) makeOf(m *wire.Make) (ashlar.Inode, error) {
	reply, err := l.change(m)
	if err != nil {
		return 0, fmt.Errorf("make %s: %w", m.Name, err)
	}
	return reply.(*wire.Entry).Attr.Inode, nil
}

func (l *leader) Get(k []byte) ([]byte, bool) {
	if op, ok := l.over.Get(string(k)); ok {
		return op.Value, !op.Delete
	}
	if op, ok := l.recent[string(k)]; ok {
		return op.Value, !op.Delete
	}
	if kind := key.Kind(k[2]); kind == key.KindDentry || kind == key.KindResult {
		return nil, false // every name and sequence number is new
	}
	v, ok, err := l.store.Get(k)
	if err != nil {
		l.err = err
	}
	l.recent[string(k)] = kv.Op{Value: v, Delete: !ok}
	return v, ok
}

func (l *leader) Set(k, v []byte) { l.write(kv.Op{Key: k, Value: v}) }

func (l *leader) Delete(k []byte) { l.write(kv.Op{Key: k, Delete: true}) }

func (l *leader) write(op kv.Op) { l.over.Set(string(op.Key), op) }

// Scan implements meta.Tx; what is measured scans only applied state.
func (l *leader) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	if l.over.Len() > 0 {
		panic("scale: a scan within a batch")
	}
	if err := l.store.Scan(lo, hi, false, fn); err != nil {
		l.err = err
	}
}

// view is the meta.Tx of a read: one state of the store.
type view struct {
	snap *kv.Snap
	err  error
}

// read evaluates a read as a leader does, on a view of the applied state. It
// may be called by several goroutines, beside change.
func read(store *kv.Store, env *meta.Env, s ashlar.SessionID, body wire.Message) (wire.Message, error) {
	snap, err := store.Snapshot()
	if err != nil {
		return nil, err
	}
	v := &view{snap: snap}
	o := &wire.Operation{Session: s, Cred: owner, Body: body}
	reply, _, err := meta.Evaluate(v, env, o)
	if cerr := snap.Close(); cerr != nil && v.err == nil {
		v.err = cerr
	}
	if v.err != nil {
		return nil, v.err
	}
	return reply, err
}

func (v *view) Get(k []byte) ([]byte, bool) {
	b, ok, err := v.snap.Get(k)
	if err != nil {
		v.err = err
	}
	return b, ok
}

func (v *view) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	if err := v.snap.Scan(lo, hi, false, fn); err != nil {
		v.err = err
	}
}

func (*view) Set(_, _ []byte) { panic("scale: a read writes") }

func (*view) Delete(_ []byte) { panic("scale: a read writes") }

// nobody is an open table without entries.
type nobody struct{}

func (nobody) IsOpen(ashlar.Inode) bool                          { return false }
func (nobody) OpenElsewhere(ashlar.Inode, ashlar.SessionID) bool { return false }

// groups places data in groups 1 to n in turn.
type groups int

func (g groups) Choose(_ uint32, n int, seed uint64) ([]ashlar.PGID, error) {
	out := make([]ashlar.PGID, min(n, int(g)))
	for i := range out {
		out[i] = ashlar.PGID((seed+uint64(i))%uint64(g) + 1)
	}
	return out, nil
}

// space is an empty pool.
type space struct{}

func (space) Space(uint32) (total, free uint64) { return 1 << 40, 1 << 40 }

func (space) FreeInodes(uint32) uint64 { return 1 << 40 }

func (space) Allow(uint32, ashlar.SessionID) (uint64, time.Duration) { return 0, 0 }
