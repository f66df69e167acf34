package client

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAFileImageIsNotReachedThroughAnotherUsersLink(t *testing.T) {
	root := newVolume(filetest.New())
	alice := root.WithCred(ashlar.Cred{UID: 2001, GID: 100})
	ok(t, root.Mkdir("private", 0o700))
	ok(t, root.WriteFile("private/disk", []byte("secret"), 0o600))
	ok(t, root.Mkdir("open", 0o777))
	ok(t, root.Symlink("/private/disk", "open/current"))
	ok(t, alice.Symlink("/private/disk", "open/disk"))
	ok(t, alice.Symlink("../private", "open/dir"))

	_, err := root.findImageFile(t.Context(), "open/current")
	ok(t, err)
	for _, name := range []string{"open/disk", "open/dir/disk"} {
		if _, err := root.findImageFile(t.Context(), name); err == nil || !strings.Contains(err.Error(), "symbolic link owned by user 2001") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAFileImageFailsWhileItsFileIsDeletedOrReplaced(t *testing.T) {
	v, ctx := newVolume(filetest.New()), t.Context()
	ok(t, v.Mkdir("vm", 0o755))
	ok(t, v.WriteFile("vm/disk", make([]byte, fileBlock), 0o600))
	a, err := v.findImageFile(ctx, "vm/disk")
	ok(t, err)
	d := &fileDevice{v: v, path: "vm/disk", ctx: ctx}
	d.size.Store(fileBlock)
	d.h, err = v.fs.Open(ctx, v.cred, a.Inode, file.Read|file.Write|file.Direct|file.Through)
	ok(t, err)
	defer d.h.Close(ctx)
	check := func(what string, kind ashlar.Kind) {
		t.Helper()
		p := make([]byte, fileBlock)
		for _, err := range []error{d.WriteAt(ctx, p, 0, false), d.ReadAt(ctx, p, 0), d.Zero(ctx, 0, fileBlock), d.Sync(ctx)} {
			if ashlar.KindOf(err) != kind {
				t.Errorf("%s: %v", what, err)
			}
		}
	}
	ok(t, v.Rename("vm", "old"))
	check("renamed", ashlar.KindOf(nil))
	ok(t, v.Mkdir("vm", 0o755))
	ok(t, v.WriteFile("vm/disk", nil, 0o600))
	check("replaced", ashlar.Stale)
	ok(t, v.Rename("old/disk", "vm/disk"))
	check("moved back", ashlar.KindOf(nil))
	ok(t, v.Remove("vm/disk"))
	check("deleted", ashlar.Stale)
}
