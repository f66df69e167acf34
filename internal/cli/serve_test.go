package cli

import (
	"testing"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// The node, its master included, starts whatever has become of one of its disks.
func TestADiskThatFailedKeepsNoNodeFromStarting(t *testing.T) {
	for _, name := range device.FileSystems {
		t.Run(name, func(t *testing.T) {
			d := device.ForTest(t, name)
			if err := d.Shutdown(); err != nil {
				t.Fatal(err)
			}
			if err := makeDisk(d.Path()); err != nil {
				t.Error(err)
			}
		})
	}
}
