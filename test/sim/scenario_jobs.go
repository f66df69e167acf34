package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/sim/harddisk"
)

// The jobs in this file work on one large file whose chunks are all in one group.

const (
	largeFile = "large"
	snapshot  = "large.snapshot"
	// fewChunks is the size of a change that does not grow with the file.
	fewChunks = 20
	// jobLimit is the virtual time after which a job counts as stuck.
	jobLimit = 3 * time.Hour
	jobPoll  = 250 * time.Millisecond
)

// job is a task whose cost is measured.
type job struct {
	name string
	// prepare runs on disks that take no time, and is not counted. It may be nil.
	prepare, run func(*bench) error
	// grows says that the job is ten times as large for a file of ten times the chunks.
	grows bool
	// clients is the number of probes that run during the job: none, those of another file in the
	// group, or also that of the large file.
	clients int
}

const (
	noClients = 0
	// An application that truncates or removes a file does not also write it.
	otherFile = 2
	bothFiles = 3
)

// jobs run in this order.
var jobs = []job{
	{"restart", (*bench).rest, (*bench).restartMembers, false, noClients},
	{"catch-up, few changes", (*bench).missFewWrites, (*bench).resume, false, bothFiles},
	{"catch-up, all changed", (*bench).missAllWrites, (*bench).resume, true, bothFiles},
	{"listing", nil, (*bench).list, true, bothFiles},
	{"merge", (*bench).snapshotAndChange, (*bench).removeSnapshot, true, bothFiles},
	{"restart after merge", (*bench).rest, (*bench).restartMembers, false, noClients},
	{"rebuild", (*bench).rest, (*bench).rebuild, true, bothFiles},
	{"catch-up, truncated", (*bench).missTruncation, (*bench).resume, true, bothFiles},
	{"truncation", nil, (*bench).truncate, true, otherFile},
	{"deletion", (*bench).refill, (*bench).remove, true, otherFile},
}

// shape describes the large file.
type shape struct {
	chunks    int
	chunkSize uint32
	// extent is how many bytes are written at the start of each chunk. As many follow after the snapshot.
	extent int
}

// bench is a cluster with the large file.
type bench struct {
	*run
	shape
	ctx    context.Context
	mount  *view
	file   *file.Handle
	group  ashlar.PGID
	other  *object.Ref // a small file in the same group
	absent *Machine    // stopped by the preparation of a job
	broken uint32      // the disk that the rebuild has destroyed
}

func newBench(ctx context.Context, conf Config, s shape) (*bench, error) {
	conf.Chunkservers, conf.DisksEach, conf.HardDisk = 3, 1, &harddisk.Config{}
	conf.Handles = 64 // as at a real site, most chunks are not open
	r, err := startScenario(conf, ashlar.Policy{ChunkSize: s.chunkSize, StripeWidth: 1, StripeUnit: s.chunkSize})
	if err != nil {
		return nil, err
	}
	b := &bench{run: r, shape: s, ctx: ctx}
	if b.mount, err = r.admin.mount(ctx, "jobs"); err != nil {
		return nil, err
	}
	if b.file, _, err = b.mount.fs.Create(ctx, root, &wire.Make{Parent: r.c.volume.Root, Name: largeFile, Mode: 0o666}, file.Write); err != nil {
		return nil, err
	}
	if err := b.write(s.chunks, 0); err != nil {
		return nil, err
	}
	layout := b.file.Object().Layout
	b.group, _ = layout.Group(uint32(s.chunks))
	other, err := r.newObject(ctx, "other")
	if err != nil {
		return nil, err
	}
	b.other = inGroup(*other, b.group)
	return b, r.admin.store.WriteAt(ctx, b.other, blockOf(1), 0, wire.WriteSync)
}

// offset returns where a chunk of the group begins. The file's first chunk stays empty, because it is
// in another group.
func (s shape) offset(chunk int) uint64 { return uint64(1+chunk) * uint64(s.chunkSize) }

// write writes an extent into each of the first chunks, and syncs the file.
func (b *bench) write(chunks, off int) error {
	data := bytes.Repeat(blockOf(uint64(b.c.trace.Now())), b.extent/ashlar.BlockSize)
	for i := range chunks {
		if err := b.file.WriteAt(b.ctx, data, b.offset(i)+uint64(off)); err != nil {
			return fmt.Errorf("write chunk %d: %w", i, err)
		}
	}
	return b.file.Sync(b.ctx, false)
}

// members returns the status and the group's disks, the primary first.
func (b *bench) members() (st *wire.Status, disks []uint32, err error) {
	if err := eventually(setupLimit, b.redundant); err != nil {
		return nil, nil, err
	}
	if st, err = b.status(); err != nil {
		return nil, nil, err
	}
	g := st.Groups[slices.IndexFunc(st.Groups, func(g wire.GroupStatus) bool { return g.ID == uint32(b.group) })]
	for _, m := range g.Members {
		if m.Primary {
			disks = slices.Insert(disks, 0, m.Disk)
		} else {
			disks = append(disks, m.Disk)
		}
	}
	return st, disks, nil
}

// rest waits until no chunk counts as recently written.
func (b *bench) rest() error {
	time.Sleep(2 * chunkstore.WriteBackAge)
	return nil
}

// stop stops the machine of a disk cleanly, and waits until the masters know.
func (b *bench) stop(st *wire.Status, disk uint32) {
	b.absent, _ = b.c.diskOf(st, disk)
	b.terminate(b.absent)
	time.Sleep(noticeTime)
}

// resume starts the stopped machine, and waits until its replicas have caught up.
func (b *bench) resume() error {
	b.absent.start()
	return eventually(jobLimit, b.redundant)
}

func (b *bench) restartMembers() error {
	st, disks, err := b.members()
	for _, disk := range disks {
		b.stop(st, disk)
		err = errors.Join(err, b.resume())
	}
	return err
}

// miss makes a change while the group's second replica is stopped.
func (b *bench) miss(change func() error) error {
	st, disks, err := b.members()
	if err != nil {
		return err
	}
	b.stop(st, disks[1])
	return change()
}

func (b *bench) missFewWrites() error {
	return b.miss(func() error { return b.write(min(b.chunks, fewChunks), 0) })
}

func (b *bench) missAllWrites() error { return b.miss(b.refill) }

func (b *bench) missTruncation() error {
	return b.miss(func() error { return b.file.Truncate(b.ctx, b.offset(b.chunks/2)) })
}

func (b *bench) refill() error { return b.write(b.chunks, 0) }

// list pages through the chunks of the group, as a master does after a restore.
func (b *bench) list() error {
	st, disks, err := b.members()
	if err != nil {
		return err
	}
	m, _ := b.c.diskOf(st, disks[0])
	asker, _ := b.c.diskOf(st, disks[1])
	var contents wire.NodeContents
	if err := asker.proc.client.Call(b.ctx, m.addr, &wire.GetNodeContents{}, &contents); err != nil {
		return err
	}
	for req, seen := (&wire.ListChunks{Disk: contents.Disks[0].UUID, Group: b.group}), 0; ; {
		var page wire.ChunkPage
		if err := asker.proc.client.Call(b.ctx, m.addr, req, &page); err != nil {
			return err
		}
		if len(page.Chunks) == 0 {
			if seen < b.chunks {
				return fmt.Errorf("%d of %d chunks are listed", seen, b.chunks)
			}
			return nil
		}
		last := page.Chunks[len(page.Chunks)-1]
		seen, req.From = seen+len(page.Chunks), wire.ChunkKey{Layer: last.Layer, Index: last.Index + 1}
	}
}

func (b *bench) snapshotAndChange() error {
	if _, err := b.mount.fs.Clone(b.ctx, root, &wire.Clone{Source: b.file.Inode(), Parent: b.c.volume.Root, Name: snapshot}); err != nil {
		return err
	}
	return b.write(b.chunks, b.extent)
}

// unlink removes a file, and waits until its layers are merged or deleted.
func (b *bench) unlink(name string) error {
	if _, err := b.mount.fs.Remove(b.ctx, root, b.c.volume.Root, name, false); err != nil {
		return err
	}
	if err := b.mount.fs.Sync(b.ctx); err != nil {
		return err
	}
	time.Sleep(noticeTime) // the status counts the layers only from time to time
	return b.awaitStatus(jobLimit, jobPoll, func(st *wire.Status) error {
		if st.Merging+st.Deleting > 0 {
			return fmt.Errorf("%d layers are not merged and %d are not deleted", st.Merging, st.Deleting)
		}
		return nil
	})
}

func (b *bench) removeSnapshot() error { return b.unlink(snapshot) }

func (b *bench) remove() error { return errors.Join(b.file.Close(b.ctx), b.unlink(largeFile)) }

func (b *bench) truncate() error { return b.file.Truncate(b.ctx, ashlar.BlockSize) }

func (b *bench) rebuild() error {
	st, disks, err := b.members()
	if err != nil {
		return err
	}
	b.broken = disks[1]
	if err := b.breakDisk(st, b.broken, jobPoll); err != nil {
		return err
	}
	return b.awaitStatus(jobLimit, jobPoll, isRedundant)
}
