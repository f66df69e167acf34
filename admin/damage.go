package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Damage lists the files and images that have unreadable or ambiguous blocks, by their current names.
func (c *Conn) Damage(ctx context.Context) (*report.Damage, error) {
	list := &report.Damage{Files: []report.DamagedFile{}}
	for m := new(wire.ListDamaged); ; {
		var page wire.DamagedFiles
		if err := c.wire().Call(ctx, m, &page); err != nil {
			return nil, err
		}
		list.Files, list.Incomplete = append(list.Files, page.Files...), list.Incomplete || page.Incomplete
		if len(page.Files) == 0 {
			return list, nil
		}
		m.After = page.Files[len(page.Files)-1].Inode
	}
}

// AcknowledgeAmbiguous ends the warning about the ambiguous blocks of some files. It changes no data.
func (c *Conn) AcknowledgeAmbiguous(ctx context.Context, files []ashlar.Inode) error {
	for batch := range slices.Chunk(files, wire.DamagedFilesMax) {
		if err := c.wire().Call(ctx, &wire.AcknowledgeFiles{Inodes: batch}, &wire.Empty{}); err != nil {
			return err
		}
	}
	return nil
}

// AcknowledgeAllAmbiguous is [Conn.AcknowledgeAmbiguous] for all files, including unlisted ones.
func (c *Conn) AcknowledgeAllAmbiguous(ctx context.Context) error {
	return c.wire().Call(ctx, &wire.AcknowledgeFiles{All: true}, &wire.Empty{})
}

// Salvage accepts the loss of the unreadable blocks in some files, and in the snapshots and clones that
// share them. Each block gets the newest bytes that a disk still has, and is then listed as ambiguous.
// A block stays unreadable while an absent disk may have it. Salvage returns the number of salvaged blocks.
func (c *Conn) Salvage(ctx context.Context, files []ashlar.Inode) (blocks uint64, err error) {
	for batch := range slices.Chunk(files, wire.DamagedFilesMax) {
		step := wire.Salvaged{More: true}
		for step.More {
			if err := c.wire().Call(ctx, &wire.SalvageFiles{Inodes: batch}, &step); err != nil {
				return blocks, err
			}
			blocks += step.Blocks
		}
		if step.Cause != "" {
			err = cmderr.Hintf(fmt.Errorf("cannot salvage all blocks: %s", step.Cause), "check `ashlar status`, and repeat the command when all disks respond")
		}
	}
	return blocks, err
}
