package client

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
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
