package chunkstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

func (d *Disk) checkRange(op string, k Key, off, n uint32, dst []byte) error {
	if off%block != 0 || n%block != 0 || n == 0 || uint64(off)+uint64(n) > ashlar.ChunkSizeMax || uint32(len(dst)) < n {
		return ashlar.E(op, ashlar.Invalid, k.String(), fmt.Errorf("invalid range of %d bytes at offset %d for a buffer of %d bytes (a bug in Ashlar)", n, off, len(dst)))
	}
	return nil
}

// Read reads blocks [off, off+n) into dst and returns their checksums, which
// were compared with the data. zero says that there is no data: dst is
// untouched and there are no sums. Blocks that are absent show the layer below,
// zeros without one. If a block is damaged the error is Corrupt with a *Damage; one that is only being
// written meanwhile is not damaged.
func (d *Disk) Read(k Key, off, n uint32, dst []byte) (sums []uint32, zero bool, err error) {
	if err := d.checkRange("read chunk", k, off, n, dst); err != nil {
		return nil, false, err
	}
	k = skipLayers(d, k, off, n)
	c, err := d.get(k)
	if err != nil {
		return nil, false, err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		if below, ok := d.under(k); ok {
			return d.Read(below, off, n, dst)
		}
		return nil, true, nil
	}
	if off+n > c.hdr.size {
		return nil, false, ashlar.E("read chunk", ashlar.Invalid, k.String(), fmt.Errorf("the range of %d bytes at offset %d extends past the chunk size of %d bytes", n, off, c.hdr.size))
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	v, err := d.view(c, off, n, dst, s)
	if err != nil {
		return nil, false, err
	}
	if v.hasData() {
		sums = v.allSums()
	}
	if below, ok := d.under(k); ok {
		sums, err = v.fill(sums, dst, func(off, n uint32, dst []byte) ([]uint32, bool, error) { return d.Read(below, off, n, dst) })
	}
	return sums, sums == nil, err
}

// ReadNow is Read of blocks that are in memory with all that is needed to verify
// them, and waits for nothing. Of others, and of damaged ones, ok is false; dst
// may have been written to.
func (d *Disk) ReadNow(k Key, off, n uint32, dst []byte) (sums []uint32, zero, ok bool) {
	if d.checkRange("read chunk", k, off, n, dst) != nil || d.Failed() != nil {
		return nil, false, false
	}
	k = skipLayers(d, k, off, n)
	c := d.handles.acquireNow(k)
	if c == nil {
		return nil, false, false
	}
	defer d.handles.releaseNow(c)
	below, stacked := d.under(k)
	switch c.state.Load() {
	case absent:
		if stacked {
			return d.ReadNow(below, off, n, dst)
		}
		return nil, true, true
	case opened:
	default:
		return nil, false, false
	}
	first, last := int(off/ashlar.RegionSize), int((off+n-1)/ashlar.RegionSize)
	if off+n > c.hdr.size || !c.hasRecords(first, last) {
		return nil, false, false
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	v, bad, err := d.tryView(c, off, n, dst, s, c.f.ReadNow)
	if err != nil || len(bad) > 0 {
		return nil, false, false
	}
	d.sound(k, v.b0, v.b1)
	if v.hasData() {
		sums = v.allSums()
	}
	if stacked {
		sums, err = v.fill(sums, dst, func(off, n uint32, dst []byte) ([]uint32, bool, error) {
			sums, zero, ok := d.ReadNow(below, off, n, dst)
			if !ok {
				return nil, false, errNotNow
			}
			return sums, zero, nil
		})
	}
	return sums, sums == nil && err == nil, err == nil
}

var errNotNow = errors.New("the chunk data is not in the page cache, so it cannot be read without waiting for the disk")

// view is blocks that were read, with their records.
type view struct {
	b0, b1 int
	r0     int
	regs   []region
	strict bool // the hashes are verified too
	use    stripeUse
}

func (v *view) state(b int) State { return v.regs[b/perRegion-v.r0].state(b % perRegion) }
func (v *view) sum(b int) uint32  { return v.regs[b/perRegion-v.r0].sums[b%perRegion] }

func (v *view) isCold(b int) bool { return v.regs[b/perRegion-v.r0].isCold(b % perRegion) }

func (v *view) hasData() bool {
	for b := v.b0; b < v.b1; b++ {
		if v.state(b) == Data {
			return true
		}
	}
	return false
}

func (v *view) hasLost() bool {
	for b := v.b0; b < v.b1; b++ {
		if v.state(b) == Lost {
			return true
		}
	}
	return false
}

func (v *view) allSums() []uint32 {
	sums := make([]uint32, 0, v.b1-v.b0)
	for b := v.b0; b < v.b1; b++ {
		if v.state(b) == Data {
			sums = append(sums, v.sum(b))
		} else {
			sums = append(sums, checksum.Zero)
		}
	}
	return sums
}

// fill completes what was read of a chunk by what the layer below shows where
// blocks are absent. sums is nil while all of dst is zeros.
func (v *view) fill(sums []uint32, dst []byte, below func(off, n uint32, dst []byte) ([]uint32, bool, error)) ([]uint32, error) {
	for b := v.b0; b < v.b1; {
		end := b + 1
		if v.state(b) != Absent {
			b = end
			continue
		}
		for end < v.b1 && v.state(end) == Absent {
			end++
		}
		got, zero, err := below(uint32(b)*block, uint32(end-b)*block, dst[(b-v.b0)*block:(end-v.b0)*block])
		if err != nil {
			return nil, err
		}
		if !zero {
			if sums == nil {
				sums = v.allSums() // of zeros
			}
			copy(sums[b-v.b0:], got)
		}
		b = end
	}
	return sums, nil
}

// view reads and verifies blocks of an opened chunk. What does not verify is
// read again with writers kept out.
func (d *Disk) view(c *chunk, off, n uint32, dst []byte, s *scratch) (*view, error) {
	v, bad, err := d.tryView(c, off, n, dst, s, nil)
	if err == nil && len(bad) > 0 {
		c.wmu.Lock()
		v, bad, err = d.tryView(c, off, n, dst, s, nil)
		c.wmu.Unlock()
	}
	if err != nil {
		return v, err
	}
	if len(bad) == 0 {
		d.sound(c.key, v.b0, v.b1)
		return v, nil
	}
	own, came := v.whose(bad)
	d.spoilt(c, own...)
	d.inherited.Add(d.spoilt(c, came...))
	return v, ashlar.E("read chunk", ashlar.Corrupt, c.key.String(), &Damage{Key: c.key, Regions: bad, Records: v.hasLost()})
}

// isInherited reports whether the damage of a block proves no fault of this disk. That is so if the block is cold,
// or if it is Lost other than by new damage of its record.
func (r *region) isInherited(i int) bool {
	return r.isCold(i) || r.state(i) == Lost && (r.sums[i] != badRecord || r.epoch != unknownEpoch)
}

// whose separates new damage from unresolved blocks, which may have come from
// another disk.
func (v *view) whose(bad []Region) (own, came []Region) {
	for _, r := range bad {
		for off := r.Off; off < r.Off+r.Len; off += block {
			if b := int(off / block); v.regs[b/perRegion-v.r0].isInherited(b % perRegion) {
				came = addRegion(came, off, block)
			} else {
				own = addRegion(own, off, block)
			}
		}
	}
	return own, came
}

// nowStep is how much of what is in memory is read at once, in bytes: it is
// compared with its checksums while the processor's cache has it.
const nowStep = 64 << 10

// tryView is a try at view. now is a read of what is in memory, nil to wait.
func (d *Disk) tryView(c *chunk, off, n uint32, dst []byte, s *scratch, now func([]byte, int64) bool) (v *view, bad []Region, err error) {
	v = &s.view
	*v = view{b0: int(off / block), b1: int((off + n) / block), strict: s.strict, use: s.use}
	v.r0 = v.b0 / perRegion
	s.regs, err = d.records(c, v.r0, (v.b1-1)/perRegion, s.regs[:0])
	if err != nil {
		return nil, nil, err
	}
	v.regs = s.regs
	for b := v.b0; b < v.b1; {
		state, cold, end := v.state(b), v.isCold(b), b+1
		for end < v.b1 && v.state(end) == state && v.isCold(end) == cold {
			end++
		}
		p := dst[(b-v.b0)*block : (end-v.b0)*block]
		switch {
		case cold && now != nil:
			return nil, nil, errNotNow
		case cold:
			if bad, err = v.readColdRun(d, c, b, p, bad); err != nil {
				return nil, nil, err
			}
		case state == Data:
			if now == nil {
				bad = d.readRun(c, v, b, p, bad)
				break
			}
			for at := 0; at < len(p); at += nowStep {
				part := p[at:min(at+nowStep, len(p))]
				if !now(part, c.at(b)+int64(at)) {
					return v, addRegion(bad, uint32(b)*block, uint32(len(p))), nil
				}
				bad = v.check(b+at/block, part, bad)
			}
		case state == Lost:
			bad = addRegion(bad, uint32(b)*block, uint32(len(p)))
		default:
			clear(p)
		}
		b = end
	}
	return v, bad, nil
}

// readRun reads blocks that have data and appends those that are damaged.
func (d *Disk) readRun(c *chunk, v *view, b int, p []byte, bad []Region) []Region {
	got, err := c.f.ReadAt(p, c.at(b))
	if err != nil && !errors.Is(err, io.EOF) {
		if len(p) == block {
			return addRegion(bad, uint32(b)*block, block)
		}
		for i := 0; i < len(p); i += block { // find out which
			bad = d.readRun(c, v, b+i/block, p[i:i+block], bad)
		}
		return bad
	}
	clear(p[got:])
	return v.check(b, p, bad)
}

// check appends those of the blocks from b on, read into p, that are damaged.
func (v *view) check(b int, p []byte, bad []Region) []Region {
	for i := 0; i < len(p); i += block {
		if at := b + i/block; !v.regs[at/perRegion-v.r0].verifies(at%perRegion, p[i:i+block], v.strict) {
			bad = addRegion(bad, uint32(b*block+i), block)
		}
	}
	return bad
}

// Export reads blocks as they are kept, for another member: the state of each
// block and, of those that are Data, the checksum and the contents, packed
// into dst. Damage is an error, as in Read. Beyond the end of the chunk and in
// a chunk that is not there, blocks are absent.
func (d *Disk) Export(k Key, off, n uint32, dst []byte) (states []byte, sums []uint32, data []byte, err error) {
	if err := d.checkRange("export chunk", k, off, n, dst); err != nil {
		return nil, nil, nil, err
	}
	c, err := d.get(k)
	if err != nil {
		return nil, nil, nil, err
	}
	defer d.handles.release(c)
	states = make([]byte, n/block)
	if c.state.Load() != opened || off >= c.hdr.size {
		return states, nil, nil, nil
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	s.strict = true // the copy gets a new hash
	v, err := d.view(c, off, min(n, c.hdr.size-off), dst, s)
	if err != nil {
		return nil, nil, nil, err
	}
	at := 0
	for b := v.b0; b < v.b1; b++ {
		i := b - v.b0
		states[i] = v.state(b)
		if states[i] == Data {
			sums = append(sums, v.sum(b))
			at += copy(dst[at:], dst[i*block:(i+1)*block])
		}
	}
	return states, sums, dst[:at], nil
}

// Holds tells whether every block that [off, off+n) touches holds data: writing
// there takes no room.
func (d *Disk) Holds(k Key, off, n uint32) (bool, error) {
	c, err := d.get(k)
	if err != nil {
		return false, err
	}
	defer d.handles.release(c)
	if n == 0 || c.state.Load() != opened || uint64(off)+uint64(n) > uint64(c.hdr.size) {
		return false, nil
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	b0, b1 := int(off/block), int((off+n-1)/block)
	regs, err := d.records(c, b0/perRegion, b1/perRegion, s.regs)
	if err != nil {
		return false, err
	}
	s.regs = regs
	for b := b0; b <= b1; b++ {
		if r := &regs[b/perRegion-b0/perRegion]; r.state(b%perRegion) != Data || r.isCold(b%perRegion) {
			return false, nil
		}
	}
	return true, nil
}

// Sums returns the state and checksum of every block of a chunk up to the
// last that is not absent, without reading the data.
func (d *Disk) Sums(k Key) (states []byte, sums []uint32, err error) {
	regs, err := d.allRecords(k)
	states, sums = sumsOf(regs)
	return states, sums, err
}

// ReadableSums is Sums in which the blocks under an unreadable page of records are Lost.
func ReadableSums(d *Disk, k Key) (states []byte, sums []uint32, err error) {
	regs, err := readableRecords(d, k)
	states, sums = sumsOf(regs)
	return states, sums, err
}

// DataRegions returns the regions of a chunk that have a block which is neither absent, zeroed nor cold.
func DataRegions(d *Disk, k Key) (out []Region, err error) {
	regs, err := readableRecords(d, k)
	for i := range regs {
		for b := range perRegion {
			if s := regs[i].state(b); s == Data && !regs[i].isCold(b) || s == Lost {
				out = addRegion(out, uint32(i)*ashlar.RegionSize, ashlar.RegionSize)
				break
			}
		}
	}
	return out, err
}

// sumsOf returns the states and checksums up to the last block that is not absent.
func sumsOf(regs []region) (states []byte, sums []uint32) {
	end := len(regs) * perRegion
	for end > 0 && regs[(end-1)/perRegion].states == 0 {
		end -= perRegion
	}
	for end > 0 && regs[(end-1)/perRegion].state((end-1)%perRegion) == Absent {
		end--
	}
	states, sums = slices.Grow(states, end), slices.Grow(sums, end)
	for b := range end {
		r := &regs[b/perRegion]
		states, sums = append(states, r.state(b%perRegion)), append(sums, r.sums[b%perRegion])
	}
	return states, sums
}

// Digest returns a checksum of the states and fingerprints of a chunk's blocks,
// without reading the data. Replicas with the same content have the same
// digest, unless a release before 0.12.0 wrote only one of them. whole is false
// if the header or a record is damaged.
func (d *Disk) Digest(k Key) (digest uint32, whole bool, err error) {
	regs, err := d.allRecords(k)
	if ashlar.KindOf(err) == ashlar.Corrupt {
		return 0, false, nil
	}
	var b []byte
	for i := range regs {
		r := &regs[i]
		if r.hasLost() {
			return 0, false, nil
		}
		if r.states == 0 {
			continue
		}
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b[:0], uint32(i)), r.states)
		for j, sum := range r.sums {
			if b = binary.LittleEndian.AppendUint32(b, sum); r.hashes[j] != 0 {
				b = binary.LittleEndian.AppendUint16(b, r.hashes[j])
			}
		}
		digest = checksum.Update(digest, b)
	}
	return digest, err == nil, err
}

// Unrecorded returns the ranges of a chunk that have no region record. They read as holes, but
// no checksum vouches for that.
func (d *Disk) Unrecorded(k Key) (out []Region, err error) {
	regs, err := d.allRecords(k)
	if err != nil {
		return nil, err
	}
	for i := range regionsMost {
		if i >= len(regs) || regs[i].version == 0 {
			out = addRegion(out, uint32(i)*ashlar.RegionSize, ashlar.RegionSize)
		}
	}
	return out, nil
}

// allRecords returns the records of a chunk, none if it is not there.
func (d *Disk) allRecords(k Key) ([]region, error) {
	c, err := d.get(k)
	if err != nil {
		return nil, err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return nil, nil
	}
	return d.everyRecord(c)
}

// ChangedRegions returns the ranges of a chunk last changed in an epoch after
// since, in units of ashlar.RegionSize, neighbours joined. A region whose
// record is damaged counts as changed.
func (d *Disk) ChangedRegions(k Key, since ashlar.Epoch) ([]Region, error) {
	regs, err := readableRecords(d, k)
	if err != nil {
		return nil, err
	}
	var out []Region
	for i := range regs {
		if regs[i].epoch > since {
			out = addRegion(out, uint32(i)*ashlar.RegionSize, ashlar.RegionSize)
		}
	}
	return out, nil
}

// verifyStep is how much Verify reads at a time, in bytes.
const verifyStep = 1 << 20

// Verify reads all data of a chunk that is not cold, for scrubbing. It returns how many bytes
// that were, and the blocks whose checksum differs or that can not be read.
func (d *Disk) Verify(k Key) (n uint64, bad []Region, err error) {
	if err := d.recheck(k); err != nil {
		return 0, nil, err
	}
	c, err := d.get(k)
	if err != nil {
		return 0, nil, err
	}
	defer d.handles.release(c)
	defer func() {
		if err == nil && len(bad) == 0 && !d.catalog.isMissing(k) { // a deleted file may still be open
			d.healed.Add(d.rot.filled(k))
		}
	}()
	if c.state.Load() != opened {
		return 0, nil, nil
	}
	c.verifyReference(d)
	regs, err := d.everyRecord(c)
	if damage, ok := errors.AsType[*Damage](err); ok {
		return c.verifyByPage(d, damage.Regions)
	} else if err != nil {
		return 0, nil, err
	}
	return c.verifyRegions(d, 0, regs)
}

// verifyRegions is Verify for the regions from first on, whose records are regs.
func (c *chunk) verifyRegions(d *Disk, first int, regs []region) (n uint64, bad []Region, err error) {
	s := scratches.Get().(*scratch)
	defer s.put()
	s.strict, s.use = true, skipStripe
	buf := s.bytes(int(min(verifyStep, c.hdr.size)))
	for step := range slices.Chunk(regs, len(buf)/ashlar.RegionSize) {
		off, size, held := uint32(first)*ashlar.RegionSize, uint32(len(step))*ashlar.RegionSize, dataBytes(step)
		first += len(step)
		if n += held - uint64(coldBlocks(step))*block; held == 0 {
			continue // absent or zero throughout: most of a small file's chunk
		}
		_, err := d.view(c, off, size, buf[:size], s)
		if damage, ok := errors.AsType[*Damage](err); ok {
			for _, r := range damage.Regions {
				bad = addRegion(bad, r.Off, r.Len)
			}
		} else if err != nil {
			return n, bad, err
		}
	}
	return n, bad, nil
}

// verifyByPage is Verify for a chunk with an unreadable page of records. A repair must find the damage under the
// other pages too, before a replaced replica is deleted (I-16). The ranges of different pages are not
// joined, because a repair rewrites an unreadable page if any block of its range has a source.
func (c *chunk) verifyByPage(d *Disk, unreadable []Region) (n uint64, bad []Region, err error) {
	for page := range c.pageCount() {
		first, count, _ := pageRegions(page)
		count = min(count, c.regions()-first)
		all := Region{uint32(first) * ashlar.RegionSize, uint32(count) * ashlar.RegionSize}
		regs, err := d.records(c, first, first+count-1, nil)
		if err != nil || Clip(unreadable, all.Off, all.Off+all.Len) != nil {
			bad = append(bad, all)
			continue
		}
		read, found, err := c.verifyRegions(d, first, regs)
		if n, bad = n+read, append(bad, found...); err != nil {
			return n, bad, err
		}
	}
	return n, bad, nil
}

// dataBytes returns how many bytes of regions are neither absent nor zero.
func dataBytes(regs []region) (n uint64) {
	for i := range regs {
		if regs[i].states == 0 {
			continue
		}
		for b := range perRegion {
			if s := regs[i].state(b); s == Data || s == Lost {
				n += block
			}
		}
	}
	return n
}
