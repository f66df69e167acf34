package shardstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Writer writes a new shard into a temporary file. It is not safe for concurrent use.
type Writer struct {
	store *Store
	slot  Slot
	id    wire.StripeID
	temp  string // empty once the file is sealed or removed
	file  vfs.File
	sums  []byte // of the pages so far
	lost  int    // pages
}

// Create starts a shard. The caller must call Close.
func (s *Store) Create(slot Slot, id wire.StripeID) (*Writer, error) {
	if !slot.accepts(id) {
		return nil, ashlar.E("write shard", ashlar.Invalid, id.String(), fmt.Errorf("the stripe does not fit the position %v", slot))
	}
	if err := s.Ready(); err != nil {
		return nil, err
	}
	if err := s.cfg.Reserve(uint64(layoutOffset(id)) + wire.LayoutMax); err != nil {
		return nil, err
	}
	if err := s.cfg.Enable(); err != nil {
		return nil, err
	}
	dir := path.Join(s.root, tempName)
	if err := s.wrote(s.cfg.FS.MkdirAll(dir)); err != nil {
		return nil, err
	}
	temp := path.Join(dir, strconv.FormatUint(s.temps.Add(1), 10))
	f, err := s.cfg.FS.Create(temp)
	if err != nil {
		return nil, s.wrote(err)
	}
	return &Writer{store: s, slot: slot, id: id, temp: temp, file: f}, nil
}

// Len returns the number of bytes that were written.
func (w *Writer) Len() uint32 { return uint32(len(w.sums) / sumSize * pageSize) }

// Write appends whole pages. lost has the indexes of those whose content is unknown. They will read as damaged.
func (w *Writer) Write(data []byte, lost []int) error {
	off := int(w.Len())
	if len(data)%pageSize != 0 || off+len(data) > int(w.id.ShardSize) {
		return ashlar.E("write shard", ashlar.Invalid, w.id.String(), fmt.Errorf("%d bytes at offset %d are not whole pages of the shard", len(data), off))
	}
	if _, err := w.file.WriteAt(data, dataOffset+int64(off)); err != nil {
		return w.store.wrote(err)
	}
	salt := SaltOf(w.id, w.slot.Position)
	for page := range len(data) / pageSize {
		sum := salt.Sum(off+page*pageSize, data[page*pageSize:])
		if slices.Contains(lost, page) {
			sum = ^sum
			w.lost++
		}
		w.sums = binary.LittleEndian.AppendUint32(w.sums, sum)
	}
	return w.store.wrote(w.file.Writeback(dataOffset+int64(off), int64(len(data))))
}

// Seal syncs the shard, verifies it on the disk, and durably gives it its name. It replaces an existing file.
// It fails with Corrupt if the data does not match its SHA-256.
//
// If pages are lost, or if info is nil because no description is left, only the checksums can be verified.
// The shard is then partial.
func (w *Writer) Seal(info *wire.ShardInfo) error {
	s := w.store
	if w.Len() != w.id.ShardSize || info != nil && len(info.Hashes) != w.id.Code.Shards() {
		return ashlar.E("seal shard", ashlar.Invalid, w.id.String(), errors.New("the shard or its description is incomplete"))
	}
	entry := wire.ShardEntry{Stripe: w.id, Position: w.slot.Position, Partial: w.lost > 0 || info == nil}
	expected := w.lost
	if info == nil {
		info, expected = new(wire.ShardInfo), expected+1
	}
	page, err := encodeHeader(s.cfg.Cluster, w.id, w.slot.Position, *info)
	if err != nil {
		return err
	}
	if _, err := w.file.WriteAt(slices.Concat(w.sums, info.Layout), sumsOffset(w.id)); err != nil {
		return s.wrote(err)
	}
	if _, err := w.file.WriteAt(page, 0); err != nil {
		return s.wrote(err)
	}
	if err := s.synced(w.file.Sync()); err != nil {
		return err
	}
	damaged, err := (&Shard{ShardEntry: entry, store: s, file: w.file}).Verify(s.Ready)
	if err != nil {
		return err
	}
	if damaged != expected {
		return ashlar.E("seal shard", ashlar.Corrupt, s.cfg.Dir, fmt.Errorf("shard %d of %v does not match its checksums", w.slot.Position, w.id))
	}
	if err := s.holdingFor(w.slot).install(w.temp, entry); err != nil {
		return err
	}
	w.temp = ""
	return nil
}

// Close releases the file, and removes it unless it was sealed.
func (w *Writer) Close() {
	_ = w.file.Close() // Seal has reported any write error
	if w.temp != "" {
		_ = w.store.cfg.FS.Remove(w.temp) // otherwise Recover removes it
		w.temp = ""
	}
}
