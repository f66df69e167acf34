package survival

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A cold block counts as a block of its chunk file for as long as the disks have enough intact shards. The stripes are
// decoded with the product's packages. That cannot hide damage, because each result is compared with a record.

// Shards reads the shard files of stopped or frozen disks.
type Shards struct {
	stores       []*shardstore.Store
	decompressor *stripe.Decompressor
}

// OpenShards finds the shards on the disks as they are now.
func (t *Tracker) OpenShards() *Shards {
	s := &Shards{decompressor: &t.decompressor}
	for _, d := range t.disks() {
		fsys, dir := d.Chunks()
		store := shardstore.New(shardstore.Config{FS: fsys, Dir: path.Dir(dir)})
		if store.Load() == nil {
			s.stores = append(s.stores, store)
		}
	}
	return s
}

// List returns the shard files of all disks.
func (s *Shards) List() (all []wire.ShardEntry, err error) {
	for _, store := range s.stores {
		entries, _, listErr := store.List(shardstore.Query{Limit: 1 << 30})
		all, err = append(all, entries...), errors.Join(err, listErr)
	}
	return all, err
}

// stream is the decoded content of a stripe.
type stream struct {
	info   *wire.ShardInfo // nil if no shard describes the stripe
	shards [][]byte
	intact []uint16 // by page of a shard, a bit for each position
	// described has a bit for each position with an intact header and layout.
	described uint16
}

func (s *Shards) load(id wire.StripeID) *stream {
	out := &stream{shards: make([][]byte, id.Code.Shards()), intact: make([]uint16, id.ShardSize/blockSize)}
	buf := make([]byte, id.ShardSize)
	for position := range out.shards {
		out.shards[position] = make([]byte, id.ShardSize)
		for _, store := range s.stores {
			file, err := store.Open(id, uint8(position))
			if err != nil {
				continue
			}
			if info, err := file.Info(); err == nil {
				out.info = info
				out.described |= 1 << position
			}
			read, err := file.Read(0, buf)
			for page := 0; page < len(out.intact) && err == nil; page++ {
				if !slices.Contains(read.Bad, uint32(page)) {
					out.intact[page] |= 1 << position
					copy(out.shards[position][page*blockSize:], buf[page*blockSize:][:blockSize])
				}
			}
			file.Close()
		}
	}
	return out
}

// IsWhole reports whether the header and every page of every shard of a stripe are intact on some disk.
func (s *Shards) IsWhole(id wire.StripeID) bool {
	x, all := s.load(id), uint16(1)<<id.Code.Shards()-1
	return x.described == all && !slices.ContainsFunc(x.intact, func(positions uint16) bool { return positions != all })
}

// page returns a page of a data shard, or nil if it is lost.
func (x *stream) page(code wire.Code, position, page int) []byte {
	pages := make([][]byte, len(x.shards))
	for i := range pages {
		pages[i] = x.shards[i][page*blockSize:][:blockSize]
	}
	if x.intact[page]>>position&1 == 0 && stripe.Reconstruct(code, pages, x.intact[page], 1<<position) != nil {
		return nil
	}
	return pages[position]
}

func (s *Shards) ReadStripe(ref wire.StripeRef, off uint32, dst []byte) (missing []int, err error) {
	x := s.load(ref.ID)
	if len(ref.Layout) == 0 && x.info != nil {
		ref.Layout = x.info.Layout
	}
	plan, err := stripe.NewPlan(ref, off, len(dst))
	if err != nil {
		return nil, err
	}
	var pages []byte
	var lost []int
	for e := range stripe.GeometryOf(ref.ID).Extents(plan.Off, plan.Len) {
		for at := e.Off; at < e.Off+e.Len; at += blockSize {
			p := x.page(ref.ID.Code, e.Position, at/blockSize)
			if p == nil {
				lost, p = append(lost, len(pages)/blockSize), make([]byte, blockSize)
			}
			pages = append(pages, p...)
		}
	}
	return plan.Unpack(s.decompressor, dst, pages, lost)
}

// decodeReference decodes the page before a chunk file's data, as docs/internals/format/chunk.md specifies it.
func decodeReference(page []byte) (ref wire.StripeRef, ok bool) {
	b, ok := bytes.CutPrefix(page, []byte("ASHLSREF"))
	if !ok || int(le.Uint32(b)) > len(b)-8 || crc32.Checksum(b[8:][:le.Uint32(b)], castagnoli) != le.Uint32(b[4:]) {
		return ref, false
	}
	c := wire.Decoder(bytes.Clone(b[8:][:le.Uint32(b)]))
	ref.Fields(c)
	return ref, c.Err() == nil
}

// addStripeBlocks gives a file the blocks that it has in a stripe.
func (t *Tracker) addStripeBlocks(r replica, shards *Shards) {
	at := diskPlace{r.disk, r.place}
	if !r.ref.ID.IsZero() && !slices.ContainsFunc(t.references[at], func(ref wire.StripeRef) bool { return ref.ID == r.ref.ID }) {
		t.references[at] = append(t.references[at], r.ref)
	}
	for _, off := range r.cold {
		if delete(r.blocks, off); r.local[off].crc == r.recordedSum(off) && r.local[off] != (content{}) {
			r.blocks[off] = r.local[off]
		}
	}
	for _, ref := range t.references[at] { // the catalog has a reference whose copy in the file is damaged
		if own := ref.ID == r.ref.ID; own || r.ref.ID.IsZero() && r.cold != nil {
			r.addBlocksOf(ref, shards, own)
		}
	}
}

func (c *chunkFile) recordedSum(off int64) uint32 {
	at := off - c.dataAt
	return c.records[at/regionSize].sums[at%regionSize/blockSize]
}

// addBlocksOf adds the blocks of a stripe that match their records. With own, it also adds those whose records are lost.
func (c *chunkFile) addBlocksOf(ref wire.StripeRef, shards *Shards, own bool) {
	if len(ref.Layout) == 0 {
		if info := shards.load(ref.ID).info; info != nil {
			ref.Layout = info.Layout
		}
	}
	data := make([]byte, regionSize)
	for region := range len(ref.Layout) / 4 {
		if bytes.HasPrefix(ref.Layout[4*region:], []byte{0, 0}) { // the frame has no block
			continue
		}
		missing, err := shards.ReadStripe(ref, uint32(region)*regionSize, data)
		r, recorded := c.records[int64(region)]
		for i := 0; i < regionBlocks && err == nil; i++ {
			off, b := c.dataAt+int64(region)*regionSize+int64(i)*blockSize, data[i*blockSize:][:blockSize]
			_, stored := c.blocks[off]
			found := content{hashOf(b), crc32.Checksum(b, castagnoli)}
			matches := recorded && (r.state(i) == stateData || r.state(i) == stateLost) && r.describes(i, b)
			if !slices.Contains(missing, i) && found.crc != crcOfZeros && (matches || own && !recorded && !stored) {
				c.blocks[off] = found
			}
		}
	}
}

// damageShard is Damage for a file below the directory of shards.
func (t *Tracker) damageShard(d Disk, name string, fault func() error) error {
	shards := t.OpenShards()
	entries, err := shards.List()
	var places []place
	for _, e := range entries {
		if !strings.Contains(path.Base(name), nonceText(e.Stripe)) {
			continue
		}
		if info := shards.load(e.Stripe).info; info != nil {
			places = []place{{e.Stripe.Group, info.Chunk.Index}}
		}
		break
	}
	t.shardsDamaged = true
	for _, p := range places {
		t.damaged[Block{p, wholeChunk}] = true
		if !slices.Contains(t.watched, p) {
			t.watched = append(t.watched, p)
		}
	}
	if places == nil { // all its headers are damaged, so its chunk is watched already
		places = t.watched
	}
	return errors.Join(err, t.compare(d, places, fault, func(Block, replica) bool { return true }))
}

func nonceText(id wire.StripeID) string { return fmt.Sprintf(".%016x.", id.Nonce) }

// References returns the stripes that the chunk files of a disk name.
func (t *Tracker) References(d Disk, wanted func(ashlar.PGID) bool) (ids []wire.StripeID, err error) {
	names, err := listChunks(d, wanted)
	fsys, dir := d.Chunks()
	for _, name := range names {
		p, _ := placeOf(name)
		c, decodeErr := t.decoder.decode(fsys, dir+"/"+name, p)
		if err = errors.Join(err, decodeErr); c != nil && !c.ref.ID.IsZero() {
			ids = append(ids, c.ref.ID)
		}
	}
	return ids, err
}

type diskPlace struct {
	disk Disk
	place
}
