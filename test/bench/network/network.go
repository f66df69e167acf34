// Package network connects simulated hosts through a switch that delays every frame, so that a
// benchmark on one machine pays for each round trip. It works on kernels without netem.
//
// The calling process is the client host. It must be root, and must run in its own network
// namespace (Enter). Its main function must begin with RunSwitch.
package network

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// Network is a set of servers, and a switch that connects them with each other and with this process.
type Network struct {
	// Servers have their own network namespaces. Each of their commands has its own PID namespace,
	// so a client cannot read a server's files through /proc.
	Servers []*harness.Host

	sw *harness.Process
}

// Address returns the IP address of a host in a subnet. Servers are numbered from 1.
func Address(subnet, host int) string { return fmt.Sprintf("10.79.%d.%d", subnet, host) }

// New creates a network whose servers have directories in dir. Each network of a process needs its
// own subnet number. The switch holds each frame for the given delay.
func New(dir string, subnet, servers int, delay time.Duration) (_ *Network, err error) {
	n := new(Network)
	defer func() {
		if err != nil {
			n.Remove()
		}
	}()
	cmd := exec.Command("/proc/self/exe", switchWord, delay.String(), fmt.Sprint(servers+1))
	for port := 1; port <= servers+1; port++ {
		device := fmt.Sprintf("lan%d-%d", subnet, port)
		tap, err := openTap(device)
		if err != nil {
			return nil, err
		}
		defer tap.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, tap)
		var ns harness.Namespace // The last port belongs to this process.
		if port <= servers {
			name := fmt.Sprint("n", port)
			h, err := harness.NewHost(name, filepath.Join(dir, name), Address(subnet, port))
			if err != nil {
				return nil, err
			}
			h.PrivatePIDs, ns = true, h.Namespace
			n.Servers = append(n.Servers, h)
			if err := harness.ExecLines(fmt.Sprintf("ip link set %s netns %s", device, ns)); err != nil {
				return nil, err
			}
		}
		err = ns.Exec(
			fmt.Sprintf("ip link set %s address %s up", device, hardwareAddress(port)),
			fmt.Sprintf("ip address add %s/24 dev %s", Address(subnet, port), device))
		if err != nil {
			return nil, err
		}
	}
	n.sw, err = harness.StartProcess(cmd, filepath.Join(dir, "switch.log"))
	return n, err
}

// openTap creates a tap device. Its frames keep their TCP offloads and hold up to 64 KiB each, so
// that large transfers cost the switch few system calls.
func openTap(name string) (*os.File, error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open /dev/net/tun: %w", err)
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err == nil {
		err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4|unix.TUN_F_TSO6)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cannot create the tap device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// RoundTrip pings the first server and returns the median time.
func (n *Network) RoundTrip(ctx context.Context) (time.Duration, error) {
	const pings, interval = 21, 10 * time.Millisecond
	conn, err := net.Dial("ip4:icmp", n.Servers[0].IP)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(harness.HangTimeout)); err != nil {
		return 0, err
	}
	echoRequest := []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0} // type, code and checksum, as in RFC 792
	reply := make([]byte, 128)
	times := make([]time.Duration, pings)
	for i := range times {
		harness.Elapse(ctx, interval)
		began := time.Now()
		if _, err = conn.Write(echoRequest); err == nil {
			_, err = conn.Read(reply)
		}
		if err != nil {
			return 0, fmt.Errorf("cannot ping %s: %w\n%s", n.Servers[0].IP, err, harness.Tail(n.sw.Log))
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[pings/2], nil
}

// Remove kills the switch and all processes of the servers.
func (n *Network) Remove() {
	for _, h := range n.Servers {
		h.Remove()
	}
	n.sw.Stop(syscall.SIGKILL)
}
