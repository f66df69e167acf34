package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/test/harness"
)

// moosefs is MooseFS 3 with three chunkservers and two replicas, from the
// distribution's packages.
type moosefs struct {
	root    string
	servers []*harness.Host // Each runs a chunkserver, and the first also runs the master.
	mount   *harness.Process
}

const moosefsClientPort = "9421"

var moosefsPrograms = []string{"mfsmaster", "mfschunkserver", "mfsmount", "mfscli", "mfssetgoal", "mfssettrashtime"}

func (m *moosefs) name() string { return "moosefs" }
func (m *moosefs) mnt() string  { return filepath.Join(m.root, "mnt") }
func (m *moosefs) dir() string  { return filepath.Join(m.mnt(), "w") }

func (m *moosefs) master() string { return m.servers[0].IP }

// serve writes the files of a daemon to a new directory of a server, and starts the daemon. In the
// settings, $DIR stands for that directory.
func (m *moosefs) serve(h *harness.Host, program, settings string, files map[string]string) error {
	dir := h.File(program)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	// MooseFS raises its own priority by default, which the other systems do not.
	files["daemon.cfg"] = strings.ReplaceAll("WORKING_USER = root\nWORKING_GROUP = root\nNICE_LEVEL = 0\nDATA_PATH = $DIR\n"+settings, "$DIR", dir)
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	_, err := harness.StartProcess(h.Command(context.Background(), program, "-f", "-c", filepath.Join(dir, "daemon.cfg"), "start"), dir+".log")
	return err
}

func (m *moosefs) start(ctx context.Context) error {
	if err := os.MkdirAll(m.mnt(), 0o755); err != nil {
		return err
	}
	empty, err := os.ReadFile("/var/lib/mfs/metadata.mfs.empty")
	if err != nil {
		return err
	}
	err = m.serve(m.servers[0], "mfsmaster", "EXPORTS_FILENAME = $DIR/exports\nTOPOLOGY_FILENAME = $DIR/topology\n",
		map[string]string{"metadata.mfs": string(empty), "exports": "* / rw,alldirs,admin,maproot=0:0\n", "topology": ""})
	if err != nil {
		return err
	}
	if err := harness.Await(ctx, "MooseFS master", func() bool { return listens(m.master(), moosefsClientPort) }); err != nil {
		return err
	}
	for _, h := range m.servers {
		if err := os.MkdirAll(h.File("disk"), 0o755); err != nil {
			return err
		}
		settings := fmt.Sprintf("HDD_CONF_FILENAME = $DIR/disks\nMASTER_HOST = %s\nBIND_HOST = %s\nCSSERV_LISTEN_HOST = %[2]s\n", m.master(), h.IP)
		if err := m.serve(h, "mfschunkserver", settings, map[string]string{"disks": h.File("disk") + "\n"}); err != nil {
			return err
		}
	}
	if err := harness.Await(ctx, "MooseFS chunkservers with space", m.spaceReported); err != nil {
		return err
	}
	if err := m.remount(ctx); err != nil {
		return err
	}
	for _, c := range [][]string{{"mfssetgoal", "-r", "2", m.mnt()}, {"mfssettrashtime", "-r", "0", m.mnt()}} {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %v: %s", c[0], err, out)
		}
	}
	return nil
}

// spaceReported tells whether three chunkservers report room: before that,
// files get fewer copies than they should.
func (m *moosefs) spaceReported() bool {
	out, err := exec.Command("mfscli", "-H", m.master(), "-SCS", "-s", "|").Output()
	if err != nil {
		return false
	}
	n := 0
	for _, line := range strings.Split(string(out), "\n") {
		f := strings.Split(line, "|")
		if len(f) > 9 && f[9] != "" && f[9] != "0" && f[9][0] >= '1' && f[9][0] <= '9' {
			n++
		}
	}
	return n >= 3
}

func (m *moosefs) remount(ctx context.Context) error {
	unmount(m.mnt(), m.mount)
	var err error
	m.mount, err = daemon(filepath.Join(m.root, "mount.log"), "mfsmount", "-f", m.mnt(), "-o", "mfsnice=0,mfsmaster="+m.master())
	if err != nil {
		return err
	}
	if err := harness.Await(ctx, "mount of "+m.mnt(), func() bool { return harness.IsMountPoint(m.mnt()) }); err != nil {
		return err
	}
	return os.MkdirAll(m.dir(), 0o755)
}

func (m *moosefs) client() int { return pid(m.mount) }

func (m *moosefs) stop() { unmount(m.mnt(), m.mount) }
