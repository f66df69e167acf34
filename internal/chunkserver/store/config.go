package store

import (
	"cmp"
	"errors"
	"log/slog"
	"math/rand/v2"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/journal"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// MemorySize is the size of Config.Memory, in bytes.
const MemorySize = 8

// journalMin is the smallest default for Sizes.Journal. An eighth of it holds the largest record.
const journalMin = 2 << 20

// Config says where a store is, and how it works.
type Config struct {
	FS vfs.FS
	// Dir is an existing directory.
	Dir    string
	Engine sorted.Engine
	// IndexDir is a directory on a faster disk for the first copy of the index, or "". Only this store may use it.
	IndexDir string
	// Rotational says that the disk is a hard disk.
	Rotational bool
	Stripes    StripeReader // nil makes the reads of cold blocks fail
	// Memory is MemorySize bytes that outlive the process but not the machine, and are zeros at first. Without it,
	// the end of the process counts as a power loss for Life.
	Memory []byte
	Sizes  Sizes
	// Manual starts no background work, for tests that must be repeatable. They call Step instead.
	Manual bool
	Clock  clock.Clock   // nil for the machine's
	Random func() uint64 // nil for math/rand
	Logger *slog.Logger  // nil for none

	usage vfs.Usage
}

// Sizes are the limits of a store, in bytes unless stated. A zero field gets a default that suits the disk.
type Sizes struct {
	// Journal is the size of each copy of the journal. It is fixed when the store is created.
	Journal uint64
	// Inline is the largest write whose blocks go into the journal.
	Inline  uint64
	Segment uint64
	// Unsynced bounds the frames that a start must verify.
	Unsynced uint64
	// Writeback is the appended data after which the store starts to write it to the device.
	Writeback uint64
	// Reserve is the free space that new data leaves.
	Reserve uint64
	Ballast uint64
	// Cache is the memory for decoded rows and checksums.
	Cache int
	// Cost bounds a checkpoint and a step of the cleaner, in lookups.
	Cost int
	// Writers is the number of segments that receive frames at a time.
	Writers int
	// Pieces is the number of pieces above which the cleaner rewrites a MiB. The default on an SSD is no limit.
	Pieces int
}

func (c Config) withDefaults() (Config, error) {
	if c.FS == nil || c.Engine == nil || c.Memory != nil && len(c.Memory) < MemorySize || min(c.Sizes.Cache, c.Sizes.Cost, c.Sizes.Writers, c.Sizes.Pieces) < 0 || c.Sizes.Inline > journal.RecordMax/2 {
		return c, ashlar.E("configure", ashlar.Invalid, c.Dir, errors.New("FS or Engine is nil, Memory is too short, a size is negative, or Inline exceeds half of the largest record"))
	}
	u, err := c.FS.Usage(c.Dir)
	c.usage = u
	share := func(divisor, least, most uint64) uint64 {
		return extent.RoundDown(min(max(u.Total/divisor, least), most))
	}
	s := &c.Sizes
	if c.Rotational {
		// A lookup and an overwrite take a seek each, and a sync waits for all unsynced frames.
		s.Cost, s.Unsynced, s.Pieces = cmp.Or(s.Cost, 2048), cmp.Or(s.Unsynced, 64<<20), cmp.Or(s.Pieces, 16)
		s.Writeback = cmp.Or(s.Writeback, 8<<20)
	}
	s.Journal = cmp.Or(s.Journal, share(128, journalMin, 160<<20))
	s.Inline = cmp.Or(s.Inline, 64<<10-extent.BlockSize)
	s.Segment = cmp.Or(s.Segment, share(128, 4<<20, segment.SizeMax))
	s.Unsynced, s.Writeback = cmp.Or(s.Unsynced, 128<<20), cmp.Or(s.Writeback, extent.DataMax)
	s.Reserve = cmp.Or(s.Reserve, max(u.Total/50, share(16, 0, 1<<30)))
	s.Ballast = cmp.Or(s.Ballast, s.Journal/2)
	s.Cache, s.Cost, s.Writers = cmp.Or(s.Cache, 24<<20), cmp.Or(s.Cost, 16384), cmp.Or(s.Writers, 4)
	if c.Clock == nil {
		c.Clock = clock.Real
	}
	if c.Random == nil {
		c.Random = rand.Uint64
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, err
}

func (c Config) index() index.Config {
	return index.Config{
		Engine: c.Engine, CacheBytes: c.Sizes.Cache / 2, Logger: c.Logger, Random: c.Random,
		Archive: index.Place{FS: c.FS, Dir: path.Join(c.Dir, archiveName)}, ArchiveSlack: c.Sizes.Journal / 4, ArchiveLeaves: c.Sizes.Reserve / scarceShare,
		Places: [2]index.Place{
			{FS: c.FS, Dir: path.Join(cmp.Or(c.IndexDir, c.Dir), "index-0"), Separate: c.IndexDir != "", Rotational: c.Rotational && c.IndexDir == ""},
			{FS: c.FS, Dir: path.Join(c.Dir, "index-1"), Rotational: c.Rotational},
		},
	}
}
