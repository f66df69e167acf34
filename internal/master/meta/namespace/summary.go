package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A summary is a copy of the fields that an S3 listing shows of a file. Package bucket writes summaries. This
// file deletes the summaries that a change makes wrong, and notes the files that need a new one.

// SummaryIndex tracks which files have a summary.
type SummaryIndex struct{ op *Op }

// Summaries returns the operation's view of the summaries.
func (o *Op) Summaries() SummaryIndex { return SummaryIndex{o} }

// SummarizedMin is the number of entries from which a directory is summarized. The inodes of a
// smaller directory stay in the cache of the store.
const SummarizedMin = 16384

// BackfillPosition is the record of a summarized directory whose summaries are complete only below a name.
type BackfillPosition struct{ Next string }

func (b *BackfillPosition) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Text(c, &b.Next, ashlar.NameMax+1)
}

// summaryWork is what an operation leaves to UpdateSummaries.
type summaryWork struct {
	files []ashlar.Inode // changed files of summarized directories
	grown []*Inode       // directories that have reached SummarizedMin

	// dir and summarized remember the last result of IsSummarized.
	dir        ashlar.Inode
	summarized bool
}

// IsSummarized reports whether every file with one name in a directory gets a summary.
func (si SummaryIndex) IsSummarized(dir ashlar.Inode) bool {
	if w := &si.op.summaryWork; w.dir != dir {
		w.dir = dir
		_, w.summarized = si.op.Tx.Get(key.Summarized(dir))
	}
	return si.op.summaryWork.summarized
}

// HasOneName reports whether an inode is a file that can have a summary.
func HasOneName(i *Inode) bool { return i.Attr.Type == ashlar.TypeFile && i.Attr.Nlink == 1 }

// noteGrowth is called for a directory that has gained an entry.
func (si SummaryIndex) noteGrowth(dir *Inode) {
	if si.op.cache == nil && si.op.Env != nil && dir.Entries == uint64(si.op.Steps(SummarizedMin)) {
		si.op.summaryWork.grown = append(si.op.summaryWork.grown, dir)
	}
}

// EndSummarized is called for a directory that is destroyed. A last backfill deletes any summaries
// that are left in it, and then the record.
func (si SummaryIndex) EndSummarized(dir ashlar.Inode) {
	if si.IsSummarized(dir) {
		key.Store(si.op.Tx, key.Backfill(dir), &BackfillPosition{})
	}
}

// MayHaveSummary reports false for a file that certainly has no summary.
func (si SummaryIndex) MayHaveSummary(i *Inode) bool {
	return si.op.cache == nil && HasOneName(i) && (i.Xattrs > 0 || si.IsSummarized(i.Parent))
}

// DropSummary deletes the summary of a file, if it has one. It comes before a change of its name.
func (si SummaryIndex) DropSummary(i *Inode) {
	if !si.MayHaveSummary(i) {
		return
	}
	if k := si.SummaryKey(i); k != nil {
		if _, ok := si.op.Tx.Get(k); ok {
			si.op.Tx.Delete(k)
		}
	}
}

// SummaryKey returns the key for the summary of a file with one name, or nil while that name changes.
func (si SummaryIndex) SummaryKey(i *Inode) []byte {
	var name Listed
	ok, err := key.Load(si.op.Tx, key.Cookie(i.Parent, i.Cookie), &name)
	if err != nil {
		si.op.Damage = err
	}
	if !ok || name.Inode != i.Attr.Inode {
		return nil
	}
	return key.Summary(i.Parent, name.Name)
}

// storeSummaries passes the work of the operation to BucketHooks.UpdateSummaries.
func (si SummaryIndex) storeSummaries() (err error) {
	if w := si.op.summaryWork; len(w.files)+len(w.grown) > 0 {
		err = si.op.hooks().UpdateSummaries(si.op, w.files, w.grown)
	}
	si.op.summaryWork = summaryWork{}
	return err
}
