package namespace

import (
	"cmp"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NeedCut is the error of an operation that makes a file with data shorter, or
// clones it: it can be answered only after every group of the layout has recorded
// the raised generation and cut, or frozen, the layer (I-10). The master
//
//  1. logs BeginCut, unless Pending: then somebody has, and drives it;
//  2. sends Cuts to the primaries, each with its group's epoch filled in, and
//     again until every one has answered;
//  3. evaluates the operation that was logged with it once more with Env.CutDone true for Layer and
//     Gen, which sets size and generation, and then, in the same batch,
//     FinishCut, which does so if the evaluation has not.
//
// Until then the inode shows its old size and generation. A new leader goes
// on with what Cuts lists.
type NeedCut struct {
	Inode   ashlar.Inode
	Layer   ashlar.LayerID
	Gen     ashlar.Generation // that the cut raises the layer to
	Size    uint64            // that the file will have
	Pending bool
	Freeze  bool       // nothing is cut: the layer is frozen under two others
	Cuts    []wire.Cut // one for each group of the layout
	// Enlarges says that the cut only prepares an image for a larger size.
	Enlarges bool
	// KeepsVersion says that the freeze ends by keeping the file's content as an old version of its S3 object.
	KeepsVersion bool
	// Op is the operation that needs the cut; BeginCut logs it, Cuts tells it
	// to the next leader. It may be nil.
	Op *wire.Operation
}

func (n *NeedCut) Error() string {
	if n.Freeze {
		return fmt.Sprintf("layer %d must first be frozen at generation %d", n.Layer, n.Gen)
	}
	return fmt.Sprintf("layer %d must first be truncated to %d bytes at generation %d", n.Layer, n.Size, n.Gen)
}

// Unwrap makes a NeedCut that reaches a client a refusal to be retried.
func (n *NeedCut) Unwrap() error { return ashlar.NotReady }

func newNeedCut(i *Inode, size uint64, gen ashlar.Generation, pending bool) *NeedCut {
	n := &NeedCut{Inode: i.Attr.Inode, Layer: i.Object.Layer, Gen: gen, Size: size, Pending: pending}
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

// pendingNeed is the NeedCut of a cut that is logged already.
func pendingNeed(i *Inode, r *cutRecord) *NeedCut {
	if len(r.Tops) > 0 {
		return newFreeze(i, r.Gen, r.Tops)
	}
	return newNeedCut(i, r.Size, r.Gen, true)
}

// Resize makes a file size bytes long, or fails with a NeedCut. It changes
// the record only; the caller writes it.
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
	var done cutRecord
	if i.Cutting {
		if err := o.joinCut(i, size, &done); err != nil {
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
	if i.Cutting {
		o.endCut(i, &done)
	}
	o.contentChanged(i)
	o.Touch(i)
	return nil
}

// getsFreshLayer reports whether a new size replaces the file's layer instead of changing it.
func (o *Op) getsFreshLayer(i *Inode, size uint64) bool {
	return size == 0 && !i.Cutting && !o.Env.Opens.OpenElsewhere(i.Attr.Inode, o.Session)
}

// joinCut loads a cut that is done and was for this size, or that prepares an image
// for a larger size. Any other cut has to end first.
func (o *Op) joinCut(i *Inode, size uint64, r *cutRecord) error {
	if err := o.loadCut(i, r); err != nil {
		return err
	}
	done := o.Env.CutDone != nil && o.Env.CutDone(i.Object.Layer, r.Gen)
	if !done || len(r.Tops) > 0 || size != r.Size && (size < r.Size || !r.keepsSize(i)) {
		return pendingNeed(i, r)
	}
	return nil
}

func (o *Op) loadCut(i *Inode, r *cutRecord) error {
	ok, err := key.Load(o.Tx, key.Cut(i.Object.Layer), r)
	if err == nil && !ok {
		err = ashlar.E(o.Name, ashlar.Corrupt, key.String(key.Cut(i.Object.Layer)), nil)
	}
	return err
}

func (o *Op) endCut(i *Inode, r *cutRecord) {
	o.Tx.Delete(key.Cut(i.Object.Layer))
	i.Object.Gen, i.Cutting = r.Gen, false
}

// abandonCut ends the cut of a file that is going; what its groups may have put
// over its layer goes, too. It returns false if a pending copy has taken the layer over.
func (o *Op) abandonCut(i *Inode) bool {
	var r cutRecord
	if err := o.loadCut(i, &r); err != nil {
		o.Damage = err
	}
	if passed, err := o.passToPendingCopy(i, &r); passed || err != nil {
		o.Damage = cmp.Or(o.Damage, err)
		return false
	}
	for _, h := range r.Tops {
		key.Store(o.Tx, key.Deletion(h), &Deletion{Groups: i.Object.Layout.AllGroups()})
	}
	o.Tx.Delete(key.Cut(i.Object.Layer))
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
		return newNeedCut(i, size, i.Object.Gen+1, false)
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

// BeginCut logs that a cut is under way. It fails if the file is not any more
// what it was when n was made; the operation is then evaluated again.
func BeginCut(tx key.Tx, n *NeedCut) error {
	o := &Op{Tx: tx, Name: "begin truncation or snapshot"}
	i, err := o.File(n.Inode)
	switch {
	case err != nil:
		return err
	case i.Object.Layer != n.Layer || i.Object.Gen+1 != n.Gen:
		return o.Fail(ashlar.WrongGeneration, "")
	case i.Cutting, !n.Freeze && n.Size < i.Attr.Size && o.Snapshots().SharesData(i): // a snapshot was taken since n was made
		return o.Fail(ashlar.Busy, "")
	case !n.Freeze && i.Attr.Nlink == 0 && IsTrashed(tx, n.Inode):
		return o.Fail(ashlar.Stale, "")
	}
	r := &cutRecord{Inode: n.Inode, Gen: n.Gen, Size: n.Size, KeepsVersion: n.KeepsVersion}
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
	i.Cutting = true
	o.Put(i)
	if n.Op != nil {
		stored := *n.Op
		stored.If = nil // the leader has checked the precondition already
		if b, err := wire.Encode(nil, &stored); err == nil && len(b) <= cutOpMax {
			r.Op = b
		}
	}
	key.Store(tx, key.Cut(n.Layer), r)
	return nil
}

// CutIsPending reports whether a cut of a layer is logged and not finished.
func CutIsPending(tx key.Tx, layer ashlar.LayerID) bool {
	_, pending := tx.Get(key.Cut(layer))
	return pending
}

// FinishCut sets the size and generation of a cut that every group has
// recorded. It does nothing if none of that layer is pending.
func (e *Evaluator) FinishCut(tx key.Tx, now int64, layer ashlar.LayerID) error {
	o := &Op{Tx: tx, Env: &Env{Now: now}, Cred: &ashlar.Cred{}, Name: "finish truncation or snapshot", Buckets: e.Buckets}
	var r cutRecord
	if ok, err := key.Load(tx, key.Cut(layer), &r); !ok || err != nil {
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
	o.endCut(i, &r)
	if r.keepsSize(i) {
		return o.endLimitCut(i)
	}
	if err := o.SetSize(i, min(i.Attr.Size, r.Size)); err != nil {
		return err
	}
	o.hooks().EndVersion(o, i)
	o.Touch(i)
	o.Put(i)
	return o.Finish()
}

// Cuts returns every pending cut of a partition, in order of layer, for a new
// leader to go on with.
func Cuts(tx key.Tx, p ashlar.Partition) ([]*NeedCut, error) {
	o := &Op{Tx: tx, Name: "list pending truncations and snapshots"}
	var records []cutRecord
	var failed error
	lo, hi := key.Range(p, key.KindCut)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var r cutRecord
		failed = key.Decode(v, &r)
		records = append(records, r)
		return failed == nil
	})
	if failed != nil {
		return nil, failed
	}
	var out []*NeedCut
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
