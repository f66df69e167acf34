package rpc

import (
	"net"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// owedMax is how long the kernel of a peer may acknowledge nothing of what was sent to it
// before a connection is given up.
//
// Where nobody ever waits with reading, TCP_USER_TIMEOUT does that (giveUp). It also ends
// a connection whose peer's kernel answers and has no capacity, because its program does not
// read: "buffered data may remain untransmitted (due to zero window size)", tcp(7);
// tcp_probe_timer in net/ipv4/tcp_timer.c, since Linux 5.11. That is right for a server's
// answers: a Client's reader waits for nobody, so a process that reads nothing is stopped,
// and its session lost. It is wrong for requests: a server that has enough in
// hand stops reading, while a disk stalls for longer than this, and says that it is alive.
// There Client.watch asks the kernel who owes what.
const owedMax = 10 * time.Second

// tune sets what every connection has set. Errors do not matter: a connection
// that is not TCP works without.
func tune(c net.Conn) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	_ = t.SetNoDelay(true)
	_ = t.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 5})
}

// giveUp has the kernel end a connection after owedMax, also if the peer's has no capacity.
func giveUp(c net.Conn) { socket.SetUserTimeout(c, owedMax) }
