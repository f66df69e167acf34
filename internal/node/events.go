package node

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// record adds an action of the console user by to the event log. It does not wait.
func (n *Node) record(by string, e wire.Event) {
	e.By.Key, e.By.Host = "node:"+n.conf.Name, by
	n.reportEvent(context.Background(), e)
}

// reportEvent sends an event to the event log in the background. If the masters do not respond in time,
// the event goes to the log of the node.
func (n *Node) reportEvent(ctx context.Context, e wire.Event) {
	e.Clip()
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		if err := n.leader.Call(ctx, &wire.ReportEvent{Nonce: uint64(randomIncarnation()), Event: e}, &wire.Empty{}); err != nil {
			n.log.Warn("cannot record an event in the cluster's event log", "subject", e.Subject, "what", e.What, "key", e.By.Key, "addr", e.By.Addr, "err", err)
		}
	}()
}
