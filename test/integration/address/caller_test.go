//go:build integration

package address

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const nfsPort = 2049

// null is a record with a call of procedure 0 of NFS 4 (RFC 5531 §9, §11); nullReply is how long that
// of its answer is.
var null = [44]byte{0: 0x80, 3: 40, 7: 1, 15: 2, 17: 0x01, 18: 0x86, 19: 0xa3, 23: 4}

const nullReply = 28

// dial connects from the client's host.
func (c *cluster) dial(addr netip.Addr, port uint16) (conn *net.TCPConn, err error) {
	err = c.client.Namespace.Inside(func() (err error) {
		d := net.Dialer{Timeout: noticeMax, KeepAlive: -1}
		conn, err = d.DialTCP(context.Background(), "tcp", netip.AddrPort{}, netip.AddrPortFrom(addr, port))
		return err
	})
	return conn, err
}

// caller calls NFS again and again as a kernel does: it waits for an answer however long, and connects
// again as soon as its connection has ended.
type caller struct {
	stop func()

	mu       sync.Mutex
	answered time.Time
	seen     seen
}

// seen is what a caller has met.
type seen struct {
	connections int           // by which it was answered
	stall       time.Duration // the longest between two answers
	err         error         // of an attempt to connect that would have cost a kernel seconds
}

func (c *cluster) call(addr netip.Addr) *caller {
	ctx, cancel := context.WithCancel(c.T.Context())
	var running sync.WaitGroup
	k := &caller{answered: time.Now(), stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for ctx.Err() == nil {
			conn, err := c.dial(addr, nfsPort)
			if k.fail(err); err == nil {
				k.fail(atFirstAttempt(conn))
				k.converse(ctx, conn)
			}
		}
	})
	return k
}

// atFirstAttempt fails if the SYN of a new connection had to be sent again.
func atFirstAttempt(conn *net.TCPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	cerr := raw.Control(func(fd uintptr) {
		var info *unix.TCPInfo
		if info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Total_retrans > 0 {
			err = errors.New("nobody answered an attempt to connect")
		}
	})
	return errors.Join(cerr, err)
}

func (k *caller) converse(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for count := 1; ; count = 0 {
		if _, err := conn.Write(null[:]); err != nil {
			return
		}
		if _, err := io.ReadFull(conn, make([]byte, nullReply)); err != nil {
			return
		}
		k.mu.Lock()
		k.seen.connections += count
		k.seen.stall, k.answered = max(k.seen.stall, time.Since(k.answered)), time.Now()
		k.mu.Unlock()
		<-tick.C
	}
}

func (k *caller) fail(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.seen.err == nil {
		k.seen.err = err
	}
}

// look returns what the caller has met, and if anew forgets how it fared.
func (k *caller) look(anew bool) seen {
	k.mu.Lock()
	defer k.mu.Unlock()
	if anew {
		k.seen = seen{connections: k.seen.connections}
	}
	return k.seen
}
