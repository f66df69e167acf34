package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/released"
)

// disks has the disk of each node of a scenario.
type disks map[string]*disk

// disk is the content of a disk, as a node finds it after a reboot.
type disk struct {
	groups map[ashlar.PGID]*oldstore.Group
	chunks map[oldstore.Key]*chunk
	// stopped says that the node has stopped cleanly, which saves the table of writes in flight.
	stopped bool
}

func readDisks(dir string) (all disks, err error) {
	all = disks{}
	for _, node := range released.ScenarioNodes {
		if all[node], err = readDisk(released.DiskDir(dir, node)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func readDisk(dir string) (*disk, error) {
	old, err := oldstore.Open(oldstore.Config{FS: vfs.OS, Dir: dir, Engine: pebbleenv.NewEngine(mib)})
	if err != nil {
		return nil, err
	}
	defer old.Close()
	_, err = os.Stat(filepath.Join(dir, "inflight"))
	d := &disk{groups: old.Groups, chunks: map[oldstore.Key]*chunk{}, stopped: err == nil}
	for group := range old.Groups {
		if old.MayLackChunks(group) {
			return nil, fmt.Errorf("the catalog of %s is incomplete", dir)
		}
		keys, err := old.Chunks(oldstore.Key{Group: group}, math.MaxInt32)
		if err != nil {
			return nil, err
		}
		for _, k := range keys {
			c, err := old.Chunk(k)
			if c != nil {
				d.chunks[k], err = readChunk(c)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return d, nil
}

// chunk is a chunk with a summary of its data.
type chunk struct {
	blocks []oldstore.Block
	// hash covers the states of the blocks, and the bytes in the file.
	hash uint32
	// torn counts the blocks that do not match their fingerprints because of an interrupted write.
	torn int
}

func readChunk(old *oldstore.Chunk) (*chunk, error) {
	file, err := os.ReadFile(old.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c, data := &chunk{blocks: old.Blocks}, make([]byte, ashlar.BlockSize)
	for i, b := range old.Blocks {
		clear(data[copy(data, file[min(len(file), int(old.DataStart)+i*ashlar.BlockSize):]):])
		c.hash = checksum.Update(checksum.Update(c.hash, data), []byte{byte(b.State)})
		if b.Torn && !b.Matches(data) {
			c.torn++
		}
	}
	return c, nil
}

// unclean reports whether the disk may lack acknowledged writes.
func (d *disk) unclean() bool {
	for _, g := range d.groups {
		if g.Unclean {
			return true
		}
	}
	return false
}

// difference counts the chunks in which a disk differs from the other replicas.
type difference struct {
	lacking, surplus, changed int
}

// compare compares the chunks of a node with those of the other replicas. It skips the keys that are not wanted.
func (all disks) compare(node string, wanted func(oldstore.Key) bool) (diff difference) {
	d := all[node]
	for _, other := range all {
		for k, theirs := range other.chunks {
			switch ours := d.chunks[k]; {
			case d.groups[k.Group] == nil || !wanted(k):
			case ours == nil:
				diff.lacking++
			case ours.hash != theirs.hash:
				diff.changed++
			}
		}
		for k := range d.chunks {
			if other.groups[k.Group] != nil && other.chunks[k] == nil && wanted(k) {
				diff.surplus++
			}
		}
	}
	return diff
}

func everyChunk(oldstore.Key) bool { return true }
