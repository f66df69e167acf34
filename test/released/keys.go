package released

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// A cluster of a commit that has keys also has events, exports, shares, alerts and a console.

// Locked is a file of which a client of NFS had the byte at LockedAt locked when such a cluster died.
const (
	Locked   = InFlight + "-locked"
	LockedAt = 7
)

// askedWithKeys and goingWithKeys are more of asked and going.
var (
	askedWithKeys = []string{
		"key list --all", "events --key ops", "export list", "export principal list", "share list", "smb user list",
		"alert list", "console user list", "snapshot schedule list",
	}
	goingWithKeys = []string{"trust status", "smb status", "console status"}
)

// Key returns the client file of a key.
func (c *Cluster) Key(name string) string { return filepath.Join(c.Dir, "keys", name+".toml") }

// HasKeys tells whether the cluster was stored with keys.
func (c *Cluster) HasKeys() bool {
	_, err := os.Stat(c.Key("ops"))
	return err == nil
}

// rights describes what each key may do.
func (c *Cluster) rights(ctx context.Context) (lines []string, err error) {
	files, err := filepath.Glob(c.Key("*"))
	for _, file := range files {
		for _, command := range [][]string{
			{"fs", "cat", "small:/striped"}, {"fs", "cat", "alone:/one"}, {"lock", "run", "small:stored", "--", "true"},
			{"image", "info", "disk1"}, {"target", "list"},
		} {
			_, refused := c.Run(ctx, append([]string{"--cluster", file}, command...)...)
			lines = append(lines, fmt.Sprintf("key %s may %q: %v", filepath.Base(file), command, refused == nil))
		}
	}
	return lines, err
}
