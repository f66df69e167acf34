package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
)

func newTargetImportCmd(g *global) *cobra.Command {
	var pool string
	c := &cobra.Command{
		Use: "import FILE", Short: "migrate the targets and disks of a tgt server",
		Long: `Migrates the iSCSI targets of a tgt server into the cluster. Run the command on
that server. It reads targets.conf and its included files, copies the backing
devices and files into images, and creates the targets with their accounts and
ACLs. Initiators see the same names, secrets, WWIDs and serial numbers as
before. If the cluster already uses a disk's default WWID, that disk gets new
identifiers, with a warning. FILE and the source disks are not modified.

Stop tgtd first, because writes during the copy would be missed. The command
rejects a disk that is mounted or open for writing, and checks the configuration
before it copies. An unknown option is an error, because it may be a misspelled
restriction.

Each target is served as soon as its disks are copied. To resume an interrupted
import, repeat the command. Existing targets are skipped.

Each image is named after its target and LUN. A backing-store of the form
POOL/IMAGE or VOLUME:/path is served without copying.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  systemctl disable --now tgt && ashlar target import /etc/tgt/targets.conf
  ashlar target import /etc/tgt/targets.conf --pool fast`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runTargetImport(c.Context(), g, a[0], pool) },
	}
	c.Flags().StringVar(&pool, "pool", "default", "pool in which to create the images")
	return c
}

func runTargetImport(ctx context.Context, g *global, file, pool string) error {
	conf, err := g.readHostTargets(file, pool)
	if err == nil {
		err = conf.Unknown()
	}
	if err != nil {
		return exitError{exitUsage, err}
	}
	var missing []*tgtadm.Config
	err = g.onTargets(ctx, func(ctx context.Context, s configured) error {
		g.warnOfNoGateway(ctx, s.Conn, "iSCSI")
		missing, err = conf.Missing(ctx, tgtCluster{s})
		return err
	})
	for _, w := range conf.Warnings() {
		fmt.Fprintln(g.Err, w)
	}
	if err != nil {
		return err
	}
	if err := unused(missing); err != nil {
		return err
	}
	all := []string{}
	for _, one := range missing {
		if err := importDisks(ctx, g, one.Disks()); err != nil {
			return err
		}
		err := g.onTargets(ctx, func(ctx context.Context, s configured) error {
			done, err := one.Apply(ctx, tgtCluster{s}, false)
			all = append(all, done...)
			return err
		})
		if err != nil {
			return err
		}
		g.sayf("%s", all[len(all)-1])
	}
	if g.json {
		return printJSON(g.Out, all)
	}
	if len(all) == 0 {
		g.sayf("all targets in %s already exist", file)
	}
	return nil
}

// importDisks copies the disks of a target into their images, unless another target has had that
// done. The images have their names when all are there: one without a target is not taken for a
// copy, as nobody knows of what moment it is.
func importDisks(ctx context.Context, g *global, disks []tgtadm.Disk) error {
	return g.images(ctx, func(cl *client.Client) (err error) {
		var all []*incoming
		defer func() {
			for _, in := range all {
				err = errors.Join(err, in.Close(ctx))
			}
		}()
		for _, d := range disks {
			if _, err := cl.Image(ctx, d.Image); err == nil {
				continue
			}
			in, err := copyIn(ctx, g, cl, d.BlockSize, d.Path, d.Image)
			if err != nil {
				return err
			}
			all = append(all, in)
			g.sayf("imported %s into image %s", d.Path, d.Image)
		}
		for _, in := range all {
			if err := in.publish(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// unused refuses disks that somebody may write to while they are copied.
func unused(all []*tgtadm.Config) error {
	by := sync.OnceValue(writers)
	var errs []error
	for _, one := range all {
		for _, d := range one.Disks() {
			errs = append(errs, checkUnused(d.Path, by()))
		}
	}
	return errors.Join(errs...)
}

// fileID identifies a file under all its names.
type fileID struct{ device, inode uint64 }

func checkUnused(disk string, by map[fileID]string) error {
	id, err := identifyFile(disk)
	if err != nil {
		return err
	}
	if who := by[id]; who != "" {
		return hintf(failf(ashlar.Busy, "cannot import %s: %s has the disk open for writing", disk, who), "stop that process or detach that device first; for tgtd, run `systemctl stop tgt`")
	}
	st, err := os.Stat(disk)
	if err != nil || st.Mode().Type() != os.ModeDevice {
		return err
	}
	f, err := os.OpenFile(disk, os.O_RDONLY|os.O_EXCL, 0) // O_EXCL fails if the block device is mounted
	if errors.Is(err, syscall.EBUSY) {
		return failf(ashlar.Busy, "cannot import %s: the device is mounted, or is part of another device", disk)
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// writers returns who has which file open for writing, as far as this user may know.
func writers() map[fileID]string {
	return byFileID(loopWriters(os.DirFS("/sys/block")), processWriters("/proc/[0-9]*"))
}

// byFileID merges maps whose keys are paths. It skips the paths that it cannot resolve.
func byFileID(byPath ...map[string]string) map[fileID]string {
	out := map[fileID]string{}
	for _, m := range byPath {
		for name, who := range m {
			if id, err := identifyFile(name); err == nil {
				out[id] = who
			}
		}
	}
	return out
}

// processWriters returns the processes that have a file open for writing, by the descriptor's path in /proc.
// It examines the process directories that match a pattern.
func processWriters(pattern string) map[string]string {
	out := map[string]string{}
	fds, _ := filepath.Glob(pattern + "/fd/*") // the pattern is right
	for _, fd := range fds {
		name, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(name, "/") {
			continue // closed meanwhile, or no file
		}
		process := filepath.Dir(filepath.Dir(fd))
		info, err := os.ReadFile(filepath.Join(process, "fdinfo", filepath.Base(fd)))
		if err != nil {
			continue
		}
		_, flags, _ := strings.Cut(string(info), "flags:")
		flags, _, _ = strings.Cut(strings.TrimSpace(flags), "\n")
		if n, err := strconv.ParseUint(flags, 8, 32); err != nil || int(n)&(os.O_WRONLY|os.O_RDWR) == 0 {
			continue
		}
		comm, _ := os.ReadFile(filepath.Join(process, "comm")) // its number does
		out[fd] = fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(comm)), filepath.Base(process))
	}
	return out
}

// loopWriters returns the writable loop devices by backing file. No process has those files open.
func loopWriters(sysBlock fs.FS) map[string]string {
	out := map[string]string{}
	devices, _ := fs.Glob(sysBlock, "loop*") // the pattern is right
	for _, device := range devices {
		file, err := fs.ReadFile(sysBlock, device+"/loop/backing_file")
		if readOnly, _ := fs.ReadFile(sysBlock, device+"/ro"); err == nil && string(readOnly) != "1\n" {
			out[strings.TrimSuffix(string(file), "\n")] = "/dev/" + device
		}
	}
	return out
}
