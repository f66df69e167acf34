package fusefs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// An overlay of directories on a mount is used as one of directories on a local disk, also
// when the kernel asks for every name again, and when it drops all that it knows.
func TestAnOverlayCanBeOnAMount(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(*fusefs.Options)
	}{
		{"names are kept", nil},
		{"names are asked for", func(o *fusefs.Options) { o.EntryTimeout = 0 }},
	} {
		t.Run(c.what, func(t *testing.T) {
			cluster := filetest.New()
			a, _ := mountClient(t, cluster, c.change)
			b := mount(t, cluster)
			for _, dir := range []string{"lower/dir", "upper", "work", "many"} {
				ok(t, os.MkdirAll(filepath.Join(a, dir), 0o755))
			}
			for _, name := range []string{"changed", "moved", "removed", "dir/changed"} {
				ok(t, os.WriteFile(filepath.Join(a, "lower", name), []byte("lower"), 0o644))
			}
			merged := t.TempDir()
			ok(t, unix.Mount("overlay", merged, "overlay", 0, fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", a)))
			t.Cleanup(func() { ok(t, unix.Unmount(merged, 0)) })
			at := func(name string) string { return filepath.Join(merged, name) }

			for _, name := range []string{"changed", "dir/changed"} {
				f, err := os.OpenFile(at(name), os.O_WRONLY|os.O_APPEND, 0)
				ok(t, err)
				_, err = f.WriteString(" and upper")
				ok(t, err)
				ok(t, f.Close())
			}
			ok(t, os.Rename(at("moved"), at("dir/moved")))
			ok(t, os.Remove(at("removed")))
			ok(t, os.Mkdir(at("removed"), 0o755))
			ok(t, os.WriteFile(at("removed/new"), []byte("upper"), 0o644))
			for k := range 300 {
				ok(t, os.WriteFile(filepath.Join(a, "many", fmt.Sprint(k)), nil, 0o644))
			}
			ok(t, os.WriteFile(filepath.Join(b, "many", "other"), nil, 0o644))
			ok(t, os.Rename(at("changed"), at("removed/changed")))
			for name, text := range map[string]string{
				"removed/changed": "lower and upper", "dir/changed": "lower and upper", "dir/moved": "lower", "removed/new": "upper",
			} {
				want(t, at(name), text)
			}
		})
	}
}
