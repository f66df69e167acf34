package job

import "testing"

func TestASiteBackupLacksSnapshotsExcludedPathsAndOtherSources(t *testing.T) {
	patterns := []string{"v:/scratch", "w:/other", "*.tmp", "cache/", "/a/**/z", "/logs/**"}
	c := Contents{"v:": patterns, "default/d": patterns}
	for _, source := range []string{
		"v:", "v:/", "v:/other/", "v:/x/scratch", "v:/cache", "v:/logs/", "v:/z", "v:/.snapshots/", "v:/a@b", "default/d", "default/",
	} {
		if err := c.Lacks(source); err != nil {
			t.Errorf("%s: %v", source, err)
		}
	}
	for _, source := range []string{
		"w:", "v:/scratch/", "v:/scratch/f", "v:/x/f.tmp", "v:/cache/", "v:/x/cache/f", "v:/a/z", "v:/a/b/c/z/f", "v:/logs/f",
		"v:/.snapshots/s/", "default/d@s", "default/e", "fast/",
	} {
		if c.Lacks(source) == nil {
			t.Errorf("the backup claims to have %s", source)
		}
	}
}
