package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/names"
)

// What clients do with names that they cache, and change, under leases.
const (
	leasedTrees = 2
	leasedMost  = 6 // operations between two fsyncs of a directory
)

// asker has a view asked what the masters are asked otherwise.
type asker struct{ fs *file.FS }

func (a asker) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	var at ashlar.Attr
	var err error
	switch m := body.(type) {
	case *wire.Make:
		at, err = a.fs.Make(ctx, cred, m)
	case *wire.Remove:
		at, err = a.fs.Remove(ctx, cred, m.Parent, m.Name, m.Dir)
	case *wire.Rename:
		at, _, err = a.fs.Rename(ctx, cred, m)
	case *wire.Link:
		at, err = a.fs.Link(ctx, cred, m.Inode, m.Parent, m.Name)
	case *wire.Lookup:
		at, err = a.fs.Lookup(ctx, cred, m.Parent, m.Name)
	case *wire.GetAttr:
		at, err = a.fs.GetAttr(ctx, cred, m.Inode)
	case *wire.Readdir:
		r, err := a.fs.Readdir(ctx, cred, m)
		if err == nil {
			*reply.(*wire.ReaddirReply) = *r
		}
		return err
	default:
		return fmt.Errorf("a view is not asked for a %T", m)
	}
	reply.(*wire.Entry).Attr = at
	return err
}

// pending notes operations of which it is not known yet whether they stay: what is
// changed under leases may be lost with the session, and what was read after that with
// it.
type pending struct {
	*worker
	session int // its process in the history
}

func (p pending) Begin(o *history.Op) {
	o.Process = p.session
	p.begin(o)
}

func (p pending) End(o *history.Op, err error) {
	p.answer(o, err)
	o.GaveUp = 0 // the session's next change may be made here, and tells the masters nothing
	p.loose[len(p.loose)-1] = *o
}

// useNames changes and reads names through the client's view, and syncs them some time
// later. They count from when they returned, if the session outlived the sync.
func (w *worker) useNames() {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	_, ended, err := w.contended.conn.WaitSession(ctx)
	if tolerate(err) {
		return
	}
	if w.names == nil {
		w.names = &names.Worker{Ask: asker{w.contended.fs}, Notes: pending{w, w.namesProcess()}, Trees: w.c.leased, Rand: w.rng, NewID: w.value}
	}
	for range 1 + w.rng.IntN(leasedMost) {
		w.names.Step(ctx)
	}
	<-time.After(time.Duration(w.rng.Int64N(int64(bufferedMax))))
	err = w.contended.syncNames()
	lost := err != nil
	select {
	case <-ended:
		lost = true
	default:
	}
	w.c.trace.add("client %d synced %d operations on names, lost %v: %v", w.id, len(w.loose), lost, err)
	for i := range w.loose {
		o := &w.loose[i]
		if exExpiredNames.applies(lost) && !forget(o) {
			continue
		}
		w.c.unanswered.add(o)
		w.rec.Add(*o)
	}
	w.loose = nil
}

// lasting notes operations on names that only this host changes: they stay whatever
// becomes of the session, but for the last before the process is killed.
type lasting struct{ pending }

func (l lasting) End(o *history.Op, err error) {
	l.pending.End(o, err)
	l.end(o)
}

// useOwn changes and reads names that only this host changes, or syncs them. If the
// process is killed, the names are as they were at some time since.
func (w *worker) useOwn() {
	if w.names == nil {
		w.names = &names.Worker{Ask: asker{w.files.fs}, Notes: lasting{pending{w, w.filesProcess()}}, Trees: []names.Tree{w.own}, Rand: w.rng, NewID: w.value}
	}
	if w.rng.IntN(leasedMost) > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		w.names.Step(ctx)
		return
	}
	o := history.Op{Client: w.id, Process: w.filesProcess(), Kind: history.NamesSync, Key: w.own.Key, Call: w.now()}
	if err := w.files.syncNames(); err != nil {
		w.wrong("%s: names that nobody else changes: %w", o.Key, err)
		return
	}
	w.answer(&o, nil)
	w.rec.Add(o)
}

// forget makes an operation one that may have been made at any later time, or never;
// false if it can not have changed anything.
func forget(o *history.Op) bool {
	if !o.Kind.Changes() || o.Errno != "" {
		return false
	}
	switch o.Kind {
	case history.Create, history.Mkdir, history.Link, history.BlockWrite, history.ObjectPut:
	default:
		o.Value = 0 // what was removed or moved
	}
	o.Return, o.Links = history.Never, 0
	return true
}

// syncNames returns when it is known of every change what became of it.
func (v *view) syncNames() error {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
		err := v.fs.SyncNames(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}

// makeLeased makes the directories that clients have leases on.
func (r *run) makeLeased(ctx context.Context) error {
	for i := range leasedTrees {
		t, err := r.makeTree(ctx, fmt.Sprintf("leased%d", i))
		if err != nil {
			return err
		}
		r.c.leased = append(r.c.leased, t)
	}
	for _, k := range r.clients {
		t, err := r.makeTree(ctx, "own-"+k.name)
		if err != nil {
			return err
		}
		k.own, r.c.own = t, append(r.c.own, t)
	}
	return nil
}

// makeTree makes an empty directory for names, which the administrator reads in the end.
func (r *run) makeTree(ctx context.Context, name string) (t names.Tree, err error) {
	t.Key = name
	if t.Top, err = r.makeDir(ctx, r.c.volume.Root, name); err != nil {
		return t, err
	}
	r.admin.trees = append(r.admin.trees, t)
	return t, nil
}
