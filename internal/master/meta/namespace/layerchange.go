package namespace

import (
	"cmp"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NeedLayerChange is the error of an operation that truncates or freezes the layer of a file. The operation
// can complete only after every group of the layout has made that change and recorded the new generation (I-10).
// The leader
//
//  1. commits BeginLayerChange, unless Pending says that another operation has done so;
//  2. sends Cuts to the primaries, with each group's epoch, until all have replied;
//  3. evaluates the operation again with Env.LayerChangeDone, and calls FinishLayerChange in the same batch.
//
// Until then the inode shows its old size and generation. A new leader resumes the changes that LayerChanges lists.
type NeedLayerChange struct {
	Inode   ashlar.Inode
	Layer   ashlar.LayerID
	Gen     ashlar.Generation // the new generation of the layer
	Size    uint64            // that the file will have
	Pending bool
	Freeze  bool       // the layer is frozen under two new top layers, and loses no data
	Cuts    []wire.Cut // one for each group of the layout
	// Enlarges says that the layer change only prepares an image for a larger size.
	Enlarges bool
	// KeepsVersion says that the freeze ends by keeping the file's content as an old version of its S3 object.
	KeepsVersion bool
	// Op is the waiting operation, or nil. BeginLayerChange stores it for the next leader.
	Op *wire.Operation
}

func (n *NeedLayerChange) Error() string {
	if n.Freeze {
		return fmt.Sprintf("layer %d must first be frozen at generation %d", n.Layer, n.Gen)
	}
	return fmt.Sprintf("layer %d must first be truncated to %d bytes at generation %d", n.Layer, n.Size, n.Gen)
}

// Unwrap makes a NeedLayerChange that reaches a client a refusal to be retried.
func (n *NeedLayerChange) Unwrap() error { return ashlar.NotReady }

func newTruncation(i *Inode, size uint64, gen ashlar.Generation, pending bool) *NeedLayerChange {
	n := &NeedLayerChange{Inode: i.Attr.Inode, Layer: i.Object.Layer, Gen: gen, Size: size, Pending: pending}
	l := &i.Object.Layout
	from := l.Chunks(size)
	for _, g := range l.AllGroups() {
		cut := wire.Cut{Group: g, Layer: n.Layer, Gen: gen, Truncate: true, From: from}
		// Only the last stripe set can have chunks that stay in part.
		for c := from - min(from, ashlar.StripeWidthMax); c < from; c++ {
			keep := l.ChunkLen(c, size)
			if own, _ := l.Group(c); own == g && keep < l.ChunkSize {
				cut.Cuts = append(cut.Cuts, wire.ChunkCut{Chunk: c, Len: keep})
			}
		}
		n.Cuts = append(n.Cuts, cut)
	}
	return n
}

// pendingNeed describes a layer change that has begun.
func pendingNeed(i *Inode, r *layerChange) *NeedLayerChange {
	if len(r.Tops) > 0 {
		return newFreeze(i, r.Gen, r.Tops)
	}
	return newTruncation(i, r.Size, r.Gen, true)
}

// Resize changes the size of a file, or fails with a NeedLayerChange. The caller writes the inode.
func (o *Op) Resize(i *Inode, size uint64) error {
	if err := o.hooks().CheckVersionKept(o, i); err != nil {
		return err
	}
	// A client takes a new size as its announcement of writes, so even a larger one ends the sharing.
	if !o.getsFreshLayer(i, size) {
		if err := o.Snapshots().unshare(i); err != nil {
			return err
		}
	}
	var done layerChange
	if i.LayerChanging {
		if err := o.joinTruncation(i, size, &done); err != nil {
			return err
		}
	} else if size < i.Attr.Size || size == 0 && o.UsesLostGroup(i) {
		if err := o.shrink(i, size); err != nil {
			return err
		}
	}
	if size > i.Attr.Size {
		if err := o.enlarge(i, size); err != nil {
			return err
		}
	}
	if err := o.SetSize(i, size); err != nil { // it grows, and nothing is written yet
		return err
	}
	if i.LayerChanging {
		o.endTruncation(i, &done)
	}
	o.contentChanged(i)
	o.Touch(i)
	return nil
}

// getsFreshLayer reports whether a new size replaces the file's layer instead of changing it.
func (o *Op) getsFreshLayer(i *Inode, size uint64) bool {
	return size == 0 && !i.LayerChanging && !o.Env.Opens.OpenElsewhere(i.Attr.Inode, o.Session)
}

// joinTruncation loads a truncation that all groups have made, if it was for this size or prepares an image
// for a larger size. Any other layer change has to end first.
func (o *Op) joinTruncation(i *Inode, size uint64, r *layerChange) error {
	if err := o.loadLayerChange(i, r); err != nil {
		return err
	}
	done := o.Env.LayerChangeDone != nil && o.Env.LayerChangeDone(i.Object.Layer, r.Gen)
	if !done || len(r.Tops) > 0 || size != r.Size && (size < r.Size || !r.keepsSize(i)) {
		return pendingNeed(i, r)
	}
	return nil
}

func (o *Op) loadLayerChange(i *Inode, r *layerChange) error {
	ok, err := key.Load(o.Tx, key.LayerChange(i.Object.Layer), r)
	if err == nil && !ok {
		err = ashlar.E(o.Name, ashlar.Corrupt, key.String(key.LayerChange(i.Object.Layer)), nil)
	}
	return err
}

func (o *Op) endTruncation(i *Inode, r *layerChange) {
	o.Tx.Delete(key.LayerChange(i.Object.Layer))
	i.Object.Gen, i.LayerChanging = r.Gen, false
}

// abandonLayerChange ends the layer change of a destroyed file, and deletes any top layers that its groups
// have created. It returns false if a pending copy has taken the layer over.
func (o *Op) abandonLayerChange(i *Inode) bool {
	var r layerChange
	if err := o.loadLayerChange(i, &r); err != nil {
		o.Damage = err
	}
	if passed, err := o.passToPendingCopy(i, &r); passed || err != nil {
		o.Damage = cmp.Or(o.Damage, err)
		return false
	}
	for _, h := range r.Tops {
		key.Store(o.Tx, key.Deletion(h), &Deletion{Groups: i.Object.Layout.AllGroups()})
	}
	o.Tx.Delete(key.LayerChange(i.Object.Layer))
	return true
}

// shrink prepares for a smaller size. A file that becomes empty and that no
// other session has open gets a fresh layer, and the old one is deleted in the
// background: no chunkserver has to be asked, because nobody writes to the
// old layer any more.
func (o *Op) shrink(i *Inode, size uint64) error {
	switch {
	case len(i.Object.Layout.Segments) == 0:
		return nil // holes only
	case !o.getsFreshLayer(i, size):
		return newTruncation(i, size, i.Object.Gen+1, false)
	}
	to, err := o.pools().destinationOf(i)
	if err != nil {
		return err
	}
	p := ashlar.PartitionOf(i.Attr.Inode)
	id, err := key.Next(o.Tx, p, key.CounterID)
	if err != nil {
		return err
	}
	o.discard(i)
	i.Object = o.freshObject(ashlar.InPartition[ashlar.LayerID](p, id), to)
	return nil
}

// BeginLayerChange records that a layer change is in progress. It fails if the file has changed since n was
// created. The leader then evaluates the operation again.
func BeginLayerChange(tx key.Tx, n *NeedLayerChange) error {
	o := &Op{Tx: tx, Name: "begin truncation or snapshot"}
	i, err := o.File(n.Inode)
	switch {
	case err != nil:
		return err
	case i.Object.Layer != n.Layer || i.Object.Gen+1 != n.Gen:
		return o.Fail(ashlar.WrongGeneration, "")
	case i.LayerChanging, !n.Freeze && n.Size < i.Attr.Size && o.Snapshots().SharesData(i): // a snapshot was taken since n was made
		return o.Fail(ashlar.Busy, "")
	case !n.Freeze && i.Attr.Nlink == 0 && IsTrashed(tx, n.Inode):
		return o.Fail(ashlar.Stale, "")
	}
	r := &layerChange{Inode: n.Inode, Gen: n.Gen, Size: n.Size, KeepsVersion: n.KeepsVersion}
	if n.Freeze {
		p := ashlar.PartitionOf(n.Inode)
		id, err := key.NextN(o.Tx, p, key.CounterID, wire.HeadsMax)
		if err != nil {
			return err
		}
		for k := range uint64(wire.HeadsMax) {
			r.Tops = append(r.Tops, ashlar.InPartition[ashlar.LayerID](p, id+k))
		}
	}
	n.Cuts = pendingNeed(i, r).Cuts // the file may have got more groups since n was made
	i.LayerChanging = true
	o.Put(i)
	if n.Op != nil {
		stored := *n.Op
		stored.If = nil // the leader has checked the precondition already
		if b, err := wire.Encode(nil, &stored); err == nil && len(b) <= waitingOpMax {
			r.Op = b
		}
	}
	key.Store(tx, key.LayerChange(n.Layer), r)
	return nil
}

// LayerChangeIsPending reports whether a change of a layer has begun and not finished.
func LayerChangeIsPending(tx key.Tx, layer ashlar.LayerID) bool {
	_, pending := tx.Get(key.LayerChange(layer))
	return pending
}

// FinishLayerChange sets the size and the generation after all groups have made a layer change. It does
// nothing if the layer has no pending change.
func (e *Evaluator) FinishLayerChange(tx key.Tx, now int64, layer ashlar.LayerID) error {
	o := &Op{Tx: tx, Env: &Env{Now: now}, Cred: &ashlar.Cred{}, Name: "finish truncation or snapshot", Buckets: e.Buckets}
	var r layerChange
	if ok, err := key.Load(tx, key.LayerChange(layer), &r); !ok || err != nil {
		return err
	}
	i, err := o.File(r.Inode)
	if err != nil {
		return err
	}
	if len(r.Tops) > 0 {
		if err := o.endFreeze(i, &r); err != nil {
			return err
		}
		return o.Finish()
	}
	o.endTruncation(i, &r)
	if r.keepsSize(i) {
		return o.endLayoutChange(i)
	}
	if err := o.SetSize(i, min(i.Attr.Size, r.Size)); err != nil {
		return err
	}
	o.hooks().EndVersion(o, i)
	o.Touch(i)
	o.Put(i)
	return o.Finish()
}

// LayerChanges returns the pending layer changes of a partition, in order of layer.
func LayerChanges(tx key.Tx, p ashlar.Partition) ([]*NeedLayerChange, error) {
	o := &Op{Tx: tx, Name: "list pending truncations and snapshots"}
	var records []layerChange
	var failed error
	lo, hi := key.Range(p, key.KindLayerChange)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var r layerChange
		failed = key.Decode(v, &r)
		records = append(records, r)
		return failed == nil
	})
	if failed != nil {
		return nil, failed
	}
	var out []*NeedLayerChange
	for _, r := range records {
		i, err := o.File(r.Inode)
		if err != nil {
			return nil, err
		}
		n := pendingNeed(i, &r)
		n.Op = r.operation()
		out = append(out, n)
	}
	return out, nil
}
