package usage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// testLeader locks the store for each read, so that a request can be served while a scan waits.
type testLeader struct{ *leadertest.Leader }

func (testLeader) Confirm(context.Context) error { return nil }

func (l testLeader) Read(f func(meta.Tx) error) error { return f(lockingTx{l: l.Leader}) }

type lockingTx struct {
	meta.Tx
	l *leadertest.Leader
}

func (t lockingTx) Get(k []byte) (v []byte, ok bool) {
	t.l.Read(func(tx meta.Tx) error { v, ok = tx.Get(k); return nil })
	return v, ok
}

func (t lockingTx) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	t.l.Read(func(tx meta.Tx) error { tx.Scan(lo, hi, fn); return nil })
}

// world is a cluster with the volume "v". Its disks store single bytes instead of blocks.
type world struct {
	t      *testing.T
	l      testLeader
	f      *reporter
	volume *wire.VolumeReply
	bytes  map[ashlar.LayerID]map[uint64]bool
	// beforeMeasure, unless nil, can delay or fail a request to a primary.
	beforeMeasure func() error
}

func newWorld(t *testing.T, trashRetention int64) *world {
	w := &world{t: t, l: testLeader{leadertest.New(t)}, bytes: map[ashlar.LayerID]map[uint64]bool{}}
	w.l.Env.TrashRetention = trashRetention
	w.volume = w.do(&wire.SetVolume{Name: "v"}).(*wire.VolumeReply)
	w.f = newReporter(w.l, w.measure, pool{})
	return w
}

// measure answers with one chain at a time.
func (w *world) measure(_ context.Context, _ ashlar.PGID, layers []wire.MeasuredLayer) (*wire.LayerSpaces, error) {
	if w.beforeMeasure != nil {
		if err := w.beforeMeasure(); err != nil {
			return nil, err
		}
	}
	reply := new(wire.LayerSpaces)
	for n := 0; n < len(layers) && (n == 0 || layers[n].Span > 0); n++ {
		covered := func(above []wire.MeasuredLayer) (sum uint64) {
			for off := range w.bytes[layers[n].Layer] {
				for _, l := range above {
					if w.bytes[l.Layer][off] {
						sum++
						break
					}
				}
			}
			return sum
		}
		reply.List = append(reply.List, wire.LayerSpace{
			Stored: uint64(len(w.bytes[layers[n].Layer])), Hidden: covered(layers[:n]), Replaced: covered(layers[n-int(layers[n].Span) : n]),
		})
	}
	return reply, nil
}

// do evaluates an operation as the leader does, with the freezes and snapshots that it needs.
func (w *world) do(m wire.Message) (reply wire.Message) {
	w.t.Helper()
	w.l.Env.Now += 1e9
	w.l.MustChange(func(tx meta.Tx) (err error) {
		e := &w.l.Env
		env := &namespace.Env{Now: e.Now, Opens: e.Opens, Placer: e.Placer, TrashRetention: e.TrashRetention}
		evaluate := func() error {
			b := key.NewBuffer(tx)
			if reply, _, _, err = meta.Namespace.Evaluate(b, env, &namespace.Call{Cred: &ashlar.Cred{}, Body: m}); err == nil {
				b.Flush()
			}
			return err
		}
		if need, ok := errors.AsType[*snapshot.NeedSnapshot](evaluate()); ok {
			w.check(snapshot.Prepare(tx, env.Now, need))
			s, err := snapshot.Begin(tx, env.Now, need)
			w.check(err)
			env.Sealed = s.ID
			return evaluate()
		}
		if need := meta.AsNeedLayerChange(err); need != nil {
			w.check(namespace.BeginLayerChange(tx, need))
			env.LayerChangeDone = func(ashlar.LayerID, ashlar.Generation) bool { return true }
			evaluate()
			w.check(meta.Namespace.FinishLayerChange(tx, env.Now, need.Layer))
		}
		return err
	})
	return reply
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) mkdir(parent ashlar.Inode, name string) ashlar.Inode {
	return w.do(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir}).(*wire.Entry).Attr.Inode
}

// create makes a file with the bytes [from, to).
func (w *world) create(parent ashlar.Inode, name string, from, to uint64) ashlar.Inode {
	ino := w.do(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeFile}).(*wire.Entry).Attr.Inode
	w.write(ino, from, to)
	return ino
}

func (w *world) clone(source, parent ashlar.Inode, name string) ashlar.Inode {
	return w.do(&wire.Clone{Source: source, Parent: parent, Name: name}).(*wire.Entry).Attr.Inode
}

func (w *world) write(ino ashlar.Inode, from, to uint64) {
	w.l.MustChange(func(tx meta.Tx) error {
		if need := meta.AsNeedLayerChange(namespace.Unshare(tx, ino)); need != nil {
			return errors.Join(namespace.BeginLayerChange(tx, need), meta.Namespace.FinishLayerChange(tx, w.l.Env.Now, need.Layer))
		}
		return nil
	})
	e := w.do(&wire.GetAttr{Inode: ino}).(*wire.Entry)
	w.store(e.Object.Layer, from, to)
	w.do(&wire.Commit{Inode: ino, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: max(to, e.Attr.Size)})
}

func (w *world) store(l ashlar.LayerID, from, to uint64) {
	if w.bytes[l] == nil {
		w.bytes[l] = map[uint64]bool{}
	}
	for off := from; off < to; off++ {
		w.bytes[l][off] = true
	}
}

func (w *world) snapshot(name string) uint64 {
	return w.do(&wire.CreateSnapshot{Volume: w.volume.ID, Name: name}).(*wire.VolumeSnapshot).ID
}

// deleteSnapshot deletes a snapshot, but merges no layers.
func (w *world) deleteSnapshot(id uint64) {
	w.do(&wire.DeleteSnapshot{Volume: w.volume.ID, ID: id})
	for d := (&snapshot.Deletion{Volume: w.volume.ID, ID: id}); d != nil; {
		w.l.MustChange(func(tx meta.Tx) (err error) {
			d, err = d.Continue(tx, 100)
			return err
		})
	}
}

func (w *world) try(m wire.GetUsage) (u *report.Usage, await uint64, err error) {
	reply, err := w.f.getUsage(w.t.Context(), &rpc.Request{Msg: &m})
	if err != nil {
		return nil, 0, err
	}
	err = json.Unmarshal(reply.(*wire.UsageReply).JSON, &u)
	return u, reply.(*wire.UsageReply).Await, err
}

// want measures again, and compares a report. at is empty or VOLUME:/PATH.
func (w *world) want(by report.UsageView, at string, entries ...string) *report.Usage {
	w.t.Helper()
	m := wire.GetUsage{By: string(by), Refresh: true}
	m.Volume, m.Path, _ = strings.Cut(at, ":")
	var u *report.Usage
	for ; m.Refresh || m.Await != 0; m.Refresh = false {
		var err error
		u, m.Await, err = w.try(m)
		w.check(err)
	}
	w.compare(u, entries...)
	return u
}

// compare expects entries of the form "KIND NAME FILES SIZE STORED".
func (w *world) compare(u *report.Usage, entries ...string) {
	w.t.Helper()
	var got []string
	var stored uint64
	for _, e := range u.Entries {
		text := strings.Join(strings.Fields(fmt.Sprintln(e.Kind, e.Name, e.Files, e.Size, e.Stored)), " ")
		if stored += e.Stored; e.Frees != nil {
			text += fmt.Sprint(" frees ", *e.Frees)
		}
		got = append(got, text)
	}
	if a, b := strings.Join(got, "\n"), strings.Join(entries, "\n"); a != b || stored != u.Total.Stored {
		w.t.Errorf("by %s, with the total %+v:\n%s\nwant:\n%s", u.By, u.Total, a, b)
	}
}
