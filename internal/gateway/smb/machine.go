//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/samba"
)

// inspectSamba checks that the machine can run Samba, and notes which Samba it has.
func (in *instance) inspectSamba(ctx context.Context) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("the node must run as root to serve SMB")
	}
	if err := installed(in.server.Realm != ""); err != nil {
		return err
	}
	// The files come first, so that an update between the two steps is noticed.
	if in.programs, err = statPrograms("smbd", "ctdbd"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, toolMax)
	defer cancel()
	if in.build, err = samba.Installed(ctx); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("smbd did not print its version within %v: check whether the machine is overloaded", toolMax)
		}
		return fmt.Errorf("cannot run Samba; complete the update of its packages, or reinstall them: %w", err)
	}
	if in.build.CTDBSocket == "" {
		return fmt.Errorf("the installed Samba %s was built without cluster support: install a build that has it", in.build.Version)
	}
	return nil
}

// ctdbRunDirs returns the directories for ctdbd's sockets and PID file, which its masked systemd unit would
// create. Since Samba 4.25 they are subdirectories of Samba's own directories.
func ctdbRunDirs(b samba.Build) []string {
	return []string{filepath.Dir(b.CTDBSocket), filepath.Join(b.PIDDir, "ctdb"), "/run/ctdb", "/run/samba/ctdb"}
}

// claimMachine makes sure that no other gateway or service runs Samba on this machine, until the file is closed.
func claimMachine(ctx context.Context, build samba.Build, domain bool) (*os.File, error) {
	if err := openDirs(filepath.Dir(runDir), runDir, volumesDir, viewsDir, deniedLinksDir); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(runDir+"/claim", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err = errors.New("another gateway on this machine already serves SMB"); unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		err = alone(ctx, build, domain)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// openDirs makes directories that all may pass, whatever the umask.
func openDirs(dirs ...string) (err error) {
	for _, d := range dirs {
		err = errors.Join(err, os.MkdirAll(d, 0o755), os.Chmod(d, 0o755))
	}
	return err
}

func installed(domain bool) error {
	programs, packages := []string{"smbd", "ctdbd", "ctdb", "net", "smbcontrol", "smbstatus", "testparm"}, "samba samba-vfs-modules ctdb"
	if domain {
		programs, packages = append(programs, "winbindd", "wbinfo"), packages+" winbind libnss-winbind"
	}
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			return fmt.Errorf("%s is not installed: install ashlar-smb, or the packages %s", p, packages)
		}
	}
	return nil
}

// alone refuses a machine on which the distribution's own services run.
func alone(ctx context.Context, build samba.Build, domain bool) error {
	const advice = "the machine runs its own %[1]s: stop it with `systemctl mask --now %[1]s`"
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", ":445")
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("port 445 is in use, possibly because "+advice, "smbd")
	}
	if err != nil {
		return err
	}
	defer ln.Close()
	sockets := map[string]string{"ctdb": build.CTDBSocket}
	if domain {
		sockets["winbind"] = winbindSocket
	}
	for unit, socket := range sockets {
		if conn, err := new(net.Dialer).DialContext(ctx, "unix", socket); err == nil {
			return errors.Join(fmt.Errorf(advice, unit), conn.Close())
		}
	}
	return nil
}

// accounts returns the numbers of those users that the machine knows, by whatever nsswitch.conf names.
func accounts(ctx context.Context, users []admin.SMBUser) (map[string]uint32, error) {
	var names []string
	for _, u := range users {
		names = append(names, u.Name)
	}
	return lookUpIDs(ctx, "passwd", names)
}

// lookUpIDs returns the IDs of those names that a database of getent(1) has.
func lookUpIDs(ctx context.Context, database string, names []string) (map[string]uint32, error) {
	const someUnknown = 2 // getent(1)
	found := map[string]uint32{}
	if len(names) == 0 {
		return found, nil
	}
	out, err := tool(ctx, append([]string{"getent", database, "--"}, names...)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == someUnknown {
		err = nil
	}
	for line := range strings.Lines(out) {
		if f := strings.Split(line, ":"); len(f) > 2 {
			if uid, err := strconv.ParseUint(f[2], 10, 32); err == nil {
				found[f[0]] = uint32(uid)
			}
		}
	}
	return found, err
}
