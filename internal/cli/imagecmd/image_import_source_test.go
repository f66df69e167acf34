package imagecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAnImportDoesNotResumeWithTheConversionOfAReplacedFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disk.qcow2")
	raw := file + rawName
	write := func(name string, age time.Duration) {
		t.Helper()
		if err := errors.Join(os.WriteFile(name, []byte("data"), 0o600), os.Chtimes(name, time.Time{}, time.Now().Add(-age))); err != nil {
			t.Fatal(err)
		}
	}
	write(raw, time.Hour)
	write(raw+transferState, time.Hour)
	write(file, 24*time.Hour) // downloaded just now, with the server's mtime
	if converted(file, raw) {
		t.Error("the conversion of the previous file is used")
	}
	write(raw, 0)
	if !converted(file, raw) {
		t.Error("the conversion of the current file is not used")
	}
}

func TestAnImportFindsTheFileBehindADescriptor(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	source := &importSource{file: fmt.Sprint("/dev/fd/", f.Fd())}
	if got, err := source.prepare(t.Context()); err != nil || filepath.Base(got) != "disk" {
		t.Errorf("the import reads %s: %v", got, err)
	}
}
