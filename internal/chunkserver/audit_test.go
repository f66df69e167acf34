package chunkserver

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// auditedPair returns two nodes that search for deleted files, with three chunks in group 1.
func auditedPair(t *testing.T, data []byte) *testbed {
	c := newTestbed(t, 2)
	for _, n := range c.nodes {
		n.kill()
		n.audit = 20 * time.Millisecond
		n.start()
	}
	c.eventually("both have registered", func() bool { return c.nodes[0].cs.incarnation.Load() != nil && c.nodes[1].cs.incarnation.Load() != nil })
	c.makeGroup(1, 0, 1)
	for i := range uint32(3) {
		c.mustWrite(1, 5, i, 0, data)
	}
	c.lead(0)
	return c
}

// Nobody reads or scrubs the chunks, and their files are still open. I-11
func TestDeletedChunkFilesAreRestoredWithoutAScrub(t *testing.T) {
	for i, who := range []string{"the primary", "another member"} {
		for _, deleted := range []string{"disk/chunks", "disk/chunks/00000001/00/0000000000000005.00000001"} {
			runInBubble(t, who+" "+deleted, func(t *testing.T) {
				want := pattern(64<<10, 1)
				c := auditedPair(t, want)
				n := c.nodes[i]
				before := n.cs.incarnation.Load()
				if err := n.fs.RemoveAll(deleted); err != nil {
					t.Fatal(err)
				}
				c.eventually("the files are back", func() bool {
					l, info := n.cs.incarnation.Load(), n.cs.disks[0].info()
					return l != nil && l != before && c.inSync(1) == 2 && info.Damaged == info.Repaired && len(chunkFiles(t, n.fs, "disk/chunks")) == 3
				})
				c.nodes[1-i].kill()
				c.dead(1 - i)
				for chunk := range uint32(3) {
					c.mustRead(1, 5, chunk, 0, want)
				}
			})
		}
	}
}

func TestAnIdleDiskThatWasEmptiedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := pattern(4096, 1)
		c := auditedPair(t, want)
		n := c.nodes[1]
		if err := errors.Join(n.fs.RemoveAll("disk"), n.fs.MkdirAll("disk")); err != nil {
			t.Fatal(err)
		}
		c.eventually("the disk has failed", func() bool { return n.cs.disks[0].failed() != nil && c.inSync(1) == 1 })
		c.mustRead(1, 5, 0, 0, want)
		n.kill() // a clean stop would report the disk
	})
}
