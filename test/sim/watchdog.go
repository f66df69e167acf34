package sim

import (
	"context"
	"encoding/binary"
	"net"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// watchdogDelay is the longest time from the exit of a process to its watchdog's first packet.
const watchdogDelay = 5 * time.Millisecond

// watchdog stands for the watchdog process of a node. It is lost when its machine loses power.
type watchdog struct {
	m       *Machine
	notice  wire.DeathNotice
	masters []string
}

func newWatchdog(m *Machine, process ashlar.Incarnation) *watchdog {
	w := &watchdog{m: m, notice: wire.DeathNotice{Process: process}}
	binary.LittleEndian.PutUint64(w.notice.Token[:], m.c.random())
	return w
}

func (w *watchdog) Digest() [32]byte { return w.notice.Digest() }

func (w *watchdog) SetMasters(addrs []string) { w.masters = addrs }

// report sends the death notice of a process that has exited. Each master gets it at another time,
// and a partition can keep it from some of them. w may be nil.
func (w *watchdog) report() {
	if w == nil {
		return
	}
	defer setNode(setNode(0))
	for _, addr := range w.masters {
		time.AfterFunc(time.Duration(w.m.c.random()%uint64(watchdogDelay)), func() {
			_ = rpc.SendDeathNotice(w.dial, addr, &w.notice) // the master then waits for the timeout
		})
	}
}

func (w *watchdog) dial(ctx context.Context, addr string) (net.Conn, error) {
	if !w.m.on {
		return nil, dialError(addr, syscall.ENETDOWN)
	}
	return w.m.c.net.dial(ctx, w.m.name, addr)
}
