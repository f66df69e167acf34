package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestAConsoleStoreFollowsNoLinkOutOfItsDirectory(t *testing.T) {
	ctx, mount, outside := t.Context(), t.TempDir(), t.TempDir()
	// open treats the temporary directory mount as if it were parent.
	open := func(parent, name string) Store {
		s, err := Open(Config{Location: parent + "/" + name}, "")
		if err != nil {
			t.Fatal(err)
		}
		s.(*directory).path = filepath.Join(mount, name)
		return s
	}
	if err := errors.Join(os.Symlink(outside, filepath.Join(mount, "link")), Prepare(ctx, open("/mnt/ashlar-backup", "plain"))); err != nil {
		t.Fatal(err)
	}
	linked := open("/mnt/ashlar-backup", "link")
	err := Prepare(ctx, linked)
	if entries, _ := os.ReadDir(outside); err == nil || len(entries) > 0 {
		t.Errorf("the link's target contains %v: %v", entries, err)
	}
	if err := Prepare(ctx, open("/mnt/other", "link")); err != nil {
		t.Fatal(err)
	}
	if err := linked.Create(ctx, "a", nil); err == nil {
		t.Error("the link was followed into another store")
	}
}
