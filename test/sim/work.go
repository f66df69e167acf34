package sim

import (
	"context"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file counts the work of a cluster.

// chunkDataStart is the offset of the data in a file of a small chunk. The header comes before it.
const chunkDataStart = 64 << 10

// inChunks reports whether a path is a chunk file or a directory of chunk files.
func inChunks(name string) bool { return strings.Contains(name, "/chunks/") }

func inShards(name string) bool { return strings.Contains(name, "/shards/") }

func isChunkData(name string, off int64) bool { return off >= chunkDataStart && inChunks(name) }

// diskCalls counts the calls that a disk has received through vfs.FS.
type diskCalls struct {
	all   int64 // of any kind, for any file
	bytes int64 // read or written, in any file
	names int64 // returned by listings of chunk directories
	opens int64 // of chunk files
	// dataRead and dataWritten are the bytes of chunks without their headers.
	dataRead, dataWritten int64
}

func (c *diskCalls) add(op errfs.Op) {
	c.all++
	if op.Kind&(errfs.Open|errfs.Create) != 0 && inChunks(op.Path) {
		c.opens++
	}
	if op.Kind&(errfs.Read|errfs.Write) == 0 {
		return
	}
	c.bytes += int64(op.Len)
	switch {
	case !isChunkData(op.Path, op.Off):
	case op.Kind == errfs.Read:
		c.dataRead += int64(op.Len)
	default:
		c.dataWritten += int64(op.Len)
	}
}

func (s *shown) List(name string) ([]string, error) {
	names, err := s.FS.List(name)
	if inChunks(name) {
		s.d.mu.Lock()
		defer s.d.mu.Unlock()
		s.d.calls.names += int64(len(names))
	}
	return names, err
}

// takeCalls returns the disk's counts, and resets them.
func (d *Disk) takeCalls() diskCalls {
	d.mu.Lock()
	defer d.mu.Unlock()
	calls := d.calls
	d.calls = diskCalls{}
	return calls
}

// work is the sum of the counts of all hard disks, and the traffic between the machines.
type work struct {
	diskCalls
	sent      int64   // bytes
	mostOpens int64   // on one disk
	sources   []*Disk // from which data was read
}

// takeWork returns the work since the last call.
func (c *Cluster) takeWork() (w work) {
	for _, d := range c.hardDisks() {
		calls := d.takeCalls()
		w.all += calls.all
		w.bytes += calls.bytes
		w.names += calls.names
		w.dataRead += calls.dataRead
		w.dataWritten += calls.dataWritten
		w.mostOpens = max(w.mostOpens, calls.opens)
		if calls.dataRead > 0 {
			w.sources = append(w.sources, d)
		}
	}
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for ends, l := range c.net.links {
		if c.byName[ends[0]] != nil && c.byName[ends[1]] != nil {
			w.sent += l.sent
		}
		l.sent = 0
	}
	return w
}

// observedLeader notes the replicas that a chunkserver reports as failed, its ambiguous blocks, and
// the groups that it learns of.
type observedLeader struct {
	*masterconn.Leader
	c *Cluster
}

func (l observedLeader) Call(ctx context.Context, req, reply wire.Message) error {
	switch m := req.(type) {
	case *wire.ReportMember:
		l.c.dropped = append(l.c.dropped, *m)
	case *wire.ReportAmbiguous:
		if err := l.c.survival.ReportAmbiguous(m.Chunk.Layer, m.Chunk.Index); err != nil {
			return err
		}
	}
	if err := l.Leader.Call(ctx, req, reply); err != nil {
		return err
	}
	switch m := reply.(type) {
	case *wire.RegisterReply:
		return l.c.noteGroups(m.Watch.Groups)
	case *wire.WatchReply:
		return l.c.noteGroups(m.Groups)
	}
	return nil
}
