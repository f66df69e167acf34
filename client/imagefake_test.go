package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	metasnapshot "github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// mastering is masters that evaluate for real, with chunkservers, and fail when they
// are told to.
type mastering struct {
	mu      sync.Mutex
	mem     metatest.Mem
	opens   metatest.Opens
	env     meta.Env
	session ashlar.SessionID
	seq     uint64
	frozen  bool // every cut is done
	data    *layers
	locks   *locking // whose sessions are the clients'
	// moved tells whoever watches documents that some were changed, or that it is over.
	moved *sync.Cond
	over  bool
	// meanwhile, if it is set, is called once instead of cutting the client off.
	meanwhile func()
	// left is how many requests are answered before the client is cut off, below 0
	// for no end; the last of them takes effect with last.
	left int
	last bool
}

func newMastering(t *testing.T) *mastering {
	m := &mastering{left: -1, opens: metatest.Opens{}, locks: newLocking()}
	m.moved = sync.NewCond(&m.mu)
	m.data = &layers{m: m, all: map[ashlar.LayerID]*layer{}}
	m.env = meta.Env{
		Now: 1000, Opens: m.opens, Placer: metatest.Groups(4), Space: metatest.Free{Total: 1 << 50, Left: 1 << 50},
		LayerChangeDone: func(ashlar.LayerID, ashlar.Generation) bool { return m.frozen },
	}
	meta.InitCluster(&m.mem, &meta.Cluster{ID: ashlar.ClusterID{1}, History: 1})
	key.StoreNumber(&m.mem, key.PoolName("default"), uint32(1))
	s, _, err := session.Make(&m.mem, m.env.Now, &session.Request{Name: "test", Incarnation: 7, Nonce: 9})
	ok(t, err)
	m.session = s.ID
	m.mem.Commit()
	return m
}

// client returns a client and its session.
func (m *mastering) client() (*Client, *fakeConn) {
	c := m.locks.client()
	return &Client{meta: m, locks: c, data: m.data, images: map[*Image]bool{}}, c
}

var errCutOff = ashlar.E("masters", ashlar.Canceled, "", errors.New("the client is gone"))

// request does what a client asks for, unless it is cut off.
func (m *mastering) request(f func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.left == 0 {
		return errCutOff
	}
	m.left--
	if do := m.meanwhile; m.left == 0 && do != nil {
		m.left, m.meanwhile = -1, nil
		m.mu.Unlock()
		do()
		m.mu.Lock()
	}
	if m.left == 0 && !m.last {
		return errCutOff
	}
	err := f()
	if m.left == 0 {
		return errCutOff // and nobody hears the answer
	}
	return err
}

// allow sets the number of requests that are left, and returns the previous number.
func (m *mastering) allow(n int) (left int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	left, m.left = m.left, n
	return left
}

// interrupt runs f, and returns how many requests were left. At request n it calls meanwhile, or cuts
// the client off if that is nil. The lock is for clients that send requests in the background.
func (m *mastering) interrupt(n int, last bool, meanwhile, f func()) (left int) {
	m.mu.Lock()
	m.left, m.last, m.meanwhile = n, last, meanwhile
	m.mu.Unlock()
	f()
	defer m.gone(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.meanwhile = nil
	return m.left
}

// gone is the end of a client that was cut off, and of the power with it.
func (m *mastering) gone(power bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left = -1
	clear(m.opens)
	if power {
		m.data.loseUnsynced()
	}
}

func (m *mastering) Session() ashlar.SessionID { return m.session }

func (m *mastering) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return m.DoIn(ctx, 0, cred, body, reply)
}

func (m *mastering) DoIn(_ context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if w, ok := body.(*wire.WatchDocumentNames); ok {
		return m.watch(w, reply.(*wire.DocumentNames))
	}
	return m.request(func() error {
		if in != 0 && !m.locks.alive(in) {
			return ashlar.NoSession
		}
		r, err := m.evaluate(cred, body)
		if err != nil || reply == nil {
			return err
		}
		b, err := wire.Encode(nil, r)
		if err != nil {
			return err
		}
		return wire.Decode(b, reply)
	})
}

// watch answers when documents were changed after a revision.
func (m *mastering) watch(w *wire.WatchDocumentNames, r *wire.DocumentNames) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.All = true
	for r.Revision = w.Revision; r.Revision == w.Revision && err == nil; {
		if m.over {
			return errCutOff
		}
		if r.Revision, err = document.Revision(&m.mem); r.Revision == w.Revision {
			m.moved.Wait()
		}
	}
	return err
}

func (m *mastering) evaluate(cred ashlar.Cred, body wire.Message) (wire.Message, error) {
	if r, isRelease := body.(*wire.Release); isRelease {
		for _, ino := range r.Inodes {
			m.opens.Close(ino, m.session)
		}
		return &wire.Empty{}, nil
	}
	if _, ok := body.(*wire.GetGroups); ok {
		return &wire.GroupsReply{}, nil
	}
	if _, ok := body.(*wire.GetStatusPage); ok {
		return m.volumeStatus()
	}
	o := &wire.Operation{Session: m.session, Cred: cred, Body: body}
	if wire.Changes(body) {
		m.seq++
		o.Seq, o.Lowest = m.seq, m.seq
	}
	m.env.Now = max(m.env.Now+1000, time.Now().UnixNano())
	tx := namespace.WithSnapshots(&m.mem, func(err error) { panic(err) })
	r, _, err := meta.Evaluate(tx, &m.env, o)
	if need := new(*metasnapshot.NeedSnapshot); errors.As(err, need) {
		m.mem.Discard()
		r, err = m.takeSnapshot(tx, o, *need)
	}
	if n := meta.AsNeedLayerChange(err); n != nil {
		m.mem.Discard()
		if err := namespace.BeginLayerChange(&m.mem, n); err != nil {
			return nil, err
		}
		m.mem.Commit()
		if !n.Freeze {
			m.data.cut(n.Layer, n.Size)
		}
		m.frozen = true
		defer func() { m.frozen = false }()
		if r, _, err = meta.Evaluate(tx, &m.env, o); err == nil {
			err = meta.Namespace.FinishLayerChange(&m.mem, m.env.Now, n.Layer)
		}
	}
	m.mem.Commit()
	m.moved.Broadcast()
	if e, isEntry := r.(*wire.Entry); isEntry {
		if _, opened := body.(*wire.Open); opened {
			m.opens.Open(e.Attr.Inode, m.session)
		}
	}
	return r, err
}

// volumeStatus returns a status that has only the names of the visible volumes.
func (m *mastering) volumeStatus() (wire.Message, error) {
	volumes, err := namespace.Volumes(&m.mem)
	var st wire.Status
	for _, v := range volumes {
		if v.Name != ashlar.ImageVolume("default") {
			st.Volumes = append(st.Volumes, report.VolumeStatus{Name: v.Name})
		}
	}
	b, encodeErr := json.Marshal(&st)
	return &wire.StatusReply{JSON: b}, errors.Join(err, encodeErr)
}

func (m *mastering) takeSnapshot(tx key.Tx, o *wire.Operation, need *metasnapshot.NeedSnapshot) (wire.Message, error) {
	if err := metasnapshot.Prepare(tx, m.env.Now, need); err != nil {
		return nil, err
	}
	s, err := metasnapshot.Begin(tx, m.env.Now, need)
	if err != nil {
		return nil, err
	}
	m.mem.Commit()
	sealed := m.env
	sealed.Sealed = s.ID
	r, _, err := meta.Evaluate(tx, &sealed, o)
	return r, err
}

// files counts the files of the hidden volume.
func (m *mastering) files(t *testing.T) int {
	t.Helper()
	v, err := m.evaluate(ashlar.Cred{Checked: true}, &wire.FindVolume{Name: ashlar.ImageVolume("default")})
	ok(t, err)
	r, err := m.evaluate(ashlar.Cred{Checked: true}, &wire.Readdir{Inode: v.(*wire.VolumeReply).Root, Limit: 1000})
	ok(t, err)
	return len(r.(*wire.ReaddirReply).Entries)
}

// layers is the chunkservers of mastering: the data of layers, which lie over one
// another as the masters say.
type layers struct {
	m   *mastering
	all map[ashlar.LayerID]*layer
}

// layer is its blocks by number, nil for zeros. One that is not there is that of the
// layer below.
type layer struct {
	blocks, stable map[uint64][]byte // as they are, and as a power failure leaves them
	below          uint64            // the first block that shows nothing of the layer below
}

const dataBlock = ashlar.BlockSize

func (d *layers) layer(id ashlar.LayerID) *layer {
	if d.all[id] == nil {
		d.all[id] = &layer{blocks: map[uint64][]byte{}, stable: map[uint64][]byte{}, below: math.MaxUint64}
	}
	return d.all[id]
}

// stack returns a layer and those below it.
func (d *layers) stack(id ashlar.LayerID) (all []ashlar.LayerID) {
	for id != 0 {
		all = append(all, id)
		var l namespace.Layer
		if _, err := key.Load(&d.m.mem, key.Layer(id), &l); err != nil {
			panic(err)
		}
		id = l.Parent
	}
	return all
}

// block returns what a stack shows, nil for zeros.
func (d *layers) block(stack []ashlar.LayerID, k uint64) []byte {
	for _, id := range stack {
		l := d.layer(id)
		if b, ok := l.blocks[k]; ok || k >= l.below {
			return b
		}
	}
	return nil
}

// where returns the runs of [off, off+n) in which some layer of stacks has blocks that
// are wanted.
func (d *layers) where(off, n uint64, wanted func(k uint64) bool, stacks ...[]ashlar.LayerID) (runs [][2]uint64) {
	set := map[uint64]bool{}
	for _, id := range slices.Concat(stacks...) {
		for k := range d.layer(id).blocks {
			if k*dataBlock >= off && k*dataBlock < off+n && wanted(k) {
				set[k] = true
			}
		}
	}
	for _, k := range slices.Sorted(maps.Keys(set)) {
		if last := len(runs) - 1; last >= 0 && runs[last][1] == k*dataBlock {
			runs[last][1] += dataBlock
			continue
		}
		runs = append(runs, [2]uint64{k * dataBlock, (k + 1) * dataBlock})
	}
	return runs
}

// change is a request that changes [off, off+n) of a layer, to p or, if that is nil, to
// zeros.
func (d *layers) change(ref *object.Ref, p []byte, off, n uint64, flags uint32) error {
	return d.m.request(func() error {
		var l namespace.Layer
		if _, err := key.Load(&d.m.mem, key.Layer(ref.Layer), &l); err != nil || len(l.Children) > 0 {
			return ashlar.E("data", ashlar.WrongGeneration, "it is frozen", err)
		}
		if (off|n)%dataBlock != 0 {
			return ashlar.E("data", ashlar.Invalid, "it is not whole blocks", nil)
		}
		for at := uint64(0); at < n; at += dataBlock {
			var b []byte
			if p != nil {
				b = bytes.Clone(p[at : at+dataBlock])
			}
			d.layer(ref.Layer).blocks[(off+at)/dataBlock] = b
			if flags&wire.WriteSync != 0 {
				d.layer(ref.Layer).stable[(off+at)/dataBlock] = b
			}
		}
		return nil
	})
}

// cut is a layer that was made shorter.
func (d *layers) cut(id ashlar.LayerID, size uint64) {
	l, end := d.layer(id), (size+dataBlock-1)/dataBlock
	l.below = min(l.below, end)
	for _, m := range []map[uint64][]byte{l.blocks, l.stable} {
		maps.DeleteFunc(m, func(k uint64, _ []byte) bool { return k >= end })
	}
}

// loseUnsynced is the power failing everywhere.
func (d *layers) loseUnsynced() {
	for _, l := range d.all {
		l.blocks = maps.Clone(l.stable)
	}
}

func (*layers) LastLoss(context.Context, ashlar.PGID) (ashlar.Epoch, error) { return 0, nil }

func (d *layers) ReadAt(_ context.Context, ref *object.Ref, p []byte, off uint64) error {
	return d.m.request(func() error {
		stack := d.stack(ref.Layer)
		for n := 0; n < len(p); {
			at := off + uint64(n)
			to := min(len(p), n+int(dataBlock-at%dataBlock))
			clear(p[n:to])
			if b := d.block(stack, at/dataBlock); b != nil {
				copy(p[n:to], b[at%dataBlock:])
			}
			n = to
		}
		return nil
	})
}

func (d *layers) WriteAt(_ context.Context, ref *object.Ref, p []byte, off uint64, flags uint32) error {
	return d.change(ref, p, off, uint64(len(p)), flags)
}

func (d *layers) Zero(_ context.Context, ref *object.Ref, off, n uint64) error {
	return d.change(ref, nil, off, n, 0)
}

func (d *layers) SyncGroups(_ context.Context, ref *object.Ref, groups []ashlar.PGID) error {
	return d.m.request(func() error {
		if l := d.layer(ref.Layer); len(groups) > 0 {
			l.stable = maps.Clone(l.blocks)
		}
		return nil
	})
}

func (d *layers) Seek(ctx context.Context, ref *object.Ref, off, size uint64, hole bool) (uint64, error) {
	runs, err := d.Data(ctx, ref, off, size-off)
	switch {
	case err != nil:
		return 0, err
	case hole && (len(runs) == 0 || runs[0][0] > off):
		return off, nil
	case hole:
		return min(runs[0][1], size), nil
	case len(runs) == 0:
		return size, nil
	}
	return runs[0][0], nil
}

func (d *layers) Data(_ context.Context, ref *object.Ref, off, n uint64) (runs [][2]uint64, err error) {
	err = d.m.request(func() error {
		stack := d.stack(ref.Layer)
		runs = d.where(off, n, func(k uint64) bool { return d.block(stack, k) != nil }, stack)
		return nil
	})
	return runs, err
}

func (d *layers) Changed(_ context.Context, ref, than *object.Ref, off, n uint64) (runs [][2]uint64, err error) {
	err = d.m.request(func() error {
		a, b := d.stack(ref.Layer), d.stack(than.Layer)
		runs = d.where(off, n, func(k uint64) bool { return !bytes.Equal(d.block(a, k), d.block(b, k)) }, a, b)
		return nil
	})
	return runs, err
}
