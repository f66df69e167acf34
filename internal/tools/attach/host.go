// Package attach runs NBD servers in the background, one for each image that is attached to this host.
// It implements `ashlar image attach` and the related commands.
//
// The commands and the servers share only files. See "Attachments" in docs/internals/format/image.md.
package attach

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// DefaultDir holds the sockets and the state of the attachments.
	DefaultDir = "/run/ashlar-nbd"
	// EnvDir is the environment variable that replaces DefaultDir.
	EnvDir = "ASHLAR_ATTACH_DIR"

	pollEvery = 10 * time.Millisecond
)

// The files of an attachment, by suffix.
const (
	specFile    = ".json"
	clientsFile = ".clients"
	logFile     = ".log"
)

// Each attachment locks its own byte of these files, so no lock file is ever deleted.
const (
	commandLocks = "commands.lock" // held while the attachment is changed
	serverLocks  = "servers.lock"  // held by its server
)

// Host is the set of attachments of this machine. A process must not call its methods concurrently,
// because they use POSIX record locks.
type Host struct {
	dir     string
	systemd bool
}

// Local returns the attachments that the environment selects.
func Local() (*Host, error) {
	dir, err := filepath.Abs(cmp.Or(os.Getenv(EnvDir), DefaultDir))
	_, noSystemd := os.Stat("/run/systemd/system") // see sd_booted(3)
	return &Host{dir: dir, systemd: noSystemd == nil && dir == DefaultDir}, err
}

func (h *Host) stateDir() string { return filepath.Join(h.dir, ".state") }

// slot is the place of one attachment, which its socket identifies.
type slot struct {
	*Host
	id int64
}

func (h *Host) slot(socket string) slot {
	sum := sha256.Sum256([]byte(socket))
	return slot{h, int64(binary.BigEndian.Uint64(sum[:]) >> 4)}
}

func (s slot) name() string { return fmt.Sprintf("%015x", s.id) }

func (s slot) path(suffix string) string { return filepath.Join(s.stateDir(), s.name()+suffix) }

func (s slot) write(suffix string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return config.WriteFile(s.path(suffix), b, 0o600)
}

// readJSON leaves v unchanged if the file does not exist.
func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return ignoreMissing(err)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return cmderr.Hintf(ashlar.E("read", ashlar.Corrupt, path, err), "stop the clients of this attachment, and delete the file")
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return explainPermission(err)
}

func explainPermission(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return cmderr.Hintf(err, "run the command as root, or set %s to a directory of your own", EnvDir)
	}
	return err
}

// lock waits for the slot's byte of a lock file. Closing the result releases the lock.
func (s slot) lock(ctx context.Context, file string) (*os.File, error) {
	if err := cmp.Or(os.MkdirAll(s.dir, 0o755), os.MkdirAll(s.stateDir(), 0o700)); err != nil {
		return nil, explainPermission(err)
	}
	f, err := os.OpenFile(filepath.Join(s.stateDir(), file), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, explainPermission(err)
	}
	for {
		err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: s.id, Len: 1})
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, unix.EAGAIN) || !clock.Sleep(ctx, clock.Real, pollEvery) {
			return nil, errors.Join(fmt.Errorf("cannot lock %s: %w", f.Name(), err), f.Close())
		}
	}
}

// serverPID returns the process of the running server, or 0. A server would lose its lock by calling it.
func (s slot) serverPID() (int, error) {
	f, err := os.Open(filepath.Join(s.stateDir(), serverLocks))
	if err != nil {
		return 0, ignoreMissing(err)
	}
	defer f.Close()
	l := unix.Flock_t{Type: unix.F_WRLCK, Start: s.id, Len: 1}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &l); err != nil || l.Type == unix.F_UNLCK {
		return 0, err
	}
	if l.Pid <= 0 {
		return 0, errors.New("the NBD server runs in another PID namespace; run the command there")
	}
	return int(l.Pid), nil
}

// poll reports whether done returned true within the limit.
func poll(ctx context.Context, limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !done() {
		if !clock.Sleep(ctx, clock.Real, pollEvery) {
			return false
		}
	}
	return true
}
