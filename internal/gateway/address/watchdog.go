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

// The addresses of a killed process would stay until their lifetimes end, seconds after other gateways may have taken
// them. Its sockets would close at once, so clients would reconnect and be refused. A second process, the watchdog,
// therefore also holds the sockets open, and removes the addresses as soon as the first process is gone. It receives
// these messages, and acts when their stream ends:
//
//	add ADDRESS/LENGTH INTERFACE
//	remove ADDRESS/LENGTH INTERFACE
//	hold NUMBER                       with a socket
//	free NUMBER

const (
	// watchdogEnv tells a process that it is the watchdog.
	watchdogEnv = "ASHLAR_ADDRESS_GUARD"
	// watchdogName is the watchdog's name in the process list.
	watchdogName = "ashlar address guard"
	// watchdogTimeout is how long the watchdog may take to accept a message.
	watchdogTimeout = time.Second
	// watchdogTickleApart is the pause before each of the watchdog's tickles. A client answers only two per second, so
	// an earlier tickle would make it ignore the next owner's.
	watchdogTickleApart = time.Second
	watchdogTickles     = 3
)

// watchdog controls the watchdog process, which is started for the first address.
type watchdog struct {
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

// errWatchdog prevents a watchdog from starting another. A program that does not call IsWatchdog first would do so
// without end.
var errWatchdog = errors.New("cannot start the floating address watchdog: this program does not call address.IsWatchdog at startup")

// start starts the process, unless it runs. mu must be held.
func (w *watchdog) start() error {
	if w.cmd != nil {
		return nil
	}
	if IsWatchdog() {
		return errWatchdog
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), watchdogName), os.NewFile(uintptr(pair[1]), watchdogName)
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return errors.Join(err, theirs.Close())
	}
	c := exec.Command("/proc/self/exe")
	c.Args, c.Dir, c.Env, c.Stdin = []string{watchdogName}, "/", []string{watchdogEnv + "=1"}, theirs
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(c.Start(), theirs.Close()); err != nil {
		return errors.Join(err, conn.Close())
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil { // a signal before it listens would end it
		return errors.Join(err, conn.Close(), c.Wait())
	}
	w.conn, w.cmd, w.told = conn.(*net.UnixConn), c, map[netip.Prefix]bool{}
	for number := range w.sockets {
		w.sendSocket(number)
	}
	return nil
}

// send sends a message if the watchdog runs. It ends a watchdog that does not accept the message, which would otherwise
// hold sockets forever. The next renewal of an address starts a new watchdog. mu must be held.
func (w *watchdog) send(rights []byte, words ...any) error {
	if w.cmd == nil {
		return nil
	}
	err := w.conn.SetWriteDeadline(time.Now().Add(watchdogTimeout))
	if err == nil {
		_, _, err = w.conn.WriteMsgUnix(fmt.Appendln(nil, words...), rights, nil)
	}
	if err != nil {
		err = errors.Join(err, w.cmd.Process.Kill(), w.end())
	}
	return err
}

// tell tells the watchdog whether it must remove an address.
func (w *watchdog) tell(a *admin.Address, has bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.told[a.Net] == has {
		return nil
	}
	if !has {
		delete(w.told, a.Net)
		return w.send(nil, "remove", a.Net, a.Interface)
	}
	if err := w.start(); err != nil || w.cmd == nil {
		return err
	}
	w.told[a.Net] = true
	return w.send(nil, "add", a.Net, a.Interface)
}

// hold has a socket stay open until free is called, or this process and its addresses are gone.
func (w *watchdog) hold(s heldSocket) (free func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sockets == nil {
		w.sockets = map[uint64]heldSocket{}
	}
	w.last++
	number := w.last
	w.sockets[number] = s
	w.sendSocket(number)
	return sync.OnceFunc(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.sockets, number)
		_ = w.send(nil, "free", number) // or it holds nothing any more
	})
}

// sendSocket sends a socket to the watchdog, unless the socket is closed. mu must be held.
func (w *watchdog) sendSocket(number uint64) {
	_ = w.sockets[number].Control(func(fd uintptr) {
		_ = w.send(unix.UnixRights(int(fd)), "hold", number) // otherwise the next watchdog gets it
	})
}

// each calls f for the connections that are held of an address.
func (w *watchdog) each(addr netip.Addr, f func(fd int)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.sockets {
		if s.by == addr {
			_ = s.Control(func(fd uintptr) { f(int(fd)) }) // or it is closed
		}
	}
}

// stop ends the watchdog, which removes the remaining addresses.
func (w *watchdog) stop() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cmd == nil {
		return nil
	}
	return w.end()
}

// end waits until the watchdog has exited. mu must be held.
func (w *watchdog) end() error {
	err := errors.Join(w.conn.Close(), w.cmd.Wait())
	w.conn, w.cmd, w.told = nil, nil, nil
	return err
}

// IsWatchdog reports whether this process was started as the watchdog. If so, it must call RunWatchdog and do nothing
// else.
func IsWatchdog() bool { return os.Getenv(watchdogEnv) != "" }

// RunWatchdog waits until the watched process has ended, and removes its addresses.
func RunWatchdog() error {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT) // they are for that process
	if _, err := os.Stdin.WriteString("."); err != nil {
		return err
	}
	w := watchedProcess{map[admin.Address]bool{}, map[string]int{}}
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
	for range watchdogTickles {
		clock.Sleep(context.Background(), clock.Real, watchdogTickleApart)
		for addr, all := range stranded {
			err = errors.Join(err, tickle(addr, all))
		}
	}
	return err
}

// watchedProcess has the addresses and sockets of the process that the watchdog watches.
type watchedProcess struct {
	addresses map[admin.Address]bool
	sockets   map[string]int // descriptors by number
}

// follow reads messages until their end.
func (p *watchedProcess) follow() error {
	text, control := make([]byte, 1<<8), make([]byte, unix.CmsgSpace(4))
	for {
		n, m, _, _, err := unix.Recvmsg(unix.Stdin, text, control, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || n == 0 {
			return os.NewSyscallError("recvmsg", err)
		}
		if err := p.note(strings.Fields(string(text[:n])), control[:m]); err != nil {
			return err
		}
	}
}

func (p *watchedProcess) note(words []string, control []byte) error {
	switch {
	case len(words) == 3:
		n, err := netip.ParsePrefix(words[1])
		if err != nil {
			return err
		}
		a := admin.Address{Net: n, Interface: words[2]}
		if p.addresses[a] = true; words[0] == "remove" {
			delete(p.addresses, a)
		}
	case len(words) == 2 && words[0] == "hold":
		messages, _ := unix.ParseSocketControlMessage(control) // none if descriptors have run out
		for i := range messages {
			if fds, _ := unix.ParseUnixRights(&messages[i]); len(fds) > 0 {
				p.sockets[words[1]] = fds[0]
			}
		}
	case len(words) == 2 && words[0] == "free":
		if fd, ok := p.sockets[words[1]]; ok {
			delete(p.sockets, words[1])
			_ = unix.Close(fd) // it is gone whatever this says
		}
	default:
		return fmt.Errorf("the floating address watchdog received the unknown command %q (a bug in Ashlar)", words)
	}
	return nil
}
