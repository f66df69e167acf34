package device

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/rpc"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	// processName, as the name that a binary is called by, makes it a device.
	processName = "ashlar-test-device"
	service     = "Device"
	// imageName is the file with the disk's content.
	imageName = "disk"
	// servedName is where FUSE has what loop devices have behind them.
	servedName = "served"
)

// A device is this binary, begun anew, so that whatever test imports the package has it.
func init() {
	if len(os.Args) == 3 && os.Args[0] == processName {
		os.Exit(serve(os.Args[1], os.Args[2]))
	}
}

// server is the process of a device.
type server struct {
	dir    string
	o      Options
	store  *store
	served string
	fuse   *fuse.Server
	root   *fs.Inode

	power sync.Mutex // guards gate, which Cut and Mend need whatever else hangs
	gate  *gate

	mu    sync.Mutex // one thing at a time is done to the file system
	file  *file      // of the loop device that is mounted; nil: none is
	files int
}

// serve does what it is asked on a pipe until that is closed, and then lets go of all.
func serve(dir, options string) int {
	s := &server{dir: dir, served: filepath.Join(dir, servedName), gate: newGate()}
	r := rpc.NewServer()
	err := errors.Join(json.Unmarshal([]byte(options), &s.o), r.RegisterName(service, s))
	if err == nil {
		go s.untilTold()
		r.ServeConn(pipes{hangUp{os.Stdin, s}, os.Stdout})
		err = s.close()
	}
	if err != nil {
		slog.Error("the device ends", "err", err)
		return 1
	}
	return 0
}

// untilTold ends all faults when the owner is killed, so that the last of its threads
// can end, too, and with it the pipe. If that stays open somebody else wants an end.
func (s *server) untilTold() {
	told := make(chan os.Signal, 1)
	signal.Notify(told, syscall.SIGTERM)
	<-told
	s.letGo()
	time.AfterFunc(idleTimeout, func() {
		slog.Error("the device ends, and its owner lives", "err", s.close())
		os.Exit(1)
	})
}

// letGo ends all faults.
func (s *server) letGo() {
	s.current().mend()
	_ = thaw(s.o.Target) // it need not be frozen
}

// hangUp ends all faults when the owner is gone: what is asked waits for them, and
// the server for what is asked.
type hangUp struct {
	io.ReadCloser
	s *server
}

func (h hangUp) Read(p []byte) (int, error) {
	n, err := h.ReadCloser.Read(p)
	if err != nil {
		h.s.letGo()
	}
	return n, err
}

func (s *server) current() *gate {
	s.power.Lock()
	defer s.power.Unlock()
	return s.gate
}

// Break, Mend, Hit and Flushes do what those of Device do.
func (s *server) Break(f Fault, _ *int) error {
	s.current().fault(f)
	return nil
}

// Mend ends the faults of requests.
func (s *server) Mend(_ int, hit *int) error {
	*hit = s.current().mend()
	return nil
}

// Hit counts requests that were hit.
func (s *server) Hit(_ int, n *int) error {
	*n, _ = s.current().counts()
	return nil
}

// Flushes counts flushes.
func (s *server) Flushes(_ int, n *int) error {
	_, *n = s.current().counts()
	return nil
}

// Cut takes the power away. The next gate is for the next loop device.
func (s *server) Cut(seed uint64, _ *int) error {
	s.current().cut()
	return s.store.cut(rand.New(rand.NewPCG(seed, 0)))
}

// Format makes the file system and serves it.
func (s *server) Format(int, *int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := format(filepath.Join(s.dir, imageName), &s.o); err != nil {
		return err
	}
	var err error
	if s.store, err = openStore(s.dir); err != nil {
		return err
	}
	if err := os.MkdirAll(s.served, 0o700); err != nil {
		return err
	}
	root := &fs.Inode{}
	s.fuse, err = fs.Mount(s.served, root, &fs.Options{MountOptions: fuse.MountOptions{
		DirectMountStrict: true, FsName: processName, Name: processName, MaxWrite: requestMax, DisableXAttrs: true, DisableSplice: true,
	}})
	s.root = root
	return err
}

// format makes an image with a file system.
func format(image string, o *Options) error {
	f, err := os.Create(image)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(o.Size), f.Close()); err != nil {
		return err
	}
	args := map[string][]string{ // small: all of it is written
		"ext4":  {"-q", "-F", "-b", strconv.Itoa(sector), "-m", "0", "-N", "8192", "-J", "size=16", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0"},
		"xfs":   {"-q", "-f", "-K", "-s", "size=" + strconv.Itoa(sector)},
		"btrfs": {"-q", "-f", "-K"},
	}[o.FileSystem]
	out, err := exec.Command("mkfs."+o.FileSystem, append(args, image)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mkfs.%s: %w: %s", o.FileSystem, err, out)
	}
	return nil
}

// Times until the file system and the loop device let go.
const (
	idleTimeout = 10 * time.Second
	pollEvery   = 10 * time.Millisecond
)

// Mount mounts what the disk has.
func (s *server) Mount(int, *int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.unmount(); err != nil {
		return err
	}
	size, err := s.store.size()
	if err != nil {
		return err
	}
	s.power.Lock()
	s.gate = newGate()
	f := &file{store: s.store, gate: s.gate, size: size, released: make(chan struct{})}
	s.power.Unlock()
	s.files++
	name := strconv.Itoa(s.files)
	s.root.AddChild(name, s.root.NewPersistentInode(context.Background(), f, fs.StableAttr{Mode: syscall.S_IFREG, Ino: uint64(s.files) + 1}), true)
	loop, err := attach(filepath.Join(s.served, name))
	if err != nil {
		return err
	}
	defer syscall.Close(loop.fd) // the mount keeps it
	s.file = f
	if err := mount(loop.name, &s.o); err != nil {
		s.file = nil
		return err
	}
	return tidy(s.o.Target)
}

// Unmount unmounts it.
func (s *server) Unmount(int, *int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unmount()
}

// unmount waits until files are closed and the loop device is free. mu must be held.
func (s *server) unmount() error {
	if s.file == nil {
		return nil
	}
	_ = thaw(s.o.Target) // it need not be frozen
	if err := poll(idleTimeout, func() error { return syscall.Unmount(s.o.Target, 0) }); err != nil {
		return fmt.Errorf("unmount %s: %w", s.o.Target, err)
	}
	return s.wait()
}

// wait waits until the loop device is free. mu must be held.
func (s *server) wait() error {
	select {
	case <-s.file.released:
		s.file = nil
		return nil
	case <-time.After(idleTimeout):
		return fmt.Errorf("%s is unmounted, and in use: another mount namespace has a copy of the mount", s.o.Target)
	}
}

// close lets go of everything, whatever state it is in.
func (s *server) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.unmount()
	if err != nil {
		s.current().cut() // what uses it ends with errors
		err = errors.Join(err, syscall.Unmount(s.o.Target, syscall.MNT_DETACH))
		if s.file != nil {
			err = errors.Join(err, s.wait())
		}
	}
	if s.fuse == nil {
		return err
	}
	if e := s.fuse.Unmount(); e != nil {
		err = errors.Join(err, e, syscall.Unmount(s.served, syscall.MNT_DETACH))
	}
	return errors.Join(err, s.store.close())
}

// Shutdown, Freeze, Thaw, Fill and Empty do what those of Device do.
func (s *server) Shutdown(int, *int) error {
	if s.o.FileSystem != "btrfs" {
		return shutdown(s.o.Target)
	}
	s.current().fault(Fault{Writes: true, Flushes: true})
	err := commit(s.o.Target)
	s.current().mend()
	if err == nil {
		return errors.New("a commit that could not be written went well")
	}
	return nil
}

// Freeze freezes the file system.
func (s *server) Freeze(int, *int) error { return freeze(s.o.Target) }

// Thaw thaws it.
func (s *server) Thaw(int, *int) error { return thaw(s.o.Target) }

// Forget drops pages.
func (s *server) Forget(int, *int) error { return forget(s.o.Target) }

// Fill fills it.
func (s *server) Fill(int, *int) error { return fill(s.o.Target) }

// Empty removes what Fill made.
func (s *server) Empty(int, *int) error { return empty(s.o.Target) }
