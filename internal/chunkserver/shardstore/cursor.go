package shardstore

import (
	"errors"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const cursorSize = 128

// ScrubCursor returns the last stripe that the scrub has verified. It is zero if the file is missing or damaged.
func (s *Store) ScrubCursor() wire.StripeID {
	f, err := s.cfg.FS.Open(path.Join(s.root, cursorName))
	if err != nil {
		return wire.StripeID{}
	}
	defer f.Close()
	b := make([]byte, cursorSize)
	n, _ := f.ReadAt(b, 0) // the checksum detects a failure
	id, err := decodeCursor(s.cfg.Cluster, b[:n])
	if err != nil {
		return wire.StripeID{}
	}
	return id
}

func decodeCursor(cluster ashlar.ClusterID, b []byte) (id wire.StripeID, err error) {
	err = decodeRecord(commonHeader(CursorMagic, cluster), b, func(c *wire.Codec) { id.Fields(c) })
	return id, err
}

// SetScrubCursor stores the cursor durably. A zero cursor removes the file.
func (s *Store) SetScrubCursor(id wire.StripeID) error {
	name := path.Join(s.root, cursorName)
	if id.IsZero() {
		if err := s.cfg.FS.Remove(name); !errors.Is(err, fs.ErrNotExist) {
			return s.wrote(err)
		}
		return nil
	}
	b, err := encodeRecord(commonHeader(CursorMagic, s.cfg.Cluster), cursorSize, func(c *wire.Codec) { id.Fields(c) })
	if err != nil {
		return err
	}
	return s.wrote(vfs.ReplaceFile(s.cfg.FS, name, b))
}
