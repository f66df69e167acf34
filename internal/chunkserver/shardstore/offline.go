package shardstore

import (
	"errors"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file serves the tools that read a disk without a chunkserver.

// Load is Recover for a store that is only read. After an error, the store has the holdings that could be listed.
func (s *Store) Load() error {
	_, err := s.scan()
	s.loaded.Store(true)
	return err
}

// Each visits the shards of the groups that match. It continues after a directory that it cannot list.
func (s *Store) Each(match func(ashlar.PGID) bool, visit func(wire.ShardEntry)) (err error) {
	for _, h := range s.Holdings() {
		for _, g := range h.groups(0) {
			if !match(g) {
				continue
			}
			entries, listErr := h.List(g)
			for _, e := range entries {
				visit(e)
			}
			err = errors.Join(err, listErr)
		}
	}
	return err
}

// ParsePath returns the shard that belongs at a path.
func ParsePath(name string) (wire.ShardEntry, bool) {
	dir := path.Dir(name)
	g, groupOK := parseGroup(path.Base(dir))
	slot, slotOK := parseSlot(path.Base(path.Dir(dir)))
	if !groupOK || !slotOK {
		return wire.ShardEntry{}, false
	}
	return parseFile(slot, g, path.Base(name))
}

// IsTempDir reports whether a path is a disk's directory for unfinished shards.
func IsTempDir(name string) bool { return strings.HasSuffix("/"+name, "/"+DirName+"/"+tempName) }

// NewShard reads an open file as the shard e of any cluster. Close closes the file.
func NewShard(f vfs.File, e wire.ShardEntry) *Shard {
	s := New(Config{})
	s.loaded.Store(true)
	return &Shard{ShardEntry: e, store: s, file: f}
}

// ReadCursorFile decodes the file that SetScrubCursor writes.
func ReadCursorFile(b []byte, name string) (wire.StripeID, error) {
	id, err := decodeCursor(ashlar.ClusterID{}, b)
	if err != nil && !errors.Is(err, ashlar.Version) {
		err = ashlar.E("read", ashlar.Corrupt, name, err)
	}
	return id, err
}

// WrittenAt returns the modification time of a shard's file in Unix nanoseconds.
func (s *Store) WrittenAt(e wire.ShardEntry) (int64, error) {
	h := s.Holding(e.Stripe.Set, e.Position)
	if h == nil {
		return 0, s.notExist(e.Stripe)
	}
	info, err := s.cfg.FS.Stat(h.path(e))
	if err != nil {
		return 0, err
	}
	return info.ModTime().UnixNano(), nil
}
