package bucket

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// In a summarized directory, every file with one name has a summary, whichever protocol wrote it.
// A directory of a bucket is summarized once it is large. Each change of a file then rewrites its
// summary in the same commit, and the leader adds those of the existing files in the background.

// UpdateSummaries ends an operation. It reads the changed files again, because a later step of the
// operation may have moved or deleted them.
func (FileHooks) UpdateSummaries(o *namespace.Op, files []ashlar.Inode, grown []*namespace.Inode) error {
	slices.Sort(files)
	for _, ino := range slices.Compact(files) {
		i, err := o.Inode(ino)
		if err == nil && namespace.HasOneName(i) && o.Summaries().IsSummarized(i.Parent) {
			err = rewriteSummary(o, i)
		}
		if err != nil && ashlar.KindOf(err) != ashlar.Stale {
			return err
		}
	}
	for _, dir := range grown {
		inside, err := liesInBucket(o, dir)
		if err != nil {
			return err
		}
		if inside {
			Summarize(o.Tx, dir.Attr.Inode)
		}
	}
	return nil
}

// rewriteSummary brings the summary of a file in a summarized directory up to date.
func rewriteSummary(o *namespace.Op, i *namespace.Inode) error {
	k := o.Summaries().SummaryKey(i)
	if k == nil {
		return nil
	}
	var old summary
	stored, ok := o.Tx.Get(k)
	if ok && key.Decode(stored, &old) == nil && old.Bucket != 0 && old.Inode == i.Attr.Inode {
		return nil // S3 wrote it, and a change would have deleted it
	}
	value, err := encodeSummary(o, i)
	if err == nil && !bytes.Equal(value, stored) {
		o.Tx.Set(k, value)
	}
	return err
}

// encodeSummary returns the summary of a file in a summarized directory.
func encodeSummary(o *namespace.Op, i *namespace.Inode) ([]byte, error) {
	r, _, err := loadRecord(o, i)
	s := newSummary(0, i, &r)
	s.setVersion(r.Version)
	return key.EncodeSize(s, 160), err
}

// liesInBucket reports whether a directory is the directory of a bucket, or lies below one.
func liesInBucket(o *namespace.Op, dir *namespace.Inode) (_ bool, err error) {
	for !o.ProtectionOf(dir).BucketRoot {
		if namespace.IsVolumeRoot(dir) {
			return false, nil
		}
		if dir, err = o.Inode(dir.Parent); ashlar.KindOf(err) == ashlar.Stale { // it has been removed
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
	key.Store(tx, key.Backfill(dir), &namespace.BackfillPosition{})
}

// RebuildSummaries is a migration that restarts the backfill of the summarized directory whose key is k. In
// metadata from before 0.16.0, a summary may be out of date, or have the null version in place of a generated ID.
func RebuildSummaries(tx key.Tx, _ int64, k []byte) error {
	beginBackfill(tx, key.Owner(k))
	return nil
}

// summarizedBelow returns the name below which all summaries of a directory can be trusted. valid is
// false if the directory has yet to be summarized.
func summarizedBelow(o *namespace.Op, dir ashlar.Inode) (end string, valid bool, err error) {
	if _, ok := o.Tx.Get(key.Summarized(dir)); !ok {
		return "", false, nil
	}
	b := namespace.BackfillPosition{Next: "\xff"} // above every key, because keys are UTF-8
	_, err = key.Load(o.Tx, key.Backfill(dir), &b)
	return b.Next, true, err
}

// Backfill replaces the summaries of up to limit names in one summarized directory. It reports
// whether there may be more to do.
func Backfill(tx key.Tx, limit int) (more bool, err error) {
	var dir ashlar.Inode
	var progress namespace.BackfillPosition
	lo, hi := key.Range(key.VolumePartition, key.KindBackfill)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		dir, err = ashlar.Inode(key.Tail64(k, 0)), key.Decode(v, &progress)
		return false
	})
	if dir == 0 || err != nil || len(namespace.Rollbacks(tx)) > 0 { // during a rollback, a name may lack its inode
		return false, err
	}
	o := &namespace.Op{Tx: tx, Name: "summarize"}
	names := namesFrom(o, key.Dentry, dir, progress.Next, limit)
	names = append(names, namesFrom(o, key.Summary, dir, progress.Next, limit)...)
	slices.Sort(names)
	names = slices.Compact(names)
	done := len(names) < limit
	names = names[:min(len(names), limit)]
	if err := replaceSummaries(o, dir, names); err != nil {
		return false, err
	}
	if !done {
		key.Store(tx, key.Backfill(dir), &namespace.BackfillPosition{Next: names[len(names)-1] + "\x00"})
		return true, nil
	}
	tx.Delete(key.Backfill(dir))
	if _, exists := tx.Get(key.Inode(dir)); !exists {
		tx.Delete(key.Summarized(dir))
	}
	return true, nil
}

// namesFrom returns the first names of a directory, from a name on, that have a kind of record.
func namesFrom(o *namespace.Op, keyOf func(ashlar.Inode, string) []byte, dir ashlar.Inode, from string, limit int) (names []string) {
	prefix := len(keyOf(dir, ""))
	o.Tx.Scan(keyOf(dir, from), keyOf(dir+1, ""), func(k, _ []byte) bool {
		names = append(names, string(k[prefix:]))
		return len(names) < limit
	})
	return names
}

// replaceSummaries writes or deletes the summaries of some names in a directory.
func replaceSummaries(o *namespace.Op, dir ashlar.Inode, names []string) error {
	entries := make([]namespace.Listed, len(names))
	for n, name := range names {
		var d namespace.Dentry
		if _, err := key.Load(o.Tx, key.Dentry(dir, name), &d); err != nil {
			return err
		}
		entries[n] = namespace.Listed{Inode: d.Inode, Type: d.Type, Name: name}
	}
	slices.SortStableFunc(entries, func(a, b namespace.Listed) int { return cmp.Compare(a.Inode, b.Inode) })
	for _, e := range entries {
		value, err := summaryOfEntry(o, e)
		k := key.Summary(dir, e.Name)
		switch {
		case err != nil:
			return err
		case value != nil:
			o.Tx.Set(k, value)
		default:
			o.Tx.Delete(k)
		}
	}
	return nil
}

// summaryOfEntry returns the encoded summary of a directory entry, or nil if it cannot have one.
func summaryOfEntry(o *namespace.Op, e namespace.Listed) ([]byte, error) {
	if e.Type != ashlar.TypeFile {
		return nil, nil
	}
	i, err := o.Child(e.Inode)
	if err != nil || !namespace.HasOneName(i) {
		return nil, err
	}
	return encodeSummary(o, i)
}
