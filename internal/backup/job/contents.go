package job

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// ErrExcluded is the cause for a path that a job's patterns exclude.
var ErrExcluded = errors.New("is excluded from the backup")

// Contents describes the data in a site backup. It maps each member, which is written as "VOLUME:" or
// "POOL/IMAGE", to the patterns that the site job had for its backup.
type Contents map[string][]string

// Lacks returns the reason why the backup cannot have a source, or nil. A source is a member, a snapshot
// of an image, "VOLUME:/file", "VOLUME:/directory/", or "POOL/" for any image in a pool.
func (c Contents) Lacks(source string) error {
	volume, file, inVolume := strings.Cut(source, ":")
	if !inVolume {
		return c.lacksImage(source)
	}
	patterns, ok := c[volume+":"]
	exclusions, err := stream.ParseExclusions(patternsOf(patterns, volume))
	switch {
	case err != nil:
		return err
	case !ok:
		return fmt.Errorf("the backup does not contain volume %s", volume)
	case strings.HasPrefix(path.Clean(file), "/"+client.SnapshotsDir+"/"):
		return fmt.Errorf("backups do not contain snapshots such as %s", source)
	case exclusions.Excludes(file):
		return fmt.Errorf("%s %w", source, ErrExcluded)
	}
	return nil
}

func (c Contents) lacksImage(source string) error {
	if _, snapshot := admin.CutSnapshot(source); snapshot != "" {
		return fmt.Errorf("backups do not contain snapshots such as %s", source)
	}
	if _, ok := c[source]; ok {
		return nil
	}
	pool, isPool := strings.CutSuffix(source, "/")
	if !isPool {
		return fmt.Errorf("the backup does not contain image %s", source)
	}
	for name := range c {
		if strings.HasPrefix(name, source) {
			return nil
		}
	}
	return fmt.Errorf("the backup contains no image of pool %s", pool)
}
