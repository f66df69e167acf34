package chunkstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What this file has reads the files of a disk that nobody runs, for
// internal/tools/inspect: no lock, no write, no repair. Errors are of kind Corrupt or
// Version and name the file.

// IdentityFile is the content of a disk's identity.
type IdentityFile struct {
	Cluster ashlar.ClusterID
	UUID    wire.UUID
	History ashlar.History
	Owner   uint64 // how often the disk was opened

	catalog uint64
}

// ReadIdentityFile reads the file "disk".
func ReadIdentityFile(b []byte, name string) (IdentityFile, error) {
	id, err := decodeIdentity(b, ashlar.ClusterID{}, name)
	return IdentityFile{id.cluster, id.uuid, id.history, id.owner, id.catalog}, err
}

// MarksFile is the content of the log of dirty marks.
type MarksFile struct {
	Boot    string
	Records int
	// Dirty and Ranges are what the marks cover; Suspects are the chunks that
	// were dirty when power was lost and were not compared since.
	Dirty    []Key
	Ranges   [][2]ashlar.LayerID
	Suspects []Key
	// Missing tells that records which were durable are damaged: then every
	// chunk counts as dirty.
	Missing bool
}

// ReadMarksFile reads the file "marks".
func ReadMarksFile(b []byte, name string) (*MarksFile, error) {
	file := decodeJournal(b, header.Header{Magic: marksMagic, Version: journalVersion}, name)
	bodies, damaged, err := file.bodies, file.damaged, file.err
	if err != nil {
		return nil, err
	}
	out := &MarksFile{Records: len(bodies), Missing: damaged}
	for _, body := range bodies {
		if m, err := decodeMark(body); err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, name, err)
		} else if m.kind == markBoot {
			out.Boot = m.boot
		}
	}
	l, err := readMarks(bodies, false)
	if err != nil {
		return nil, ashlar.E("read", ashlar.Corrupt, name, err)
	}
	out.Dirty = slices.SortedFunc(maps.Keys(l.chunks), compareKeys)
	for _, r := range l.ranges {
		out.Ranges = append(out.Ranges, [2]ashlar.LayerID{r.first, r.last})
	}
	for k := range l.suspects {
		if k != unverifiedKey(k.Group) {
			out.Suspects = append(out.Suspects, k)
		}
	}
	slices.SortFunc(out.Suspects, compareKeys)
	return out, nil
}

func compareKeys(a, b Key) int {
	if a.Group != b.Group {
		return int(int64(a.Group) - int64(b.Group))
	}
	return a.inGroup().Compare(b.inGroup())
}

// GroupsFile is the content of the log of group records.
type GroupsFile struct {
	Records     int
	Groups      []GroupRecord // by id
	Generations map[ashlar.PGID]map[ashlar.LayerID]ashlar.Generation
	// Stacks is what lies under layers.
	Stacks map[ashlar.PGID]map[ashlar.LayerID]wire.Stacked
	// Stripes says that the disk may have references to stripes, or shards.
	Stripes bool
	// Missing tells that records which were durable are damaged.
	Missing bool
}

// ReadGroupsFile reads the file "groups".
func ReadGroupsFile(b []byte, name string) (*GroupsFile, error) {
	file := decodeJournal(b, groupsHeader(ashlar.ClusterID{}), name)
	bodies, damaged, err := file.bodies, file.damaged, file.err
	if err != nil {
		return nil, err
	}
	return decodeGroups(bodies, damaged, name)
}

// ReadDiskIdentity reads the identity of the disk in dir. Like Open, it uses the mirror if the
// file is missing, damaged or older.
func ReadDiskIdentity(fsys vfs.FS, dir string) (IdentityFile, error) {
	id, err := readIdentity(&Config{FS: fsys, Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	return IdentityFile{id.cluster, id.uuid, id.history, id.owner, id.catalog}, err
}

// ReadDiskGroups reads the group records of the disk in dir, from the file or its mirror as the
// next Open would.
func ReadDiskGroups(fsys vfs.FS, dir string, id IdentityFile) (*GroupsFile, error) {
	d := &Disk{fs: fsys, dir: dir, id: identity{uuid: id.UUID, owner: id.Owner + 1}, log: slog.New(slog.DiscardHandler)}
	j := d.mirroredJournal(groupsName, groupsHeader(id.Cluster), mirrorSynced)
	bodies, damaged, err := j.read()
	if err != nil {
		return nil, err
	}
	return decodeGroups(bodies, damaged, j.path)
}

func decodeGroups(bodies [][]byte, damaged bool, name string) (*GroupsFile, error) {
	s := newGroups(clock.Real)
	for i, body := range bodies {
		e, err := decodeGroupEntry(body)
		if err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, name, fmt.Errorf("record %d: %w", i+1, err))
		}
		s.apply(e)
	}
	out := &GroupsFile{Records: len(bodies), Generations: s.gens, Stacks: s.stacks, Stripes: s.wantStripes, Missing: damaged}
	for _, r := range s.recs {
		out.Groups = append(out.Groups, r)
	}
	slices.SortFunc(out.Groups, func(a, b GroupRecord) int { return int(int64(a.Config.ID) - int64(b.Config.ID)) })
	return out, nil
}

// InflightFile is the content of the table of writes in flight.
type InflightFile struct {
	Entries  []InflightEntry
	Horizons []wire.Horizon
	// Broken counts slots and horizons in use whose checksum differs: a write
	// that was being noted when the machine lost power.
	Broken int
}

// InflightFileSize is the size of the file "inflight".
const InflightFileSize = inflightSize

// ReadInflightFile reads the file "inflight".
func ReadInflightFile(b []byte, name string) (*InflightFile, error) {
	if _, err := header.Decode(b, header.Header{Magic: inflightMagic, Version: inflightVersion}, name); err != nil {
		return nil, err
	}
	if len(b) != inflightSize {
		return nil, ashlar.E("read", ashlar.Corrupt, name, fmt.Errorf("the table of in-flight writes has %d bytes, expected %d", len(b), inflightSize))
	}
	out := &InflightFile{}
	for i := range slotCount {
		p := b[slotsOff+i*slotSize:][:slotSize]
		if e, _, _, ok := decodeSlot(p); ok {
			e.Slot = i
			out.Entries = append(out.Entries, e)
		} else if !isZero(p[:4]) {
			out.Broken++
		}
	}
	for i := range HorizonsMax {
		p := b[horizonsOff+i*horizonSize:][:horizonSize]
		if s, seq, ok := decodeHorizon(p); ok {
			out.Horizons = append(out.Horizons, wire.Horizon{Session: s, Seq: seq})
		} else if !isZero(p) {
			out.Broken++
		}
	}
	return out, nil
}

// ChunkFile is the file of a chunk, read as it is. Its methods may be called
// concurrently if those of the reader may.
type ChunkFile struct {
	r       io.ReaderAt
	regs    []region
	broken  []bool // by region: its record is damaged
	Info    ChunkInfo
	Cluster ashlar.ClusterID
	// HintDamaged says that there was a hint whose checksum is wrong.
	HintDamaged bool
	// Stripes lets ReadBlock read cold blocks. It may be nil.
	Stripes StripeReader

	ref *reference
}

// ErrUnborn is what OpenChunkFile says of a file without a header: its chunk
// was being made when the process or the machine died, and no write to it was
// ever acknowledged as synced.
var ErrUnborn = errors.New("the chunk file has no header because its creation was interrupted")

// OpenChunkFile reads the header and the records of a chunk.
func OpenChunkFile(r io.ReaderAt, name string) (*ChunkFile, error) {
	b, err := readPart(r, 0, recordsOff)
	if err != nil {
		return nil, ashlar.E("read", ashlar.IO, name, err)
	}
	hdr, err := decodeChunkHeader(b, ashlar.ClusterID{}, name)
	if err != nil {
		if isZero(b[:min(len(b), fixedEnd)]) {
			return nil, ashlar.E("read", ashlar.Corrupt, name, ErrUnborn)
		}
		return nil, err
	}
	hinted := binary.LittleEndian.Uint16(b[86:]) > 0
	n := int(hdr.size / ashlar.RegionSize)
	if b, err = readPart(r, recordsOff, n*recordSize); err != nil {
		return nil, ashlar.E("read records of", ashlar.IO, name, err)
	}
	b = append(b, make([]byte, n*recordSize-len(b))...)
	c := &ChunkFile{r: r, regs: make([]region, n), broken: make([]bool, n), Cluster: hdr.cluster}
	c.Info = ChunkInfo{Key: hdr.key, ChangedEpoch: hdr.changed, ChunkSize: hdr.size, Origin: hdr.origin}
	c.HintDamaged = hinted && hdr.origin.Hint == ""
	c.ref, _ = readReference(r, hdr.size) // without it, cold blocks are unreadable
	salt := recordSalt(hdr.key)
	for i := range c.regs {
		c.broken[i] = !c.regs[i].decode(b[i*recordSize:], salt, i)
	}
	return c, nil
}

// FindLostRecords adds the lost records that match their checksums to the damaged ones. The bounds show
// zeroed and stale records. In a synced chunk, so does data under a blank record. It reports whether any record is damaged.
func (c *ChunkFile) FindLostRecords(synced bool, bounds RecordBounds) bool {
	c.markLostRecords(bounds.pages)
	s := scratches.Get().(*scratch)
	defer s.put()
	b, ended := s.bytes(ashlar.RegionSize), false
	for i := range c.regs {
		if c.regs[i].version == 0 && c.ref.wasReleased(i) {
			c.regs[i], c.broken[i] = lostRegion(1, noData), true
		} else if c.regs[i].version == 0 && synced && !ended {
			n, err := c.r.ReadAt(b, dataOff(c.Info.ChunkSize)+int64(i)*ashlar.RegionSize)
			if ended = errors.Is(err, io.EOF); !isZero(b[:n]) {
				c.regs[i], c.broken[i] = lostRegion(1, noData), true
			}
		}
	}
	return slices.Contains(c.broken, true)
}

// markLostRecords marks the records that were stored as lost, and the records of pages that are below their bounds.
// A record that may be stale stays readable.
func (c *ChunkFile) markLostRecords(bounds []tally) {
	for page := 0; len(regionsOf(c.regs, page)) > 0; page++ {
		var p metaPage
		first, _, _ := pageRegions(page)
		regs := regionsOf(c.regs, page)
		for slot, r := range regs {
			if r.version != 0 {
				p.regions.set(slot, r)
			}
		}
		p.enforce(boundOf(bounds, page), !slices.Contains(c.broken[first:][:len(regs)], true))
		for slot := range regs {
			lost := p.regions.at(slot).epoch == unknownEpoch
			if c.broken[first+slot] = c.broken[first+slot] || lost; lost && regs[slot].version == 0 {
				regs[slot] = lostRegion(1, noData)
			}
		}
	}
}

// LastChange returns the epoch in a region's record, even if the record may be stale.
func (c *ChunkFile) LastChange(region int) ashlar.Epoch { return c.regs[region].epoch }

// readPart reads up to n bytes: less at the end of the file.
func readPart(r io.ReaderAt, off int64, n int) ([]byte, error) {
	b := make([]byte, n)
	got, err := r.ReadAt(b, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b[:got], nil
}

// Regions is how many regions the chunk has.
func (c *ChunkFile) Regions() int { return len(c.regs) }

// Region tells the epoch of a region's last change and where in the region
// the last byte written is; ok is false if its record is damaged.
func (c *ChunkFile) Region(i int) (epoch ashlar.Epoch, end uint32, ok bool) {
	if c.broken[i] {
		return 0, 0, false
	}
	return c.regs[i].epoch, c.regs[i].end, true
}

// State returns the presence of a block of the chunk.
func (c *ChunkFile) State(b int) State { return c.regs[b/perRegion].state(b % perRegion) }

// Stripe returns the chunk's reference. It is zero if there is none, or if it is damaged.
func (c *ChunkFile) Stripe() wire.StripeRef { return c.ref.StripeRef }

// IsCold reports whether the bytes of a block are in the chunk's stripe.
func (c *ChunkFile) IsCold(b int) bool { return c.regs[b/perRegion].isCold(b % perRegion) }

// ReadBlock reads a block of the chunk into p, zeros if there is no data; false
// if it is damaged or can not be read.
func (c *ChunkFile) ReadBlock(b int, p []byte) bool {
	clear(p[:block])
	switch c.State(b) {
	case Absent, Zero:
		return true
	case Lost:
		return false
	}
	if c.IsCold(b) && c.Stripes != nil && !c.ref.ID.IsZero() {
		missing, err := c.Stripes.ReadStripe(c.ref.StripeRef, uint32(b)*block, p[:block])
		if err == nil && missing == nil && c.regs[b/perRegion].verifies(b%perRegion, p[:block], true) {
			return true
		}
	}
	n, err := c.r.ReadAt(p[:block], dataOff(c.Info.ChunkSize)+int64(b)*block)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	clear(p[n:block])
	return c.regs[b/perRegion].verifies(b%perRegion, p[:block], true)
}

// Check is what Verify found in a chunk.
type Check struct {
	Data, Zeros int      // blocks
	Cold        int      // blocks with data that were not verified, because Stripes is nil
	Bad         []Region // damaged blocks
	BadRecords  []int    // regions with a damaged record
}

// Verify reads every block that it can.
func (c *ChunkFile) Verify() Check {
	var out Check
	p := make([]byte, block)
	for r := range c.regs {
		if c.broken[r] {
			out.BadRecords = append(out.BadRecords, r)
			continue
		}
		for b := r * perRegion; c.regs[r].states != 0 && b < (r+1)*perRegion; b++ {
			switch c.State(b) {
			case Data:
				out.Data++
			case Zero:
				out.Zeros++
			}
			if c.IsCold(b) && c.Stripes == nil && !c.ref.ID.IsZero() {
				out.Cold++
			} else if !c.ReadBlock(b, p) {
				out.Bad = addRegion(out.Bad, uint32(b)*block, block)
			}
		}
	}
	return out
}

// ParseChunkPath returns the key that the place of a chunk's file on its disk
// says: chunks/<group>/<XX>/<layer>.<index>, given as its last three parts.
func ParseChunkPath(group, slot, name string) (Key, bool) {
	g, ok := parseGroupDir(group)
	if !ok {
		return Key{}, false
	}
	k, ok := parseChunkName(g, name)
	return k, ok && fmt.Sprintf("%02X", slotOf(k.Layer)) == slot
}

// The names of a disk's files.
const (
	IdentityName   = identityName
	MarksName      = marksName
	GroupsName     = groupsName
	InflightName   = inflightName
	InventoryName  = inventoryName
	CatalogLogName = catalogLogName
	CatalogName    = catalogName
	ChunksName     = chunksName
)

// The magics of a disk's files.
var (
	DiskMagic      = diskMagic
	MarksMagic     = marksMagic
	GroupsMagic    = groupsMagic
	InflightMagic  = inflightMagic
	InventoryMagic = inventoryMagic
	CatalogMagic   = catalogMagic
	ChunkMagic     = chunkMagic
)
