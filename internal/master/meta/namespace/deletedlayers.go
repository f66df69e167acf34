package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters record each deleted layer in a bitmap. A layer that the metadata merely lacks may belong
// to a pending clone, or to history that a restore has lost.
//
// The pages of the bitmap share a fixed number of slots, like the lines of a direct-mapped cache. A
// forgotten deletion can only leak space.
const (
	layersPerPage = 1024
	deletedSlots  = 1 << 17
)

// deletedPage is a page of the bitmap of deleted layers.
type deletedPage struct {
	number uint64
	bits   [layersPerPage / 8]byte
}

func (p *deletedPage) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &p.number)
	wire.Fixed(c, p.bits[:])
}

func (p *deletedPage) key() []byte                { return key.DeletedLayers(uint32(p.number % deletedSlots)) }
func (p *deletedPage) has(id ashlar.LayerID) bool { return p.bits[id%layersPerPage/8]&(1<<(id%8)) != 0 }
func (p *deletedPage) add(id ashlar.LayerID)      { p.bits[id%layersPerPage/8] |= 1 << (id % 8) }

// loadDeletedPage returns the page of a layer. It is empty if another page occupies its slot.
func loadDeletedPage(tx key.Tx, id ashlar.LayerID) (deletedPage, error) {
	empty, stored := deletedPage{number: uint64(id / layersPerPage)}, deletedPage{}
	if _, err := key.Load(tx, empty.key(), &stored); err != nil || stored.number != empty.number {
		return empty, err
	}
	return stored, nil
}

// RecordDeleted records that the leader has deleted layers. If they are sorted, it writes each page once.
func RecordDeleted(tx key.Tx, layers []ashlar.LayerID) error {
	for len(layers) > 0 {
		page, err := loadDeletedPage(tx, layers[0])
		if err != nil {
			return err
		}
		before := page
		for ; len(layers) > 0 && uint64(layers[0]/layersPerPage) == page.number; layers = layers[1:] {
			page.add(layers[0])
		}
		if page != before {
			key.Store(tx, page.key(), &page)
		}
	}
	return nil
}

// ForgetDeleted removes the record of a layer's deletion, because a metadata restore has given the layer to a file.
func ForgetDeleted(tx key.Tx, id ashlar.LayerID) error {
	page, err := loadDeletedPage(tx, id)
	if err == nil && page.has(id) {
		page.bits[id%layersPerPage/8] &^= 1 << (id % 8)
		key.Store(tx, page.key(), &page)
	}
	return err
}

// WasDeleted reports whether the deletion of a layer is recorded. It detects the layers
// that a repeated merge or a replayed file creation uses again. Only [SearchOwners] detects those that
// an older release's metadata restore has given to a file.
func WasDeleted(tx key.Tx, id ashlar.LayerID) (bool, error) {
	if page, err := loadDeletedPage(tx, id); err != nil || !page.has(id) {
		return false, err
	}
	return isUnused(tx, id)
}

func isUnused(tx key.Tx, id ashlar.LayerID) (bool, error) {
	_, stacked := tx.Get(key.Layer(id))
	owners, err := LayerOwners(tx, id)
	return err == nil && !stacked && len(owners) == 0, err
}

// IsObsolete reports whether a layer was deleted, or a queued deletion or a running merge removes it. Some groups
// may have removed it long before the masters record that. During a cleanup hold, only recorded deletions count.
func IsObsolete(tx key.Tx, id ashlar.LayerID) (bool, error) {
	_, held := tx.Get(key.CleanupHold())
	if deleted, err := WasDeleted(tx, id); deleted || held || err != nil {
		return deleted, err
	}
	var l Layer
	stacked, err := key.Load(tx, key.Layer(id), &l)
	if err != nil {
		return false, err
	}
	if !stacked {
		if _, queued := tx.Get(key.Deletion(id)); !queued {
			return false, nil
		}
		return isUnused(tx, id)
	}
	asLower, _, lowerErr := loadMerge(tx, id)
	asUpper, _, upperErr := loadMerge(tx, l.Parent)
	err = errors.Join(lowerErr, upperErr)
	return err == nil && (asLower.Method == MergeUp || asUpper.Method == MergeDown), err
}

// RepeatDeletion queues the deletion of a layer in some groups, if [WasDeleted] holds for it.
func RepeatDeletion(tx key.Tx, id ashlar.LayerID, groups []ashlar.PGID) error {
	if deleted, err := WasDeleted(tx, id); !deleted {
		return err
	}
	var d Deletion
	if _, err := key.Load(tx, key.Deletion(id), &d); err != nil {
		return err
	}
	d.Groups = union(d.Groups, groups)
	key.Store(tx, key.Deletion(id), &d)
	return nil
}
