//go:build integration

package trust

import (
	"bytes"
	endian "encoding/binary"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// capture has every packet of a network that is the test's own.
type capture struct {
	t  *testing.T
	fd int
}

// startCapture records the packets of the network namespace of this process.
func startCapture(t *testing.T) *capture {
	c := &capture{t: t}
	var err error
	ip := endian.NativeEndian.Uint16(endian.BigEndian.AppendUint16(nil, unix.ETH_P_IP))
	c.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(ip))
	c.check(err)
	t.Cleanup(func() { unix.Close(c.fd) })
	c.check(unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 512<<20))
	return c
}

func (c *capture) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// packets returns those since the last call.
func (c *capture) packets() (all []byte) {
	buf := make([]byte, 1<<20)
	for {
		n, err := unix.Read(c.fd, buf)
		if err == unix.EAGAIN {
			break
		}
		c.check(err)
		all = append(all, buf[:n]...)
	}
	stats, err := unix.GetsockoptTpacketStats(c.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	if c.check(err); stats.Drops > 0 {
		c.t.Fatalf("%d packets were missed", stats.Drops)
	}
	return all
}

func TestTheWireShowsNoNamesAndContentsOnlyUnlessEncrypted(t *testing.T) {
	const size = 1 << 20 // of a file; every name has "private" in it
	if !harness.IsolateTest(t) {
		return
	}
	network := startCapture(t)
	a, b, c := newMachine(t, "private-a"), newMachine(t, "private-b"), newMachine(t, "private-c")
	a.sh(a.install("--masters private-a=" + a.addr + ",private-b=" + b.addr + ",private-c=" + c.addr))
	a.start()
	never := []string{"private", a.sh("cat etc/secret")}
	for _, m := range []*machine{b, c} {
		token := a.sh("ashlar node token")
		never = append(never, token)
		m.sh(m.install("--join " + token))
		m.start()
	}
	for _, m := range []*machine{a, b, c} {
		m.serves()
	}
	a.sh("ashlar status --wait --timeout 1m; ashlar volume create private-volume")
	usual, careful := a.keyFor("private-usual", ""), a.keyFor("private-careful", "--encrypt")

	// look runs a command that moves a file, and looks at all that was sent since the last.
	look := func(m *machine, line, content string, readable bool) {
		t.Helper()
		network.check(os.WriteFile(m.dir+"/file", []byte(strings.Repeat(content, size/len(content)+1)), 0o600))
		m.sh(line)
		seen := network.packets()
		for _, word := range never {
			if i := bytes.Index(seen, []byte(word)); i >= 0 {
				t.Errorf("on the wire: %q", seen[max(i-80, 0):i+len(word)])
			}
		}
		if found := bytes.Contains(seen, []byte(content)); found != readable || len(seen) < size {
			t.Errorf("%s: %s: in %d bytes, %q is found: %v", m.name, line, len(seen), content, found)
		}
	}
	const (
		write = "ashlar fs cp file private-volume:/private-file"
		read  = "ashlar fs cat private-volume:/private-file | cmp - file"
	)
	look(usual, write, "a postcard", true)
	look(usual, read, "a postcard", true)
	look(careful, read, "a postcard", false)

	known := map[*machine]string{}
	for _, m := range []*machine{a, b, c} {
		known[m] = m.sh("cksum <data/trust")
	}
	a.sh("ashlar trust encrypt on")
	for m, sum := range known {
		m.until(`test "$(cksum <data/trust)" != "` + sum + `"`)
	}
	look(usual, write, "a sealed letter", false)
	look(usual, read, "a sealed letter", false)
}
