package shardstore

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// verifyStep is the size of the reads that verify a whole shard.
const verifyStep = stripe.UnitSize

// prefetchSize is what a sequential read fetches at the start of a shard. It includes the checksums of a 2 MiB shard.
const prefetchSize = 2<<20 + 4*pageSize

var verifyBuffers = bufpool.New(verifyStep, 0)

// unreadable stands in for a page that cannot be read. Zeros could match the checksum, and hide the damage.
var unreadable = bytes.Repeat([]byte("no data "), pageSize/8)

// Shard is an open shard file.
type Shard struct {
	wire.ShardEntry
	store *Store
	file  vfs.File // nil if the inode is unreadable
}

// Open opens a live or retired shard. It fails with NotExist only if the disk certainly has none.
func (s *Store) Open(id wire.StripeID, position uint8) (*Shard, error) {
	if err := s.Ready(); err != nil {
		return nil, err
	}
	h := s.Holding(id.Set, position)
	if h == nil || !h.accepts(id) {
		return nil, s.notExist(id)
	}
	sh, err := h.open(wire.ShardEntry{Stripe: id, Position: position})
	if !errors.Is(err, ashlar.NotExist) {
		return sh, err
	}
	h.lock()
	defer h.unlock()
	files, err := h.findLocked(id)
	if len(files) == 0 {
		return nil, cmp.Or(err, s.present(), s.Ready(), s.notExist(id))
	}
	return h.open(files[0])
}

func (s *Store) notExist(id wire.StripeID) error {
	return ashlar.E("open shard", ashlar.NotExist, s.cfg.Dir, fmt.Errorf("the disk has no shard of %v", id))
}

func (h *Holding) open(e wire.ShardEntry) (*Shard, error) {
	f, err := h.store.cfg.FS.Open(h.path(e))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, h.store.notExist(e.Stripe)
	case err != nil && !vfs.OfDisk(err):
		return nil, ashlar.E("open shard", ashlar.IO, h.store.cfg.Dir, err)
	}
	return &Shard{ShardEntry: e, store: h.store, file: f}, nil
}

// Close closes the file.
func (sh *Shard) Close() {
	if sh.file != nil {
		_ = sh.file.Close() // nothing was written
	}
}

// readAt fills p, and returns false if the range is damaged. An error means that the content is unknown.
func (sh *Shard) readAt(p []byte, off int64) (ok bool, err error) {
	if sh.file == nil {
		return false, sh.store.Ready()
	}
	switch n, err := sh.file.ReadAt(p, off); {
	case n == len(p):
		return true, nil
	case errors.Is(err, io.EOF) || vfs.OfDisk(err):
		return false, sh.store.Ready()
	default:
		return false, ashlar.E("read shard", ashlar.IO, sh.store.cfg.Dir, err)
	}
}

// readPages is readAt that fills the damaged pages of the file with unreadable. Their checksums then do not match.
func (sh *Shard) readPages(p []byte, off int64) error {
	if ok, err := sh.readAt(p, off); ok || err != nil {
		return err
	}
	for len(p) > 0 {
		n := min(len(p), pageSize-int(off%pageSize))
		ok, err := sh.readAt(p[:n], off)
		if err != nil {
			return err
		}
		if !ok {
			copy(p[:n], unreadable)
		}
		p, off = p[n:], off+int64(n)
	}
	return nil
}

// Read fills dst with whole pages of the shard's data. The result lists the damaged pages.
func (sh *Shard) Read(off uint32, dst []byte) (*wire.ShardData, error) {
	if off%pageSize != 0 || len(dst)%pageSize != 0 || int64(off)+int64(len(dst)) > int64(sh.Stripe.ShardSize) {
		return nil, ashlar.E("read shard", ashlar.Invalid, sh.Stripe.String(), fmt.Errorf("%d bytes at offset %d are not whole pages of the shard", len(dst), off))
	}
	pages := len(dst) / pageSize
	stored := make([]byte, pages*sumSize)
	if off == 0 && len(dst) >= stripe.UnitSize && sh.file != nil { // the kernel starts no readahead after the header
		vfs.Prefetch(sh.file, 0, prefetchSize)
	}
	if err := sh.readPages(dst, dataOffset+int64(off)); err != nil {
		return nil, err
	}
	if err := sh.readPages(stored, sumsOffset(sh.Stripe)+int64(off/pageSize*sumSize)); err != nil {
		return nil, err
	}
	out, salt := &wire.ShardData{Data: dst, Sums: make([]uint32, pages)}, SaltOf(sh.Stripe, sh.Position)
	for i := range out.Sums {
		out.Sums[i] = binary.LittleEndian.Uint32(stored[i*sumSize:])
		if salt.Sum(int(off)+i*pageSize, dst[i*pageSize:]) != out.Sums[i] {
			out.Bad = append(out.Bad, uint32(i))
		}
	}
	return out, nil
}

// Info returns the description of the stripe. It fails with Corrupt if the header or layout is damaged.
func (sh *Shard) Info() (*wire.ShardInfo, error) {
	damaged := func(cause error) error { return ashlar.E("read shard", ashlar.Corrupt, sh.Stripe.String(), cause) }
	page := make([]byte, pageSize)
	if err := sh.readPages(page, 0); err != nil {
		return nil, err
	}
	h, err := decodeHeader(sh.store.cfg.Cluster, page)
	if errors.Is(err, ashlar.Version) {
		return nil, err
	}
	if err != nil {
		return nil, damaged(err)
	}
	if h.stripe != sh.Stripe || h.position != sh.Position {
		return nil, damaged(errors.New("the header belongs to another shard"))
	}
	h.info.Layout = make([]byte, h.layoutLen)
	if err := sh.readPages(h.info.Layout, layoutOffset(sh.Stripe)); err != nil {
		return nil, err
	}
	if checksum.Of(h.info.Layout) != h.layoutSum {
		return nil, damaged(errors.New("the layout's checksum does not match"))
	}
	return &h.info, nil
}

// Verify reads the whole file from the disk, and returns the number of damaged pages. A damaged description
// counts as one page. If only the SHA-256 differs, all pages count. pause is called before each read.
func (sh *Shard) Verify(pause func() error) (damaged int, err error) {
	if sh.file != nil {
		vfs.Evict(sh.file)
	}
	info, err := sh.Info()
	if errors.Is(err, ashlar.Corrupt) {
		damaged++
	} else if err != nil {
		return 0, err
	}
	buf, hash := verifyBuffers.Get(verifyStep), sha256.New()
	defer verifyBuffers.Put(buf)
	for off := uint32(0); off < sh.Stripe.ShardSize; off += verifyStep {
		if err := pause(); err != nil {
			return 0, err
		}
		pages, err := sh.Read(off, buf[:min(verifyStep, sh.Stripe.ShardSize-off)])
		if err != nil {
			return 0, err
		}
		damaged += len(pages.Bad)
		hash.Write(pages.Data)
	}
	if damaged == 0 && [sha256.Size]byte(hash.Sum(nil)) != info.Hashes[sh.Position] {
		damaged = int(sh.Stripe.ShardSize / pageSize)
	}
	return damaged, nil
}
