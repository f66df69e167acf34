package node

import (
	"testing"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// A node must start after one of its disks has failed, because it may also be a master.
func TestADiskThatFailedKeepsNoNodeFromStarting(t *testing.T) {
	for _, name := range device.FileSystems {
		t.Run(name, func(t *testing.T) {
			d := device.ForTest(t, name)
			if err := d.Shutdown(); err != nil {
				t.Fatal(err)
			}
			if err := makeDisk(d.Path(), func(string) error { return nil }); err != nil {
				t.Error(err)
			}
		})
	}
}
