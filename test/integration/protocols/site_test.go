//go:build integration

package protocols

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// site is three nodes that serve every protocol at one floating address, and a client machine.
type site struct {
	*testing.T
	*address.Machines
	addr netip.Addr
	env  []string // of scripts
	// mountFlags and nbdFlags are further flags of the mounts and of the NBD server.
	mountFlags, nbdFlags string
}

func startSite(t *testing.T) *site {
	harness.Require(t, harness.Root, harness.FUSE, "ctdbd", "smbclient", "qemu-io", "qemu-img", "curl")
	m := address.StartMachines(t, map[string]string{"/var/lib/samba": "", "/var/cache/samba": "", "/etc/samba": ""}, func(m address.Machine) error {
		return m.Command(t.Context(), "sh", "-ec", "mkdir /var/log/samba /var/lib/samba/private; touch /etc/samba/smb.conf").Run()
	})
	s := &site{T: t, Machines: m, addr: m.Floating(100)}
	s.env = []string{"ADDRESS=" + s.addr.String(), "TARGET=iqn.2026-01.com.example:disk", fmt.Sprint("SIZE=", pieceSize)}
	s.eventually("ashlar status --wait; ashlar volume create main")
	return s
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) command(ctx context.Context, script string) *exec.Cmd {
	cmd := s.Client.Command(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.Client.Dir, append(cmd.Env, s.env...), time.Second
	return cmd
}

// run runs a script on the client machine and returns its standard output.
func (s *site) run(ctx context.Context, script string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, harness.HangTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := s.command(ctx, script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s%.500q", script, err, &stderr, out)
	}
	return out, nil
}

// sh runs a script that must succeed.
func (s *site) sh(script string) []byte {
	s.Helper()
	out, err := s.run(s.Context(), script)
	s.check(err)
	return out
}

// eventually waits until a script succeeds.
func (s *site) eventually(script string) {
	s.Helper()
	harness.EventuallySucceeds(s, "the script succeeds", func() error {
		_, err := s.run(s.Context(), script)
		return err
	})
}

// serve runs a program on the client machine until the test ends.
func (s *site) serve(name, program string) *harness.Process {
	s.Helper()
	p, err := harness.StartProcess(s.command(context.WithoutCancel(s.Context()), "exec "+program), filepath.Join(s.Client.Dir, "..", name+".log"))
	s.check(err)
	s.Cleanup(func() { p.Stop(syscall.SIGTERM) })
	return p
}

// mount mounts the volume until the test ends, and returns a path to the mount point.
func (s *site) mount() string {
	s.Helper()
	dir, err := os.MkdirTemp(s.Client.Dir, "mount-")
	s.check(err)
	p := s.serve(filepath.Base(dir), "ashlar mount --foreground main "+dir+" "+s.mountFlags)
	dir = fmt.Sprintf("/proc/%d/root%s", p.PID, dir) // Each command has its own mount namespace.
	harness.Eventually(s, "the volume is mounted", func() bool { return harness.IsMountPoint(dir) })
	return dir
}

func (s *site) leader() address.Machine {
	s.Helper()
	var status report.Status
	s.check(json.Unmarshal(s.sh("ashlar status --wait -json"), &status))
	i := slices.IndexFunc(s.Nodes, func(m address.Machine) bool { return m.Name == status.Leader })
	if i < 0 {
		s.Fatalf("the leader %q is not a node", status.Leader)
	}
	return s.Nodes[i]
}
