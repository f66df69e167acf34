package client

import (
	"os"
	"path/filepath"
	"testing"

	disk "github.com/ashlarfs/ashlar/test/harness/device"
)

// The same export again goes on with a file. After a failed sync that is read as if all of it were
// there, and syncs without an error, while the disk lacks what could not be written.
func TestAnExportDoesNotGoOnWithWhatCouldNotBeWritten(t *testing.T) {
	for _, name := range disk.FileSystems {
		t.Run(name, func(t *testing.T) {
			dev := disk.ForTest(t, name)
			img, d := newWholeImage(transferPiece)
			copy(d.data, newCopying().from)
			file := filepath.Join(dev.Path(), "disk")
			state := filepath.Join(t.TempDir(), "state")
			export := func() error {
				f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE, 0o600)
				if err != nil {
					return err
				}
				defer f.Close()
				return img.Export(t.Context(), f, Transfer{State: state, KeepState: true})
			}
			ok(t, dev.Break(disk.Fault{Writes: true}))
			if err := export(); err == nil {
				t.Fatal("the disk took what it can not write")
			}
			if _, err := dev.Mend(); err != nil {
				t.Fatal(err)
			}
			if err := export(); err != nil {
				// A journal commit during the fault shuts the file system down. That is the
				// only valid reason to fail, and mounting again removes it.
				if os.WriteFile(filepath.Join(dev.Path(), "probe"), nil, 0o600) == nil {
					t.Fatalf("the export fails on a working file system: %v", err)
				}
				ok(t, dev.Unmount())
				ok(t, dev.Mount())
				ok(t, export())
			}
			ok(t, dev.Forget())
			if got, err := os.ReadFile(file); err != nil || string(got) != string(d.data) {
				t.Errorf("what was exported is not there: %d bytes, %v", len(got), err)
			}
		})
	}
}
