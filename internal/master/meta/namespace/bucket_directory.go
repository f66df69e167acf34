package namespace

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// In a summarized directory, every file with one name has a summary, whichever protocol wrote it.
// A directory of a bucket is summarized once it is large. Each change of a file then rewrites its
// summary in the same commit, and the leader adds those of the existing files in the background.

// summarizedMin is the number of entries from which a directory is summarized. The inodes of a
// smaller directory stay in the cache of the store.
const summarizedMin = 16384

// backfill is the record of a summarized directory whose summaries are complete only below a name.
type backfill struct{ Next string }

func (b *backfill) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Text(c, &b.Next, ashlar.NameMax+1)
}

// summaryWork is what an operation leaves to updateSummaries.
type summaryWork struct {
	files []ashlar.Inode // changed files of summarized directories
	grown []*Inode       // directories that have reached summarizedMin

	// dir and summarized remember the last result of isSummarized.
	dir        ashlar.Inode
	summarized bool
}

func (o summaryOp) isSummarized(dir ashlar.Inode) bool {
	if w := &o.summaryWork; w.dir != dir {
		w.dir = dir
		_, w.summarized = o.tx.Get(key.Summarized(dir))
	}
	return o.summaryWork.summarized
}

// hasOneName reports whether an inode is a file that can have a summary.
func hasOneName(i *Inode) bool { return i.Attr.Type == ashlar.TypeFile && i.Attr.Nlink == 1 }

// noteGrowth is called for a directory that has gained an entry.
func (o summaryOp) noteGrowth(dir *Inode) {
	if o.known == nil && o.env != nil && dir.Entries == uint64(o.steps(summarizedMin)) {
		o.summaryWork.grown = append(o.summaryWork.grown, dir)
	}
}

// updateSummaries ends an operation. It reads the changed files again, because a later step of the
// operation may have moved or deleted them.
func (o summaryOp) updateSummaries() error {
	work := o.summaryWork
	o.summaryWork = summaryWork{}
	slices.Sort(work.files)
	for _, ino := range slices.Compact(work.files) {
		i, err := o.inode(ino)
		if err == nil && hasOneName(i) && o.isSummarized(i.Parent) {
			err = o.rewriteSummary(i)
		}
		if err != nil && ashlar.KindOf(err) != ashlar.Stale {
			return err
		}
	}
	for _, dir := range work.grown {
		inside, err := o.liesInBucket(dir)
		if err != nil {
			return err
		}
		if inside {
			Summarize(o.tx, dir.Attr.Inode)
		}
	}
	o.summaryWork = summaryWork{}
	return nil
}

// rewriteSummary brings the summary of a file in a summarized directory up to date.
func (o summaryOp) rewriteSummary(i *Inode) error {
	k := o.summaryKey(i)
	if k == nil {
		return nil
	}
	var old summary
	stored, ok := o.tx.Get(k)
	if ok && key.Decode(stored, &old) == nil && old.Bucket != 0 && old.Inode == i.Attr.Inode {
		return nil // S3 wrote it, and a change would have deleted it
	}
	value, err := o.encodeSummary(i)
	if err == nil && !bytes.Equal(value, stored) {
		o.tx.Set(k, value)
	}
	return err
}

// encodeSummary returns the summary of a file in a summarized directory.
func (o summaryOp) encodeSummary(i *Inode) ([]byte, error) {
	r, _, err := o.buckets().loadRecord(i)
	s := newSummary(0, i, &r)
	s.setVersion(r.Version)
	return key.EncodeSize(s, 160), err
}

// liesInBucket reports whether a directory is the directory of a bucket, or lies below one.
func (o summaryOp) liesInBucket(dir *Inode) (_ bool, err error) {
	for !o.holdOf(dir).BucketRoot {
		if isVolumeRoot(dir) {
			return false, nil
		}
		if dir, err = o.inode(dir.Parent); ashlar.KindOf(err) == ashlar.Stale { // it has been removed
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	return true, nil
}

// Summarize begins to summarize a directory, unless it is summarized already.
func Summarize(tx key.Tx, dir ashlar.Inode) {
	if _, ok := tx.Get(key.Summarized(dir)); !ok {
		beginBackfill(tx, dir)
	}
}

func beginBackfill(tx key.Tx, dir ashlar.Inode) {
	key.StoreMark(tx, key.Summarized(dir))
	key.Store(tx, key.Backfill(dir), &backfill{})
}

// RebuildSummaries is a migration that restarts the backfill of the summarized directory whose key is k. In
// metadata from before 0.16.0, a summary may be out of date, or have the null version in place of a generated ID.
func RebuildSummaries(tx key.Tx, _ int64, k []byte) error {
	beginBackfill(tx, key.Owner(k))
	return nil
}

// endSummarized is called for a directory that is destroyed. A last backfill deletes any summaries
// that are left in it, and then the record.
func (o summaryOp) endSummarized(dir ashlar.Inode) {
	if o.isSummarized(dir) {
		key.Store(o.tx, key.Backfill(dir), &backfill{})
	}
}

// summarizedBelow returns the name below which all summaries of a directory can be trusted. valid is
// false if the directory has yet to be summarized.
func (o summaryOp) summarizedBelow(dir ashlar.Inode) (end string, valid bool, err error) {
	if _, ok := o.tx.Get(key.Summarized(dir)); !ok {
		return "", false, nil
	}
	b := backfill{Next: "\xff"} // above every key, because keys are UTF-8
	_, err = key.Load(o.tx, key.Backfill(dir), &b)
	return b.Next, true, err
}

// Backfill replaces the summaries of up to limit names in one summarized directory. It reports
// whether there may be more to do.
func Backfill(tx key.Tx, limit int) (more bool, err error) {
	var dir ashlar.Inode
	var progress backfill
	lo, hi := key.Range(key.VolumePartition, key.KindBackfill)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		dir, err = ashlar.Inode(key.Tail64(k, 0)), key.Decode(v, &progress)
		return false
	})
	if dir == 0 || err != nil || len(Rollbacks(tx)) > 0 { // during a rollback, a name may lack its inode
		return false, err
	}
	o := &op{tx: tx, name: "summarize"}
	names := o.summaries().namesFrom(key.Dentry, dir, progress.Next, limit)
	names = append(names, o.summaries().namesFrom(key.Summary, dir, progress.Next, limit)...)
	slices.Sort(names)
	names = slices.Compact(names)
	done := len(names) < limit
	names = names[:min(len(names), limit)]
	if err := o.summaries().replaceSummaries(dir, names); err != nil {
		return false, err
	}
	if !done {
		key.Store(tx, key.Backfill(dir), &backfill{Next: names[len(names)-1] + "\x00"})
		return true, nil
	}
	tx.Delete(key.Backfill(dir))
	if _, exists := tx.Get(key.Inode(dir)); !exists {
		tx.Delete(key.Summarized(dir))
	}
	return true, nil
}

// namesFrom returns the first names of a directory, from a name on, that have a kind of record.
func (o summaryOp) namesFrom(keyOf func(ashlar.Inode, string) []byte, dir ashlar.Inode, from string, limit int) (names []string) {
	prefix := len(keyOf(dir, ""))
	o.tx.Scan(keyOf(dir, from), keyOf(dir+1, ""), func(k, _ []byte) bool {
		names = append(names, string(k[prefix:]))
		return len(names) < limit
	})
	return names
}

// replaceSummaries writes or deletes the summaries of some names in a directory.
func (o summaryOp) replaceSummaries(dir ashlar.Inode, names []string) error {
	entries := make([]Listed, len(names))
	for n, name := range names {
		var d Dentry
		if _, err := key.Load(o.tx, key.Dentry(dir, name), &d); err != nil {
			return err
		}
		entries[n] = Listed{Inode: d.Inode, Type: d.Type, Name: name}
	}
	slices.SortStableFunc(entries, func(a, b Listed) int { return cmp.Compare(a.Inode, b.Inode) })
	for _, e := range entries {
		value, err := o.summaryOfEntry(e)
		k := key.Summary(dir, e.Name)
		switch {
		case err != nil:
			return err
		case value != nil:
			o.tx.Set(k, value)
		default:
			o.tx.Delete(k)
		}
	}
	return nil
}

// summaryOfEntry returns the encoded summary of a directory entry, or nil if it cannot have one.
func (o summaryOp) summaryOfEntry(e Listed) ([]byte, error) {
	if e.Type != ashlar.TypeFile {
		return nil, nil
	}
	i, err := o.child(&Dentry{Inode: e.Inode})
	if err != nil || !hasOneName(i) {
		return nil, err
	}
	return o.encodeSummary(i)
}
