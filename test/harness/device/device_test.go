//go:build integration

package device

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// each runs a test on every file system.
func each(t *testing.T, test func(*testing.T, *Device)) {
	for _, name := range FileSystems {
		t.Run(name, func(t *testing.T) {
			must(t, Missing(name))
			test(t, ForTest(t, name))
		})
	}
}

// write writes a file, and syncs it if told to.
func write(d *Device, name, text string, sync bool) error {
	f, err := os.Create(filepath.Join(d.Path(), name))
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if sync {
		err = errors.Join(err, f.Sync())
	}
	return errors.Join(err, f.Close())
}

func wantFile(t *testing.T, d *Device, name, text string) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(d.Path(), name))
	if err != nil || string(b) != text {
		t.Errorf("%s: %q, %v; want %q", name, b, err, text)
	}
}

// What was synced is there, whatever the disk keeps of the rest; a flush is one that
// the loop device passed on.
func TestAfterPowerLossWhatWasSyncedIsThere(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		for seed := range uint64(6) {
			before, err := d.Flushes()
			must(t, err)
			name := string(rune('a' + seed))
			must(t, write(d, name, strings.Repeat(name, 10000), true))
			if after, err := d.Flushes(); err != nil || after <= before {
				t.Fatalf("fsync sent no flush: %d, %d, %v", before, after, err)
			}
			must(t, write(d, "later", "not synced", false))
			must(t, d.Cut(seed))
			if err := write(d, "late", "x", true); err == nil {
				t.Error("a write without power went well")
			}
			must(t, d.Mount())
			for s := range seed + 1 {
				name := string(rune('a' + s))
				wantFile(t, d, name, strings.Repeat(name, 10000))
			}
		}
	})
}

func TestRequestsFail(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		must(t, write(d, "a", "before", true))
		must(t, d.Break(Fault{Writes: true}))
		if err := write(d, "a", "after", true); !errors.Is(err, syscall.EIO) && !errors.Is(err, syscall.EROFS) {
			t.Errorf("a write that fails: %v", err)
		}
		if n, err := d.Mend(); err != nil || n == 0 {
			t.Errorf("%d requests were hit, %v", n, err)
		}
		must(t, d.Mount())
		must(t, write(d, "b", "works", true))
		wantFile(t, d, "b", "works")

	})
}

func TestReadsFail(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		must(t, write(d, "a", strings.Repeat("a", 1<<20), true))
		must(t, d.Forget())
		f, err := os.Open(filepath.Join(d.Path(), "a"))
		must(t, err)
		defer f.Close()
		must(t, d.Break(Fault{Reads: true}))
		if _, err := f.ReadAt(make([]byte, 4096), 512<<10); !errors.Is(err, syscall.EIO) {
			t.Errorf("a read that fails: %v", err)
		}
		_, err = d.Mend()
		must(t, err)
	})
}

func TestRequestsHang(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		must(t, d.Break(Fault{Writes: true, Flushes: true, Hang: true}))
		done := make(chan error, 1)
		go func() { done <- write(d, "a", "late", true) }()
		must(t, poll(idleTimeout, func() error {
			hit, err := d.Hit()
			if err == nil && hit == 0 {
				err = errors.New("no request came")
			}
			return err
		}))
		select {
		case err := <-done:
			t.Errorf("a write did not wait: %v", err)
		default:
		}
		_, err := d.Mend()
		must(t, err)
		must(t, <-done)
		wantFile(t, d, "a", "late")
	})
}

func TestAFileSystemShutsDown(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		must(t, write(d, "a", "synced", true))
		must(t, d.Shutdown())
		if err := write(d, "b", "x", true); err == nil {
			t.Error("a write after the end went well")
		}
		must(t, d.Mount())
		wantFile(t, d, "a", "synced")
		must(t, write(d, "b", "x", true))
	})
}

func TestAFileSystemIsFrozen(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		must(t, d.Freeze())
		done := make(chan error, 1)
		go func() { done <- write(d, "a", "x", false) }()
		select {
		case err := <-done:
			t.Errorf("a write did not wait: %v", err)
		case <-time.After(100 * time.Millisecond):
		}
		must(t, d.Thaw())
		must(t, <-done)
		must(t, d.Thaw())
	})
}

func TestAFileSystemIsFull(t *testing.T) {
	each(t, func(t *testing.T, d *Device) {
		must(t, d.Fill())
		if err := write(d, "a", string(bytes.Repeat([]byte("x"), 1<<20)), true); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("a write where no room is: %v", err)
		}
		must(t, d.Empty())
		must(t, write(d, "a", "x", true))
	})
}

// ownerEnv makes this test binary the owner of a device. Its value names the fault.
const ownerEnv = "ASHLAR_DEVICE_OWNER"

// Whoever has a device may be killed at any time: nothing stays mounted or attached,
// and nobody waits for it, though a process that was writing did.
func TestNothingStaysWhenTheOwnerIsKilled(t *testing.T) {
	for _, state := range []string{"hangs", "frozen", "no power"} {
		t.Run(state, func(t *testing.T) {
			must(t, Missing("ext4"))
			dir := t.TempDir()
			c := exec.Command("/proc/self/exe")
			c.Env = append(os.Environ(), ownerEnv+"="+state)
			c.Dir = dir
			out, err := c.StdoutPipe()
			must(t, err)
			must(t, c.Start())
			line, err := bufio.NewReader(out).ReadString('\n')
			if err != nil || line != "ready\n" {
				t.Fatalf("%q, %v", line, err)
			}
			must(t, c.Process.Kill())
			if err := c.Wait(); err == nil {
				t.Error("the owner was not killed")
			}
			must(t, poll(3*idleTimeout, func() error {
				mounts, err := os.ReadFile("/proc/self/mounts")
				must(t, err)
				loops, err := exec.Command("losetup", "--list", "--noheadings", "--output", "BACK-FILE").Output()
				must(t, err)
				if strings.Contains(string(mounts)+string(loops), dir) {
					return fmt.Errorf("something stays:\n%s%s", mounts, loops)
				}
				return nil
			}))
		})
	}
}

func TestMain(m *testing.M) {
	if state := os.Getenv(ownerEnv); state != "" {
		fmt.Println(own(state))
		os.Exit(1)
	}
	m.Run()
}

// own makes a device in the current directory, breaks it, and waits to be killed. It returns only
// on an error.
func own(state string) error {
	d, err := New("d", Options{FileSystem: "ext4"})
	if err != nil {
		return err
	}
	switch state {
	case "hangs":
		err = d.Break(Fault{Writes: true, Reads: true, Flushes: true, Hang: true})
	case "frozen":
		err = d.Freeze()
	case "no power":
		err = d.Cut(1)
	}
	if err != nil {
		return err
	}
	go func() { _ = write(d, "a", "x", true) }()
	fmt.Println("ready")
	select {}
}
