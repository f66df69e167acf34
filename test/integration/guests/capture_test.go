//go:build integration

package guests

import (
	"bytes"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// overhear returns the frames that pass the interfaces of this machine while f runs. What a guest is told is not among them.
func overhear(t *testing.T, g *Guest, f func()) []byte {
	t.Helper()
	const everything, last = unix.ETH_P_ALL << 8, "the capture ends here" // the former in the network's order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, everything)
	if err != nil {
		t.Fatal(err)
	}
	socket := os.NewFile(uintptr(fd), "capture")
	defer socket.Close()
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 256<<20); err != nil {
		t.Fatal(err)
	}
	f()
	g.Run("echo %s >/dev/udp/%s/9", last, Host)
	socket.SetReadDeadline(time.Now().Add(slow))
	var all []byte
	for frame := make([]byte, 1<<17); !bytes.Contains(frame[:128], []byte(last)); {
		n, err := socket.Read(frame)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, frame[:n]...)
	}
	if stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS); err != nil || stats.Drops > 0 {
		t.Fatalf("the capture is not whole: %+v, %v", stats, err)
	}
	return all
}

// confides has a guest write, list and read a file in a directory by a shell, and checks whether its name and its
// contents can be overheard.
func (s *site) confides(g *Guest, shell, dir string, hidden bool) {
	s.t.Helper()
	const name, contents, size = "name-of-a-plan", "contents-of-a-plan", 1200001
	heard := overhear(s.t, g, func() {
		g.Run(`%s -ec 'cd %s; all() { yes %s | head -c %d; }; all >%[5]s; ls | grep %[5]s; cmp <(all) <(dd if=%[5]s iflag=direct bs=1M); rm %[5]s'`,
			shell, dir, contents, size, name)
	})
	if len(heard) < 2*size {
		s.t.Errorf("%s: only %d bytes were overheard", dir, len(heard))
	}
	for _, text := range []string{name, contents} {
		if found := bytes.Contains(heard, []byte(text)); found == hidden {
			s.t.Errorf("%s: is %q on the wire? %v", dir, text, found)
		}
	}
}
