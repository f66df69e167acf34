package oldstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The first bytes of the keys in the tables of a catalog.
const (
	tableRows      = 'c'
	tableChanges   = 'e'
	tableStamp     = 'm'
	tableDeletions = 'x'
)

// nameSize is the size of a layer and an index at the end of a key.
const nameSize = 12

var be = binary.BigEndian

// catalog says which chunks exist. The log overrides the tables. Where both are incomplete, the files count too.
type catalog struct {
	mu sync.Mutex
	*catalogLog
	// tables has the copies that belong to the log, and have not failed.
	tables []sorted.Store
	// complete says that the log is usable, and so are its tables if it has any.
	complete bool
	// logged has the keys of rows in ascending order.
	logged []Key
	// others caches the chunks of each group that the tables may lack, in ascending order.
	others map[ashlar.PGID][]Key
	closed bool
}

func (d *Disk) openCatalog(l *catalogLog) {
	v := &d.catalog
	v.catalogLog, v.complete = l, l.hasState
	if v.index(); l.tablesID == 0 {
		return
	}
	dirs := []string{path.Join(d.config.Dir, "catalog"), path.Join(d.config.Dir, "catalog"+mirrorSuffix)}
	if d.config.CatalogDir != "" {
		dirs = slices.Insert(dirs, 0, path.Join(d.config.CatalogDir, d.name()))
	}
	for _, dir := range dirs {
		if t, err := d.config.Engine.OpenReadOnly(d.config.FS, dir); err != nil {
			continue
		} else if l.owns(t) {
			v.tables = append(v.tables, t)
		} else {
			_ = t.Close() // it was only read
		}
	}
	v.complete = len(v.tables) > 0
}

// index must follow all changes of rows.
func (v *catalog) index() {
	v.logged, v.others = slices.SortedFunc(maps.Keys(v.rows), Key.Compare), map[ashlar.PGID][]Key{}
}

// loggedIn returns the chunks of a group that exist according to the log, and that keep accepts.
func (v *catalog) loggedIn(group ashlar.PGID, keep func(*row) bool) (keys []Key) {
	for i, _ := slices.BinarySearchFunc(v.logged, Key{Group: group}, Key.Compare); i < len(v.logged) && v.logged[i].Group == group; i++ {
		if r := v.rows[v.logged[i]]; r != nil && keep(r) {
			keys = append(keys, v.logged[i])
		}
	}
	return keys
}

// owns reports whether some tables belong to the log. They must be neither older than its last checkpoint, nor newer than its end.
func (l *catalogLog) owns(t sorted.Store) bool {
	b, _, err := t.Get([]byte{tableStamp})
	return err == nil && len(b) == 16 && le.Uint32(b) == 1 && le.Uint64(b[4:]) == l.tablesID && !precedes(le.Uint32(b[12:]), l.tablesFrame) && !precedes(l.last, le.Uint32(b[12:]))
}

// useTables calls f with the first copy of the tables for which it succeeds. Without one, the catalog is incomplete. v.mu must be held.
func (v *catalog) useTables(f func(sorted.Store) error) error {
	for len(v.tables) > 0 && f(v.tables[0]) != nil {
		_ = v.tables[0].Close() // it was only read
		if v.tables = v.tables[1:]; len(v.tables) == 0 {
			v.complete = false
			clear(v.others)
		}
	}
	if v.closed {
		return fs.ErrClosed
	}
	return nil
}

// scan returns up to limit chunks of a group from the keys of a table, which start at the table's byte, the
// group and from. It skips those that keep rejects. v.mu must be held.
func (v *catalog) scan(table byte, group ashlar.PGID, from []byte, limit int, keep func(Key) bool) (keys []Key, err error) {
	prefix := be.AppendUint32([]byte{table}, uint32(group))
	err = v.useTables(func(t sorted.Store) (err error) {
		var found []Key
		scanErr := t.Scan(slices.Concat(prefix, from), append(prefix, slices.Repeat([]byte{0xff}, 24)...), func(key, _ []byte) bool {
			if len(key) < len(prefix)+nameSize {
				err = errors.New("a key is too short")
				return false
			}
			name := key[len(key)-nameSize:]
			if k := (Key{group, ashlar.LayerID(be.Uint64(name)), be.Uint32(name[8:])}); keep(k) {
				found = append(found, k)
			}
			return len(found) < limit
		})
		if err = cmp.Or(scanErr, err); err == nil {
			keys = found
		}
		return err
	})
	return keys, err
}

func (k Key) appendName(b []byte) []byte {
	return be.AppendUint32(be.AppendUint64(b, uint64(k.Layer)), k.Index)
}

// unlisted reports whether a directory can have chunks that the catalog lacks. v.mu must be held.
func (v *catalog) unlisted(group ashlar.PGID, directory uint8) bool {
	return !v.complete || v.groups[group].unlisted[directory/64]>>(directory%64)&1 != 0
}

// row returns the row of a chunk, or nil if the chunk does not exist.
func (d *Disk) row(k Key) (*row, error) {
	v := &d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	r, logged := v.rows[k]
	if logged {
		return r, nil
	}
	err := v.useTables(func(t sorted.Store) error {
		b, ok, err := t.Get(k.appendName(be.AppendUint32([]byte{tableRows}, uint32(k.Group))))
		if stored := new(row); ok && err == nil {
			if err = decode(b, func(c *wire.Codec) { stored.decode(c) }); err == nil {
				r = stored
			}
		}
		return err
	})
	if err != nil || r != nil || !v.unlisted(k.Group, directoryOf(k.Layer)) {
		return r, err
	}
	for _, suffix := range []string{"", goneSuffix} {
		if exists, err := d.config.exists(k.Name() + suffix); exists || err != nil {
			return unreadRow(), err
		}
	}
	return nil, nil
}

// Summary is what the catalog says about a chunk.
type Summary struct {
	// Changed is at least the epoch of the last change, or 0 if that is unknown.
	Changed ashlar.Epoch
	// Blocks is the number of blocks with data, as far as the catalog knows them.
	Blocks uint32
}

// Summary describes a chunk without reading its file. It returns false if the chunk does not exist.
func (d *Disk) Summary(k Key) (s Summary, exists bool, err error) {
	r, err := d.row(k)
	if err = d.fs.check(err); r == nil || err != nil {
		return s, false, err
	}
	v := &d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	if s.Blocks = r.blocks; v.complete && !v.isInventory && r.changed != 0 && !d.doubts[k].dirty && !d.doubts[k].suspect {
		s.Changed = max(r.changed, v.groups[k.Group].horizon)
	}
	return s, true, nil
}

// Chunks returns up to limit chunks of a key's group, in ascending order from that key on. They include those
// whose files are missing. For a few, Chunk may find that their creation was interrupted.
func (d *Disk) Chunks(from Key, limit int) ([]Key, error) {
	v := &d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	keys, err := v.scan(tableRows, from.Group, from.appendName(nil), limit, func(k Key) bool { return !v.removed(k) })
	if err != nil {
		return nil, err
	}
	others, err := d.others(from.Group)
	first, _ := slices.BinarySearchFunc(others, from, Key.Compare)
	keys = sortedKeys(append(keys, others[first:first+min(limit, len(others)-first)]...))
	return keys[:min(limit, len(keys))], d.fs.check(err)
}

func (v *catalog) removed(k Key) bool {
	r, logged := v.rows[k]
	return logged && r == nil
}

// others returns the chunks of a group in the log and in the unlisted directories. d.catalog.mu must be held.
func (d *Disk) others(group ashlar.PGID) (keys []Key, err error) {
	v := &d.catalog
	if keys, ok := v.others[group]; ok {
		return keys, nil
	}
	if !v.complete || v.groups[group].unlisted != (catalogGroup{}).unlisted {
		if keys, err = d.files(group, func(directory uint8) bool { return v.unlisted(group, directory) }); err != nil {
			return nil, err
		}
	}
	v.others[group] = sortedKeys(append(slices.DeleteFunc(keys, v.removed), v.loggedIn(group, func(*row) bool { return true })...))
	return v.others[group], nil
}

// Changes returns the chunks of a group that may have been changed or deleted after an epoch, in ascending order.
// It may omit doubtful ones. If known is false, there are more than limit, or only the chunks themselves can tell.
func (d *Disk) Changes(group ashlar.PGID, after ashlar.Epoch, limit int) (keys []Key, known bool, err error) {
	v := &d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, table := range []byte{tableChanges, tableDeletions} {
		found, err := v.scan(table, group, be.AppendUint64(nil, uint64(after)+1), min(limit, math.MaxInt-1)+1, func(Key) bool { return true })
		if keys = append(keys, found...); d.fs.check(err) != nil {
			return nil, false, d.fs.check(err)
		}
	}
	if !v.complete || v.isInventory || after < v.groups[group].horizon {
		return nil, false, nil
	}
	keys = append(keys, v.loggedIn(group, func(r *row) bool { return r.changed > after || r.changed == 0 && !r.unread })...)
	for k, epoch := range v.deletions {
		if k.Group == group && epoch > after {
			keys = append(keys, k)
		}
	}
	if len(keys) > limit {
		return nil, false, nil
	}
	return sortedKeys(keys), true, nil
}

// MayLackChunks reports whether a group can have lost chunks without a trace, because the disk has had no complete
// catalog at some time. Any other call can find damage that makes this true.
func (d *Disk) MayLackChunks(group ashlar.PGID) bool {
	v := &d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	return !v.complete || v.groups[group].rebuilt || slices.Contains(slices.Collect(maps.Values(d.group(group).uncompared)), true)
}

func sortedKeys(keys []Key) []Key {
	slices.SortFunc(keys, Key.Compare)
	return slices.Compact(keys)
}
