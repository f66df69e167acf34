package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// A cluster's secret is made once, and written by a command that says it is there.
func TestAFileThatWasWrittenOutlivesALossOfPower(t *testing.T) {
	for _, name := range device.FileSystems {
		t.Run(name, func(t *testing.T) {
			d := device.ForTest(t, name)
			file := filepath.Join(d.Path(), "etc", "secret")
			if err := os.Mkdir(filepath.Dir(file), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := WriteFile(file, []byte("secret"), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, do := range []func() error{func() error { return d.Cut(1) }, d.Unmount, d.Mount} {
				if err := do(); err != nil {
					t.Fatal(err)
				}
			}
			if b, err := os.ReadFile(file); err != nil || string(b) != "secret" {
				t.Errorf("%q, %v", b, err)
			}
		})
	}
}
