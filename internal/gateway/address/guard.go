//go:build linux

package address

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// When a process is killed its addresses would stay until their lifetimes end, seconds after
// others may have them, and its sockets would be closed at once: clients would connect again and be
// refused. A second process, the guard, has the sockets open too, and removes the addresses as soon as
// the first is gone. It is told by messages, and acts at their end:
//
//	add ADDRESS/LENGTH INTERFACE
//	remove ADDRESS/LENGTH INTERFACE
//	hold NUMBER                       with a socket
//	free NUMBER

const (
	// guardEnv tells a process that it is the guard.
	guardEnv = "ASHLAR_ADDRESS_GUARD"
	// guardName is what the list of processes calls it.
	guardName = "ashlar address guard"
	// guardTimeout is how long a guard may take to make room for a message.
	guardTimeout = time.Second
	// guardTickleApart is the pause before each of the guard's tickles. A client answers only two per
	// second, so an earlier tickle would make it ignore the next owner's.
	guardTickleApart = time.Second
	guardTickles     = 3
)

// guard is what the process has of its guard, which is started for the first address.
type guard struct {
	mu      sync.Mutex
	conn    *net.UnixConn
	cmd     *exec.Cmd
	told    map[netip.Prefix]bool // of what is to be removed
	sockets map[uint64]heldSocket // by number
	last    uint64                // of those numbers
}

// heldSocket is a listener, or a connection that came by an address.
type heldSocket struct {
	syscall.RawConn
	by netip.Addr
}

// errGuard is of a guard that would start another: a program that does not ask IsGuard first
// would do so for ever.
var errGuard = errors.New("cannot start the floating address watchdog: this program does not call address.IsGuard at startup")

// start starts the process, unless it runs. mu must be held.
func (g *guard) start() error {
	if g.cmd != nil {
		return nil
	}
	if IsGuard() {
		return errGuard
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), guardName), os.NewFile(uintptr(pair[1]), guardName)
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return errors.Join(err, theirs.Close())
	}
	c := exec.Command("/proc/self/exe")
	c.Args, c.Dir, c.Env, c.Stdin = []string{guardName}, "/", []string{guardEnv + "=1"}, theirs
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(c.Start(), theirs.Close()); err != nil {
		return errors.Join(err, conn.Close())
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil { // a signal before it listens would end it
		return errors.Join(err, conn.Close(), c.Wait())
	}
	g.conn, g.cmd, g.told = conn.(*net.UnixConn), c, map[netip.Prefix]bool{}
	for number := range g.sockets {
		g.pass(number)
	}
	return nil
}

// send sends a message if there is a guard. One that does not take it is ended: it would hold sockets
// for ever. The next renewal of an address starts another. mu must be held.
func (g *guard) send(rights []byte, words ...any) error {
	if g.cmd == nil {
		return nil
	}
	err := g.conn.SetWriteDeadline(time.Now().Add(guardTimeout))
	if err == nil {
		_, _, err = g.conn.WriteMsgUnix(fmt.Appendln(nil, words...), rights, nil)
	}
	if err != nil {
		err = errors.Join(err, g.cmd.Process.Kill(), g.end())
	}
	return err
}

// tell tells the guard what is there to be removed, or no more.
func (g *guard) tell(a *admin.Address, has bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.told[a.Net] == has {
		return nil
	}
	if !has {
		delete(g.told, a.Net)
		return g.send(nil, "remove", a.Net, a.Interface)
	}
	if err := g.start(); err != nil || g.cmd == nil {
		return err
	}
	g.told[a.Net] = true
	return g.send(nil, "add", a.Net, a.Interface)
}

// hold has a socket stay open until free is called, or this process and its addresses are gone.
func (g *guard) hold(s heldSocket) (free func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sockets == nil {
		g.sockets = map[uint64]heldSocket{}
	}
	g.last++
	number := g.last
	g.sockets[number] = s
	g.pass(number)
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.sockets, number)
		_ = g.send(nil, "free", number) // or it holds nothing any more
	})
}

// pass gives the guard a socket, unless that is closed. mu must be held.
func (g *guard) pass(number uint64) {
	_ = g.sockets[number].Control(func(fd uintptr) {
		_ = g.send(unix.UnixRights(int(fd)), "hold", number) // or the next guard gets it
	})
}

// each calls f for the connections that are held of an address.
func (g *guard) each(addr netip.Addr, f func(fd int)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.sockets {
		if s.by == addr {
			_ = s.Control(func(fd uintptr) { f(int(fd)) }) // or it is closed
		}
	}
}

// stop ends the guard, which removes what is left.
func (g *guard) stop() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cmd == nil {
		return nil
	}
	return g.end()
}

// end waits for the end of the guard. mu must be held.
func (g *guard) end() error {
	err := errors.Join(g.conn.Close(), g.cmd.Wait())
	g.conn, g.cmd, g.told = nil, nil, nil
	return err
}

// IsGuard tells whether this process was started as the guard: it does what RunGuard does,
// and nothing else.
func IsGuard() bool { return os.Getenv(guardEnv) != "" }

// RunGuard waits for the end of the process that has addresses, and removes them.
func RunGuard() error {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT) // they are for that process
	if _, err := os.Stdin.WriteString("."); err != nil {
		return err
	}
	w := ward{map[admin.Address]bool{}, map[string]int{}}
	err := w.follow()
	stranded := map[netip.Addr][]state.AddressClient{}
	for a := range w.addresses {
		removeErr := remove(&a)
		all, listErr := clientsOf(&a)
		if err = errors.Join(err, removeErr, listErr); len(all) > 0 {
			stranded[a.Net.Addr()] = all
		}
	}
	for _, fd := range w.sockets {
		abandon(fd)
		_ = unix.Close(fd) // A restarted gateway needs the ports.
	}
	return errors.Join(err, tickleStranded(stranded))
}

// tickleStranded makes the clients of a killed gateway notice that their connections are gone. The
// next owner of the address does that too, but it knows nothing of the newest connections. An HTTP
// client that waits for a response on such a connection would otherwise wait for its own timeout.
func tickleStranded(stranded map[netip.Addr][]state.AddressClient) (err error) {
	if len(stranded) == 0 {
		return nil
	}
	for range guardTickles {
		clock.Sleep(context.Background(), clock.Real, guardTickleApart)
		for addr, all := range stranded {
			err = errors.Join(err, tickle(addr, all))
		}
	}
	return err
}

// ward is what the guard knows of the process.
type ward struct {
	addresses map[admin.Address]bool
	sockets   map[string]int // descriptors by number
}

// follow reads messages until their end.
func (w *ward) follow() error {
	text, control := make([]byte, 1<<8), make([]byte, unix.CmsgSpace(4))
	for {
		n, m, _, _, err := unix.Recvmsg(unix.Stdin, text, control, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || n == 0 {
			return os.NewSyscallError("recvmsg", err)
		}
		if err := w.note(strings.Fields(string(text[:n])), control[:m]); err != nil {
			return err
		}
	}
}

func (w *ward) note(words []string, control []byte) error {
	switch {
	case len(words) == 3:
		n, err := netip.ParsePrefix(words[1])
		if err != nil {
			return err
		}
		a := admin.Address{Net: n, Interface: words[2]}
		if w.addresses[a] = true; words[0] == "remove" {
			delete(w.addresses, a)
		}
	case len(words) == 2 && words[0] == "hold":
		messages, _ := unix.ParseSocketControlMessage(control) // none if descriptors have run out
		for i := range messages {
			if fds, _ := unix.ParseUnixRights(&messages[i]); len(fds) > 0 {
				w.sockets[words[1]] = fds[0]
			}
		}
	case len(words) == 2 && words[0] == "free":
		if fd, ok := w.sockets[words[1]]; ok {
			delete(w.sockets, words[1])
			_ = unix.Close(fd) // it is gone whatever this says
		}
	default:
		return fmt.Errorf("the floating address watchdog received the unknown command %q (a bug in Ashlar)", words)
	}
	return nil
}
