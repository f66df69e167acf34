package copytree

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAnArchiveCopyReportsAFileWithExtendedAttributes(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("src", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setxattr("src", "user.color", []byte("red"), 0); err != nil {
		t.Skipf("cannot set an extended attribute: %v", err)
	}
	c, err := New(Options{Archive: true}, []Path{Local("src")}, Local("dst"))
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Lossy(); got != "src" {
		t.Errorf("the copy reports %q, want src", got)
	}
}
