package csi

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

func TestAReadOnlyBindMountKeepsTheRestrictionsOfItsSource(t *testing.T) {
	got := readOnlyBind(drive.Mount{Options: []string{"rw", "nosuid", "nodev", "relatime"}})
	if want := []string{"nosuid", "nodev", "bind", "ro"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
