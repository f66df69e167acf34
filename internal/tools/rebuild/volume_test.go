package rebuild

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestARunWithMoreChunksReportsTheFileAndDoesNotOverwriteIt(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up()
	c, err := client.Dial(f.Ctx, f.ClientFile())
	f.Check(err)
	defer c.Close(f.Ctx)
	v, err := c.Volume(f.Ctx, "main")
	f.Check(err)

	// Each byte of found stands for a chunk, and a dash for a chunk that is on none of the disks.
	// A zero is a chunk that only an out-of-sync disk has.
	run := func(name, found string) error {
		absent := strings.Count(found, "-")
		file := &inspect.File{
			Place: "main/" + name, Inode: "7", Layer: "9", Mode: 0o644, Size: uint64(len(found)), Mtime: 1e18,
			Parts: make([]*inspect.Part, len(found)-absent), Absent: absent, Result: new(inspect.Result),
			OnlyStale: strings.Count(found, "\x00"),
		}
		w, err := (&volumeTarget{v, "main"}).Create(file)
		if err != nil {
			return err
		}
		_, err = w.WriteAt([]byte(found), 0)
		return errors.Join(err, w.Finish(file))
	}
	want := func(name, contents string) {
		t.Helper()
		if got, err := v.ReadFile(name); string(got) != contents {
			t.Errorf("%s has %q, want %q: %v", name, got, contents, err)
		}
	}

	f.Check(errors.Join(run("top", "a"), run("dir/file", "a")))
	for name, mode := range map[string]fs.FileMode{"top": 0o600, "dir": 0o700, "dir/file": 0o644} {
		if info, err := v.Stat(name); err != nil || info.Mode().Perm() != mode {
			t.Errorf("%s is %v, want the mode %v: %v", name, info, mode, err)
		}
	}

	f.Check(run("f", "a--d"))
	if err := run("f", "a--d"); !errors.Is(err, inspect.ErrThere) {
		t.Errorf("a run with the same disks: %v", err)
	}
	if err := run("f", "-bcd"); err == nil || errors.Is(err, inspect.ErrThere) {
		t.Errorf("a run with more chunks: %v", err)
	}
	want("f", "a--d")
	f.Check(errors.Join(v.Rename("f", "earlier"), run("f", "abcd")))
	want("f", "abcd")
	if _, err := v.GetXattr("f", markAttr); err == nil {
		t.Error("the complete file is still marked")
	}

	f.Check(errors.Join(run("used", "a--d"), v.WriteFile("used", []byte("mine"), 0o644), v.Sync()))
	if err := run("used", "abcd"); err == nil || errors.Is(err, inspect.ErrThere) {
		t.Errorf("a run over a modified file: %v", err)
	}
	want("used", "mine")

	f.Check(errors.Join(run("damaged", "a\x00cd"), run("damaged", "abcd")))
	want("damaged", "abcd")
	f.Check(errors.Join(run("edited", "a\x00cd"), v.WriteFile("edited", []byte("a"), 0o644)))
	f.Check(errors.Join(v.WriteFile("interrupted", []byte("mine"), 0o644), v.SetXattr("interrupted", markAttr, []byte("7.9"), 0), v.Sync()))
	for name, contents := range map[string]string{"edited": "a", "interrupted": "mine"} {
		if err := run(name, "abcd"); err == nil || errors.Is(err, inspect.ErrThere) {
			t.Errorf("a run over the %s file: %v", name, err)
		}
		want(name, contents)
	}
}
