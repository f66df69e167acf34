// Package reconcile makes the files of older metadata match the data on the disks, which is newer.
// The disks are the authority for data, and the metadata for names. It deletes no data: a layer that
// belongs to no file becomes a file in lost+found. docs/internals/protocol/backup.md has the rules.
//
// After a complete replay of the log archive, the metadata has the layer of every file (exact.go).
// Otherwise the layers are inferred from the disks (infer.go, snapshots.go and trash.go).
//
// The caller passes in what the disks hold, and then calls Finish. Everything is kept in a scratch
// store, so the memory that a run needs grows only with the number of chunks in one file.
package reconcile

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// pageSize is the number of records that are handled between two flushes.
const pageSize = 256

// Tx is a store that buffers its writes.
type Tx interface {
	key.Tx
	// Flush stores the buffered writes. It also returns the errors of earlier reads.
	Flush() error
}

// Config describes a run.
type Config struct {
	Meta    Tx // the metadata to change
	Scratch Tx // an empty store
	Groups  []placement.GroupSource
	// FirstNew is the first layer number that the metadata had not issued.
	FirstNew ashlar.LayerID
	// Behind says that a disk has seen a log entry that the metadata lacks. Otherwise no data was
	// deleted since, because a disk records the log's position before it deletes data.
	Behind bool
	// Exact says that the metadata has every freeze, truncation, merge and deletion that the disks have made.
	// AddLayers and AddPeerLayers clear it if a replica has a newer freeze.
	Exact bool
	Now   int64
	// ContentEnd returns the offset after the last byte of a chunk that is not zero. With Exact, it
	// returns 0 for a chunk that no client has written since CommitDelay before the metadata.
	ContentEnd func(*placement.GroupSource, *wire.ChunkSummary) (uint32, error)
	// Dir is the path of the directory, in each volume, that receives data without a file.
	Dir []string
	// Progress is called with the number of files that were compared.
	Progress func(files uint64)
}

// Run is one reconciliation. It is not safe for concurrent use.
type Run struct {
	Config
	groups    map[ashlar.PGID]*placement.GroupSource
	pools     map[uint32][]ashlar.PGID // groups by pool
	images    map[ashlar.VolumeID]bool // by volume: whether it holds images
	imageOf   map[ashlar.Inode]image   // by the file that holds its data
	newImages map[string]ashlar.Inode  // the newest file that the metadata lacks, by imageName
	rollbacks map[string]ashlar.Inode  // likewise, by rolledBackImage
	counts    map[string]uint64
	// snapshots has the kind of change of the volume snapshots that are incomplete or in doubt, by path.
	snapshots  map[string]string
	doubted    map[ashlar.VolumeID]bool // volumes whose snapshots doubtSnapshots has listed
	unreadable *ashlar.Layout           // for the lost data of snapshots, and for pending copies
	err        error                    // the first; it ends the run at the next flush
}

// New begins a run.
func New(c Config) *Run {
	r := &Run{
		Config: c, groups: map[ashlar.PGID]*placement.GroupSource{}, pools: map[uint32][]ashlar.PGID{},
		images: map[ashlar.VolumeID]bool{}, imageOf: map[ashlar.Inode]image{}, counts: map[string]uint64{},
		snapshots: map[string]string{}, doubted: map[ashlar.VolumeID]bool{}, newImages: map[string]ashlar.Inode{},
		rollbacks: map[string]ashlar.Inode{},
	}
	for i := range c.Groups {
		g := &c.Groups[i]
		r.groups[g.ID], r.pools[g.Pool.ID] = g, append(r.pools[g.Pool.ID], g.ID)
	}
	return r
}

// Finish changes the metadata and stores the list of changed files in it. It returns the number of
// files for each kind of change.
func (r *Run) Finish() (map[string]uint64, error) {
	volumes, err := namespace.Volumes(r.Meta)
	r.check(err)
	for _, v := range volumes {
		_, r.images[v.ID] = ashlar.ImagePool(v.Name)
	}
	r.indexImages()
	r.indexLayers()
	if r.Exact {
		r.eachFile(r.catchUp)
		r.recoverLayers()
	} else {
		r.dropLeftOvers()
		r.matchFiles()
		r.recoverLayers()
		r.storeLayers()
	}
	for more := true; more && r.flush() == nil; {
		more, err = bucket.AbortUpload(r.Meta, r.Now) // their data is in lost+found by now
		r.check(err)
	}
	r.storeChanges()
	return r.counts, r.flush()
}

// DoubtsSnapshots reports whether Finish has listed a volume snapshot.
func (r *Run) DoubtsSnapshots() bool { return len(r.snapshots) > 0 }

func (r *Run) check(err error) {
	if r.err == nil {
		r.err = err
	}
}

func (r *Run) flush() error {
	r.check(r.Meta.Flush())
	r.check(r.Scratch.Flush())
	return r.err
}

// each calls fn with the records in a range of keys. Unlike in a Scan, fn may use the store.
func (r *Run) each(tx Tx, lo, hi []byte, fn func(k, v []byte)) {
	for r.flush() == nil {
		var page [][2][]byte
		tx.Scan(lo, hi, func(k, v []byte) bool {
			page = append(page, [2][]byte{slices.Clone(k), slices.Clone(v)})
			return len(page) < pageSize
		})
		if len(page) == 0 {
			return
		}
		for _, record := range page {
			fn(record[0], record[1])
		}
		lo = append(slices.Clone(page[len(page)-1][0]), 0)
	}
}

// eachMeta is each for one kind of record in the metadata.
func (r *Run) eachMeta(p ashlar.Partition, kind key.Kind, fn func(k, v []byte)) {
	lo, hi := key.Range(p, kind)
	r.each(r.Meta, lo, hi, fn)
}

// table is the first byte of a key in the scratch store. Numbers follow it, each a big-endian u64.
type table byte

const (
	layerTable    table = 'l' // layer -> layer record
	chunkTable    table = 'c' // layer, group, index -> chunk
	childTable    table = 'k' // layer, a layer over it
	ownerTable    table = 'o' // inode, a layer whose chunks name it; one of the two is new
	takenTable    table = 't' // top layer -> the inode that has it
	branchTable   table = 'b' // new layer in the stack of a matched file
	searchedTable table = 's' // layer -> the lowest inode that may find a free top layer over it
	deferredTable table = 'd' // pass, inode whose top layer is gone
	peerTable     table = 'p' // layer with a pending change, group, generation -> the number of peers that record it
	reservedTable table = 'r' // head of a pending freeze, whose record can name a pending copy
	changeTable   table = 'f' // inode -> change
)

func (t table) key(numbers ...uint64) []byte {
	k := []byte{byte(t)}
	for _, n := range numbers {
		k = binary.BigEndian.AppendUint64(k, n)
	}
	return k
}

// all returns the bounds of the whole table.
func (t table) all() (lo, hi []byte) { return t.key(), (t + 1).key() }

// under returns the bounds of the keys that begin with a number.
func (t table) under(n uint64) (lo, hi []byte) { return t.key(n), t.key(n + 1) }

func number(k []byte, i int) uint64 { return binary.BigEndian.Uint64(k[1+8*i:]) }

// Change is the record of a changed file, in the scratch store and in the metadata.
type Change struct{ report.ChangedFile }

func (f *Change) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.CodeChangedFile(c, &f.ChangedFile)
}

func (r *Run) recordChange(f report.ChangedFile) {
	for _, kind := range f.Changes {
		r.counts[kind]++
	}
	key.Store(r.Scratch, changeTable.key(f.Inode), &Change{f})
}

// storeChanges replaces the list of changed files in the metadata. A file is listed once for each name.
func (r *Run) storeChanges() {
	r.eachMeta(0, key.KindChanged, func(k, _ []byte) { r.Meta.Delete(k) })
	changed := func(i *namespace.Inode) bool {
		_, ok := r.Scratch.Get(changeTable.key(uint64(i.Attr.Inode)))
		return ok
	}
	var n uint64
	for _, path := range slices.Sorted(maps.Keys(r.snapshots)) {
		key.Store(r.Meta, key.Changed(n), &Change{report.ChangedFile{Name: path, Changes: []string{r.snapshots[path]}}})
		r.counts[r.snapshots[path]]++
		n++
	}
	for cursor := []byte{}; cursor != nil && len(r.counts) > 0 && r.flush() == nil; {
		files, next, _, err := filescan.Scan(r.Meta, cursor, 16*pageSize, changed)
		r.check(err)
		for _, f := range files {
			var c Change
			_, err := key.Load(r.Scratch, changeTable.key(uint64(f.Inode.Attr.Inode)), &c)
			if r.check(err); f.Name.Type != report.NameNone {
				c.Name = wire.Clip(f.Name.Text(), wire.ChangedNameMax)
				key.Store(r.Meta, key.Changed(n), &c)
				n++
			}
		}
		cursor = next
	}
}
