package csi

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
)

// A marker records that the driver began to format a blank disk, and has not given it to a pod since.
// See docs/internals/format/csi.md.
const markerSize = 4096

// markerOffsets has the places of the marker's copies. They do not depend on the size, because a
// volume can grow between two attempts. The metadata of ext4 can overwrite one copy.
var markerOffsets = []int64{15 << 20, 127 << 20}

// The XFS superblock (struct xfs_dsb).
const (
	xfsMagic            = "XFSB"
	xfsInProgressOffset = 126
)

// formatter creates the first file system of a disk. It may be interrupted at any point.
type formatter struct {
	path, wwid string
	size       int64
	blank      func() (bool, error)
}

func (d disk) formatter() formatter { return formatter{d.path(), d.wwid(), d.size(), d.blank} }

// formatIfUnused formats a disk that has never held data, and durably removes the marker. It returns
// the type of the file system that the disk then has, or "".
func (f formatter) formatIfUnused(ctx context.Context, fsType string) (string, error) {
	found, signature, err := probe(ctx, f.path)
	if err != nil {
		return "", err
	}
	unused, err := f.interrupted(signature)
	if err == nil && !unused && !signature {
		unused, err = f.blank() // the probe is no proof, because it also finds nothing after a read error
	}
	if err != nil {
		return "", err
	}
	if !unused {
		return found, f.unmark()
	}
	if err := f.write(f.marker(), f.offsets()); err != nil {
		return "", err
	}
	if _, err := run(ctx, slices.Concat(fileSystems[fsType].mkfs, []string{f.path})...); err != nil {
		return "", err
	}
	return fsType, f.unmark()
}

// interrupted reports whether the disk has a marker and an unfinished superblock. The marker alone is
// not enough, because an older driver or an administrator can mount a finished file system without removing it.
func (f formatter) interrupted(signature bool) (bool, error) {
	if marked, err := f.marked(); err != nil || len(marked) == 0 {
		return false, err
	}
	first, err := f.read(0)
	if err != nil {
		return false, err
	}
	if bytes.HasPrefix(first, []byte(xfsMagic)) {
		return first[xfsInProgressOffset] == 1, nil // the last write of mkfs.xfs clears the flag
	}
	return !signature && slices.Max(first) == 0, nil // mkfs.ext4 writes the superblock last
}

// marker names the disk, so that a stored copy of another disk is never taken for a marker.
func (f formatter) marker() []byte {
	block := make([]byte, markerSize)
	copy(block, "ashlar-csi formatting 1 "+f.wwid+"\n")
	return block
}

// offsets returns the marker's places within the disk.
func (f formatter) offsets() []int64 {
	return slices.DeleteFunc(slices.Clone(markerOffsets), func(at int64) bool { return at+markerSize > f.size })
}

// marked returns the places that hold the marker.
func (f formatter) marked() (offsets []int64, err error) {
	for _, at := range f.offsets() {
		block, err := f.read(at)
		if err != nil {
			return nil, err
		}
		if bytes.Equal(block, f.marker()) {
			offsets = append(offsets, at)
		}
	}
	return offsets, nil
}

// unmark zeroes the blocks that hold the marker. It must succeed before a pod gets the disk.
func (f formatter) unmark() error {
	marked, err := f.marked()
	if err != nil || len(marked) == 0 {
		return err
	}
	return f.write(make([]byte, markerSize), marked)
}

func (f formatter) read(at int64) ([]byte, error) {
	file, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	block := make([]byte, markerSize)
	if _, err := file.ReadAt(block, at); err != nil {
		return nil, fmt.Errorf("cannot check for interrupted formatting: %w", err)
	}
	return block, nil
}

// write stores a block durably, after all earlier writes. It fails while the disk is mounted or mkfs still runs.
func (f formatter) write(block []byte, offsets []int64) error {
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_EXCL|os.O_SYNC, 0)
	if err == nil {
		defer file.Close()
		err = file.Sync()
	}
	for _, at := range offsets {
		if err == nil {
			_, err = file.WriteAt(block, at)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot update the formatting marker: %w", err)
	}
	return nil
}
