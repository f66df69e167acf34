package job

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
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
	switch {
	case !ok:
		return fmt.Errorf("the backup does not contain volume %s", volume)
	case strings.HasPrefix(path.Clean(file), "/"+client.SnapshotsDir+"/"):
		return fmt.Errorf("backups do not contain snapshots such as %s", source)
	case slices.ContainsFunc(patternsOf(patterns, volume), func(p string) bool { return excludes(p, file) }):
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

// excludes reports whether a pattern of stream.Exclusions matches a path or one of its parents. The path of
// a directory ends with a slash.
func excludes(pattern, file string) bool {
	isSlash := func(r rune) bool { return r == '/' }
	globs, names := strings.FieldsFunc(pattern, isSlash), strings.FieldsFunc(file, isSlash)
	if strings.HasSuffix(pattern, "/") && !strings.HasSuffix(file, "/") && len(names) > 0 {
		names = names[:len(names)-1]
	}
	if !strings.HasPrefix(pattern, "/") {
		globs = slices.Insert(globs, 0, "**")
	}
	// matched[n] says that the globs so far match the first n names.
	matched := make([]bool, len(names)+1)
	matched[0] = true
	for i, glob := range globs {
		next := make([]bool, len(matched))
		for n := range next {
			if glob == "**" && i < len(globs)-1 {
				next[n] = matched[n] || n > 0 && next[n-1]
			} else if n > 0 && matched[n-1] {
				next[n], _ = path.Match(glob, names[n-1]) // the job has checked the syntax
			}
		}
		matched = next
	}
	return slices.Contains(matched, true)
}
