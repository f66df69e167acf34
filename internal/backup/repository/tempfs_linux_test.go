package repository

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestAnIndexHasNoFilesThatOutliveItsProcess(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	x, err := newIndex()
	check(t, err)
	const batches = 100 // they overlap, so compactions replace their files
	for i := range ashlar.Inode(batches) {
		x.put(key(tableInodes, i), []byte{byte(i)})
		x.put(key(tableParents, 0), nil)
		check(t, x.flush())
	}
	for i := range ashlar.Inode(batches) {
		if value, _, err := x.db.Get(key(tableInodes, i)); len(value) != 1 || value[0] != byte(i) {
			t.Fatalf("key %d has the value %v: %v", i, value, err)
		}
	}
	_ = x.db.Close() // waits for compactions, whose new files have a name for a moment
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("a killed process would leave %v: %v", left, err)
	}
	_ = x.close() // reports that db is closed
	descriptors, err := filepath.Glob("/proc/self/fd/*")
	check(t, err)
	for _, fd := range descriptors {
		if name, _ := os.Readlink(fd); strings.HasPrefix(name, dir) {
			t.Errorf("%s is still open", name)
		}
	}
}

func TestAnIndexNamesAMissingTemporaryDirectory(t *testing.T) {
	dir := t.TempDir() + "/missing"
	t.Setenv("TMPDIR", dir)
	if _, err := newIndex(); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), dir) {
		t.Errorf("got %v", err)
	}
}
