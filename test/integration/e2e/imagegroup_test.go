//go:build integration

package e2e

import (
	"context"
	le "encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/client"
)

// The images are in two pools. Each has its own session, and another session takes the snapshots.
// A counter is written to the images in turn.
func TestImagesInUseAreSnapshottedAtOneInstant(t *testing.T) {
	c := start(t)
	defer func() {
		for _, f := range c.closers {
			f()
		}
	}()
	c.Ashlar("pool", "create", "other")
	job, names := c.sdk("job"), []string{"first", "other/second", "third"}
	var disks []*client.Image
	for _, name := range names {
		_, err := job.CreateImage(c.Ctx, name, client.CreateImage{Size: 4 << 20})
		c.Check(err)
		disks = append(disks, c.open(c.sdk(name), name, client.OpenImage{}))
	}
	var written atomic.Uint64
	writing, stop := context.WithCancel(c.Ctx)
	defer stop()
	var writer errgroup.Group
	writer.Go(func() error {
		for p := make([]byte, 512); writing.Err() == nil; written.Add(1) {
			le.LittleEndian.PutUint64(p, written.Load()+1)
			for _, disk := range disks {
				if err := disk.WriteAt(c.Ctx, p, 0, false); err != nil {
					return err
				}
			}
		}
		return nil
	})
	for round, before := 0, uint64(0); round < 10; round++ {
		c.Eventually("the images are written", func() bool { return written.Load() > before })
		before = written.Load()
		tag := fmt.Sprint("@", round)
		c.Check(job.SnapshotImages(c.Ctx, names[0]+tag, names[1]+tag, names[2]+tag))
		var counters [3]uint64
		for k, name := range names {
			s, p := c.open(job, name+tag, client.OpenImage{ReadOnly: true}), make([]byte, 512)
			c.Check(s.ReadAt(c.Ctx, p, 0))
			c.Check(s.Close(c.Ctx))
			counters[k] = le.LittleEndian.Uint64(p)
		}
		if counters[2] < before || counters[0] < counters[1] || counters[1] < counters[2] || counters[0]-counters[2] > 1 {
			t.Errorf("the snapshots %s have the counters %d, which is no state since %d was written", tag, counters, before)
		}
	}
	stop()
	c.Check(writer.Wait())
}
