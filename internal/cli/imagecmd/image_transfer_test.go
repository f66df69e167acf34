package imagecmd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// A copy takes the name of nothing that was made while it was.
func TestACopyOfAnImageReplacesNoFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disk.img")
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	has := func(name, want string) {
		t.Helper()
		if b, err := os.ReadFile(name); err != nil || string(b) != want {
			t.Errorf("%s has %q, want %q: %v", name, b, want, err)
		}
	}
	write(file+halfName, "the copy")
	write(file, "somebody else's")
	if err := publish(file); !errors.Is(err, ashlar.Exist) {
		t.Errorf("published over another file: %v", err)
	}
	has(file, "somebody else's")
	has(file+halfName, "the copy")
	if err := errors.Join(os.Remove(file), publish(file)); err != nil {
		t.Fatal(err)
	}
	has(file, "the copy")
}
