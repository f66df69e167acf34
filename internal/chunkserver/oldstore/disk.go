// Package oldstore reads the disks of all releases up to 0.15.0, so that they can be imported into package
// store. It changes no file on the disk. No node uses it yet.
//
// It reports what a disk has, and what may be wrong with that. It repairs nothing, and decides nothing that
// needs another replica. The formats are in docs/internals/format: disk.md, catalog.md and chunk.md.
package oldstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fileMax bounds the journals and logs, in bytes.
const fileMax = 1 << 32

// Config says which disk to read. No process may change the disk meanwhile.
type Config struct {
	FS  vfs.FS
	Dir string
	// Cluster is the cluster that the disk must belong to, or zero for any.
	Cluster ashlar.ClusterID
	// BootID is the kernel's boot ID. Without it, Open ignores shared memory, and a kill counts as a power loss.
	BootID string
	// Engine reads the tables of the catalog.
	Engine sorted.Engine
	// CatalogDir is the setting disk.catalog.
	CatalogDir string
}

// Disk is an open disk. Its methods may be called concurrently.
type Disk struct {
	Identity
	Groups map[ashlar.PGID]*Group
	// Horizons has the highest write of each session whose result may be forgotten. The entry of session 0 is
	// the highest session of which all results may be (I-7).
	Horizons map[ashlar.SessionID]uint64

	config  Config
	fs      *rereadFS // is config.FS
	catalog catalog
	doubts  map[Key]doubt
}

// Group is a disk's replica of a placement group.
type Group struct {
	// Config is the last configuration that the disk has recorded. Its members have only a disk and a state.
	Config ashlar.Group
	// LastInSync is the last epoch in which the replica was in sync, or 0.
	LastInSync ashlar.Epoch
	// Adopted is the last epoch that the replica has accepted, or 0 if it was replaced.
	Adopted ashlar.Epoch
	// Loss is the last epoch at whose start unsynced writes may have been lost.
	Loss ashlar.Epoch
	// Layers has the layers that have a record. All others have generation 1 and no parent.
	Layers map[ashlar.LayerID]Layer
	// Unclean says that the replica may lack acknowledged writes that were not synced.
	Unclean bool
	// Doubtful has the chunks that may differ from other replicas although Changes omits them, in ascending
	// order. Some may not exist. What Chunk says about them can depend on shared memory, which a reboot clears.
	Doubtful []Key
	// Writes has the writes in flight, and the finished ones whose retries may still arrive.
	Writes []wire.Inflight

	// uncompared has the disks that may have chunks which a rebuild of the catalog has missed.
	uncompared map[uint32]bool
}

// Key names a chunk.
type Key struct {
	Group ashlar.PGID
	Layer ashlar.LayerID
	Index uint32
}

// Compare orders keys by group, layer and index.
func (k Key) Compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Group, o.Group), cmp.Compare(k.Layer, o.Layer), cmp.Compare(k.Index, o.Index))
}

func (k *Key) decode(c *wire.Codec) {
	wire.U32(c, &k.Group)
	wire.U64(c, &k.Layer)
	wire.U32(c, &k.Index)
}

// Open opens a disk. If that is intact and was stopped cleanly, it lists no directory of chunks, and reads no
// chunk. If there are dirty marks, it syncs the file system, because only that shows whether all writes have survived.
func Open(c Config) (*Disk, error) {
	fsys := &rereadFS{FS: c.FS, dir: c.Dir}
	c.FS = fsys
	d := &Disk{config: c, fs: fsys, Groups: map[ashlar.PGID]*Group{}, Horizons: map[ashlar.SessionID]uint64{}, doubts: map[Key]doubt{}}
	if err := fsys.check(d.load()); err != nil {
		d.Close()
		return nil, fmt.Errorf("read the disk %s: %w", c.Dir, err)
	}
	return d, nil
}

func (d *Disk) load() (err error) {
	if d.Identity, err = readIdentity(d.config); err != nil {
		return err
	}
	if err := d.readGroups(); err != nil {
		return err
	}
	var s stop
	if s.table, err = d.readTable(); err != nil {
		return err
	}
	if s.marks, err = d.readMarks(); err != nil {
		return err
	}
	return d.recover(&s)
}

// Close closes the disk.
func (d *Disk) Close() {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	for _, t := range d.catalog.tables {
		_ = t.Close() // it was only read
	}
	d.catalog.tables, d.catalog.closed = nil, true
}

// group returns a group. It returns a copy that is not kept if the disk has no record of the group.
func (d *Disk) group(id ashlar.PGID) *Group {
	return cmp.Or(d.Groups[id], &Group{Layers: map[ashlar.LayerID]Layer{}, uncompared: map[uint32]bool{}})
}

// read returns a file in the disk's directory.
func (c Config) read(name string) ([]byte, error) {
	f, err := c.FS.Open(path.Join(c.Dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size > fileMax {
		return nil, cmp.Or(err, corrupt(name, "the file is too large"))
	}
	b := make([]byte, size)
	return b, readAt(f, b, 0)
}

// list returns the names in a directory of the disk, or none if it does not exist.
func (c Config) list(name string) ([]string, error) {
	names, err := c.FS.List(path.Join(c.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

func (c Config) exists(name string) (bool, error) {
	_, err := c.FS.Stat(path.Join(c.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// readAt fills b, with zeros after the end of the file.
func readAt(f io.ReaderAt, b []byte, offset int64) error {
	n, err := f.ReadAt(b, offset)
	if clear(b[n:]); errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// decode calls a function that must read all of b.
func decode(b []byte, f func(*wire.Codec)) error {
	c := wire.Decoder(b)
	f(c)
	return c.Finish()
}

func corrupt(name, cause string) error {
	return ashlar.E("read", ashlar.Corrupt, name, errors.New(cause))
}

// foreign reports whether an error says that a file is intact, but of a later release or another cluster.
func foreign(err error) bool {
	return errors.Is(err, ashlar.Version) || errors.Is(err, ashlar.WrongCluster)
}
