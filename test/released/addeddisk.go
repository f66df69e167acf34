package released

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// addedDisk is the directory of a disk that the configuration file of n1 does not list.
const addedDisk = "n1/added"

// HasAddedDisk reports whether the cluster was stored with a disk from `ashlar disk add`.
func (c *Cluster) HasAddedDisk() bool {
	_, err := os.Stat(filepath.Join(c.Dir, addedDisk))
	return err == nil
}

// AddDisk adds a disk to the running node n1.
func (c *Cluster) AddDisk(ctx context.Context) error {
	dir := filepath.Join(c.Dir, addedDisk)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return c.runAll(ctx, "disk add n1 "+dir+" --system-disk", "status --wait")
}

var addedPathRE = regexp.MustCompile(`".*/` + addedDisk + `"`)

// relocateAddedDisk corrects the absolute path of the added disk in the node's list of disks, because
// an unpacked cluster is in another directory. The rest of the file stays as it was stored.
func relocateAddedDisk(clusterDir string) error {
	dir, list := filepath.Join(clusterDir, addedDisk), filepath.Join(clusterDir, "n1/data/chunkserver/disks")
	if _, err := os.Stat(dir); os.IsNotExist(err) {
		return nil
	}
	text, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	return os.WriteFile(list, addedPathRE.ReplaceAllLiteral(text, []byte(strconv.Quote(dir))), 0o600)
}
