package index

import (
	"bytes"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// ChangesMax is the number of entries at which a group's change list forgets its oldest ones.
const ChangesMax = 1 << 20

// Chunks is the chunks [First, End) of a layer. An empty range stands for the layer's record alone.
type Chunks struct {
	Layer      ashlar.LayerID
	First, End uint64
}

// Change is an entry of a group's change list.
type Change struct {
	Chunks
	// Mark is the group's version at the time of the change.
	Mark extent.Version
}

// changeRow is the changes of one group in one commit. An entry repeats the epoch and nonce only if they change.
type changeRow []Change

func (c *changeRow) append(b []byte) []byte {
	var last extent.Version
	for _, change := range *c {
		last.Op = change.Mark.Op
		b = coding.AppendUints(b, uint64(change.Layer), change.First, change.End-change.First, coding.Flag(last == change.Mark))
		if last == change.Mark {
			b = coding.AppendUints(b, last.Op)
		} else {
			b, last = change.Mark.Append(b), change.Mark
		}
	}
	return b
}

func (c *changeRow) read(r *coding.Reader) {
	var mark extent.Version
	for *c = (*c)[:0]; r.Len() > 0; {
		chunks := Chunks{Layer: ashlar.LayerID(r.Uint()), First: r.Uint()}
		if chunks.End = chunks.First + r.Uint(); r.Flag() {
			mark.Op = r.Uint()
		} else {
			mark = extent.ReadVersion(r)
		}
		*c = append(*c, Change{chunks, mark})
	}
}

// AddChanges extends the change list of a group, which must exist. The list forgets the changes up to a
// mark, and more if it is too long.
func (e *Edit) AddChanges(group uint64, changes []Change, forget extent.Version) {
	g, prefix := e.group(group), contentKey(group, contentChanges)
	if g == nil {
		return // the lookup has failed
	}
	if g.Changes += uint64(len(changes)); len(changes) > 0 {
		e.set(be.AppendUint64(bytes.Clone(prefix), e.commit.number), (*changeRow)(&changes).append(nil))
	}
	if forget.Compare(g.Floor) > 0 {
		g.Floor = forget
	} else if g.Changes <= ChangesMax {
		return
	}
	var keys [][]byte
	var old changeRow
	e.check(e.x.scan(prefix, prefixEnd(prefix), func(key, value []byte) error {
		if err := decode(key, value, &old); err != nil {
			return err
		}
		floor := g.Floor
		for _, c := range old {
			if c.Mark.Compare(floor) > 0 {
				floor = c.Mark
			}
		}
		if floor != g.Floor && g.Changes <= ChangesMax {
			return errStop
		}
		g.Floor, g.Changes, keys = floor, g.Changes-uint64(len(old)), append(keys, bytes.Clone(key))
		return nil
	}))
	e.deleteAdjacent(keys)
}

// Changes calls f for each entry in a group's change list. f must not use the index.
func (x *Index) Changes(group uint64, f func(Change)) error {
	prefix := contentKey(group, contentChanges)
	var changes changeRow
	return x.scan(prefix, prefixEnd(prefix), func(key, value []byte) error {
		err := decode(key, value, &changes)
		for _, c := range changes {
			f(c)
		}
		return err
	})
}
