package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// fuseMagic is what statfs(2) says of a FUSE mount.
const fuseMagic = 0x65735546

// mount mounts the volume and waits until the mount responds. A later exit of the mount process is sent
// to ended. An error has a hint if the machine lacks something that a mount needs.
func (c *Cluster) mount(ctx context.Context, s *State, ended chan<- ending) error {
	_, absent := os.Lstat(s.Mount)
	exited := make(chan error, 1)
	failure := c.startMount(s, func(err error) { exited <- err })
	if failure == nil {
		err := wait(ctx, func() bool {
			select {
			case err := <-exited:
				failure = c.diedEarly(s, ending{"", err})
				return true
			default:
				return mounted(s.Mount)
			}
		})
		if err != nil {
			return err
		}
	}
	if failure == nil {
		go func() { ended <- ending{"", <-exited} }()
		return nil
	}
	if errors.Is(absent, os.ErrNotExist) {
		_ = os.Remove(s.Mount) // files written to the bare directory would seem to be in the volume
	}
	if advice := probeFUSE().advice(); advice != "" {
		return cmderr.Hintf(failure, "%s", advice)
	}
	return failure
}

// forgetMount records that the cluster runs without a mount.
func (c *Cluster) forgetMount(s *State) error {
	s.Mount = ""
	return locked(c.Dir, func() error {
		now, err := Load(c.Dir) // `dev add` may have changed it
		if err != nil {
			return err
		}
		now.Mount = ""
		return now.save(c.Dir)
	})
}

// startMount mounts the volume in a process of its own.
func (c *Cluster) startMount(s *State, ended func(error)) error {
	if err := clearStale(s.Mount); err != nil {
		return err
	}
	if err := os.MkdirAll(s.Mount, 0o755); err != nil {
		return err
	}
	if mounted(s.Mount) {
		return ashlar.E("dev", ashlar.Busy, s.Mount, fmt.Errorf("another file system is mounted on this directory; unmount it with `umount %s`", s.Mount))
	}
	if _, err := os.Stat(fuseDevice); err != nil {
		return ashlar.E("dev", ashlar.Unsupported, s.Mount, fmt.Errorf("FUSE is not available (%w); omit --mount and use `ashlar fs` to access files", err))
	}
	args := []string{"mount", "--foreground", c.ClientFile() + ":" + s.Volume, s.Mount}
	if conf, _ := os.ReadFile(fuseConf); os.Geteuid() != 0 && !allowsOtherUsers(string(conf)) {
		args = append(args, "-o", "noallow_other") // fusermount3 would refuse the default
	}
	_, err := start(c.Exe, args, nil, filepath.Join(c.Dir, "mount.log"), filepath.Join(c.Dir, "mount.pid"), ended)
	return err
}

// mounted tells whether path is a FUSE mount that answers statfs. It asks in
// a process of its own, because a mount whose cluster is away blocks whoever
// asks.
func mounted(path string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), pollEvery*50)
	defer cancel()
	out, err := exec.CommandContext(ctx, "stat", "-f", "-c", "%t", path).Output()
	return err == nil && string(out) == fmt.Sprintf("%x\n", fuseMagic)
}

// clearStale takes away a mount whose process is gone.
func clearStale(path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != unix.ENOTCONN {
		return nil
	}
	if unix.Unmount(path, unix.MNT_DETACH) == nil {
		return nil
	}
	out, err := exec.Command("fusermount3", "-u", "-z", path).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot unmount the stale mount at %s: %s", path, out)
	}
	return nil
}

// stopMount unmounts and waits for the mount process.
func (c *Cluster) stopMount(ctx context.Context, s *State) error {
	file := filepath.Join(c.Dir, "mount.pid")
	p, err := readPID(file)
	if err != nil {
		return err
	}
	if p.PID != 0 {
		clean, err := p.stop(ctx)
		if err != nil {
			return err
		}
		if !clean {
			c.Logf("the mount process did not stop in time and was killed; check whether a program is still using %s", s.Mount)
		}
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if s.Mount == "" {
		return nil
	}
	return clearStale(s.Mount)
}
