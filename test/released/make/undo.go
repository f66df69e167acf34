package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar/test/released"
)

// undo stores volume snapshots and files in the trash, if the release has them. In the snapshot "first", one
// file shares its layer with the live file, one has been replaced since, and one is in the trash.
func (c *making) undo(ctx context.Context) error {
	if !c.has("trash restore") {
		return nil
	}
	local := filepath.Join(c.dir, "text")
	put := func(name, text string) error {
		if err := os.WriteFile(local, []byte(text), 0o644); err != nil {
			return err
		}
		return c.commands(ctx, "fs cp "+local+" "+released.UndoVolume+":/"+name)
	}
	if err := c.commands(ctx, "volume create "+released.UndoVolume, "trash set "+released.UndoVolume+" --keep 300d"); err != nil {
		return err
	}
	for _, name := range released.UndoFiles {
		if err := put(name, name+" before\n"); err != nil {
			return err
		}
	}
	if err := c.commands(ctx, "snapshot create "+released.UndoVolume+"@first", "fs rm "+released.UndoVolume+":/deleted"); err != nil {
		return err
	}
	if err := put("changed", "changed after\n"); err != nil {
		return err
	}
	return c.commands(ctx, "snapshot create "+released.UndoVolume+"@second")
}
