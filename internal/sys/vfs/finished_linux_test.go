//go:build !portable

package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestFinishedRequestsAreCountedAsTheKernelSays(t *testing.T) {
	file := filepath.Join(t.TempDir(), "stat")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if finished(file) != nil {
		t.Error("a device without statistics is counted")
	}
	write("  10 0 80 3   200 0 1600 9   1 12 12   3000 0 0 0   40000 7\n")
	count := finished(file)
	if got := count(); got != 43210 {
		t.Errorf("%d finished, want 43210", got)
	}
	write("  11 0 80 3   200 0 1600 9   1 12 12\n") // as of an old kernel
	if got := count(); got != 211 {
		t.Errorf("%d finished, want 211", got)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if got := count(); got != 211 {
		t.Errorf("%d finished by a device that is gone, want 211", got)
	}
}

func TestADiskThatSyncsFinishesRequests(t *testing.T) {
	dir := t.TempDir()
	count := OS.(Counter).Finished(dir)
	if count == nil {
		t.Skip("the file system of ", dir, " has no block device of its own")
	}
	before := count()
	f, err := OS.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("data"), 0); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if count() == before {
		t.Error("a sync finished no request")
	}
}

func TestDmCryptFinishesNothingWhileItsDriveHangs(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("dm-0/stat", "1")
	write("dm-0/slaves/sda/stat", "1")
	write("dm-0/slaves/sda/queue/iostats", "1\n")
	count := finishedBy(filepath.Join(dir, "dm-0"))
	before := count()
	if write("dm-0/stat", "2"); count() != before {
		t.Error("a request counts although the drive has finished none")
	}
	if write("dm-0/slaves/sda/stat", "2"); count() == before {
		t.Error("a finished request does not count")
	}
	write("dm-0/slaves/sda/queue/iostats", "0\n")
	count = finishedBy(filepath.Join(dir, "dm-0"))
	before = count()
	if write("dm-0/stat", "3"); count() == before {
		t.Error("a drive without statistics seems to hang")
	}
}
