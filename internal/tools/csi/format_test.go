package csi

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// testDisk is a sparse file that the real mkfs formats.
type testDisk struct {
	formatter
	t *testing.T
}

func newTestDisk(t *testing.T, size int64) *testDisk {
	for _, program := range []string{"strace", "blkid", "mkfs.ext4", "mkfs.xfs"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	d := &testDisk{formatter{path: filepath.Join(t.TempDir(), "disk"), wwid: "31"}, t}
	f, err := os.Create(d.path)
	d.check(err)
	t.Cleanup(func() { f.Close() })
	d.blank = func() (bool, error) {
		_, err := f.Seek(0, unix.SEEK_DATA)
		return errors.Is(err, unix.ENXIO), nil
	}
	d.resize(size)
	return d
}

func (d *testDisk) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *testDisk) resize(size int64) {
	d.size = size
	d.check(os.Truncate(d.path, size))
}

// formatUnder runs mkfs through a wrapper, and reports whether the formatting failed.
func (d *testDisk) formatUnder(fsType string, wrapper ...string) bool {
	plain := fileSystems[fsType]
	defer func() { fileSystems[fsType] = plain }()
	wrapped := plain
	wrapped.mkfs = slices.Concat(wrapper, plain.mkfs)
	fileSystems[fsType] = wrapped
	_, err := d.formatIfUnused(d.t.Context(), fsType)
	if !exitedWith(err, -1) { // a signal
		d.check(err)
	}
	return err != nil
}

// killAt kills mkfs before a write, and reports whether mkfs got that far.
func (d *testDisk) killAt(fsType string, write int) bool {
	return d.formatUnder(fsType, "strace", "-o", os.DevNull, "-e", fmt.Sprintf("inject=pwrite64:signal=KILL:when=%d", write))
}

// killAfterMkfs leaves a finished file system with its marker.
func (d *testDisk) killAfterMkfs(fsType string) {
	d.formatUnder(fsType, "sh", "-c", `"$@" && kill -9 $$`, "sh")
}

// wantUsable repeats the call, and checks that it leaves a clean file system without a marker.
func (d *testDisk) wantUsable(fsType string) {
	d.t.Helper()
	found, err := d.formatIfUnused(d.t.Context(), fsType)
	if marked, _ := d.marked(); err != nil || found != fsType || len(marked) > 0 {
		d.t.Fatalf("found %q and markers at %v: %v", found, marked, err)
	}
	_, err = run(d.t.Context(), map[string]string{"ext4": "e2fsck", "xfs": "xfs_repair"}[fsType], "-fn", d.path)
	d.check(err)
}

func TestInterruptedFormattingIsRepeated(t *testing.T) {
	for fsType, f := range fileSystems {
		t.Run(fsType, func(t *testing.T) {
			for write := 1; ; write += 1 + write/2 {
				d := newTestDisk(t, f.sizeMin)
				if !d.killAt(fsType, write) {
					if write < 10 {
						t.Errorf("mkfs was not killed at write %d", write)
					}
					return
				}
				if write%2 == 0 { // the claim grows, and the second attempt fails too
					d.resize(2 * d.size)
					d.killAt(fsType, write)
				}
				d.wantUsable(fsType)
			}
		})
	}
}

func TestTheMarkerSurvivesMkfs(t *testing.T) {
	for fsType, sizes := range map[string][]int64{"ext4": {16, 127, 128, 200, 10 << 10}, "xfs": {300, 508, 10 << 10}} {
		for _, mib := range sizes {
			d := newTestDisk(t, mib<<20)
			d.killAfterMkfs(fsType)
			if marked, err := d.marked(); len(marked) == 0 {
				t.Errorf("%s of %d MiB has no marker: %v", fsType, mib, err)
			}
			d.wantUsable(fsType)
		}
	}
}

func TestADiskThatMayHoldDataIsNotFormatted(t *testing.T) {
	for name, prepare := range map[string]func(*testDisk){
		"finished ext4 with a marker": func(d *testDisk) { d.killAfterMkfs("ext4") },
		"finished xfs with a marker":  func(d *testDisk) { d.killAfterMkfs("xfs") },
		"erased superblock":           func(d *testDisk) { d.wantUsable("ext4"); d.check(d.write(make([]byte, 4096), []int64{0})) },
		"marker of another disk":      func(d *testDisk) { d.killAt("xfs", 9); d.wwid = "32" },
		"staged as a raw volume":      func(d *testDisk) { d.killAt("ext4", 9); d.check(d.unmark()) },
		"written outside the driver":  func(d *testDisk) { d.killAt("ext4", 9); d.check(d.write([]byte("data"), []int64{0})) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newTestDisk(t, 300<<20)
			prepare(d)
			d.check(d.write([]byte("data"), markerOffsets[:1]))
			if d.killAt("ext4", 1) {
				t.Error("mkfs ran")
			}
			if block, err := d.read(markerOffsets[0]); !bytes.HasPrefix(block, []byte("data")) {
				t.Errorf("the data in the marker's place is gone: %v", err)
			}
		})
	}
}
