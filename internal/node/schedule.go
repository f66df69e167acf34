package node

import (
	"context"
	"sync"
	_ "time/tzdata" // schedules name time zones, and a container may have no zone files

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// startSchedules runs the snapshot schedules while the master of this node leads.
func (n *Node) startSchedules(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	if n.master != nil {
		wg.Go(func() { schedule.Run(ctx, schedule.Config{Master: ownMaster{n}, Run: n.runSchedule, Logger: n.log}) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (n *Node) runSchedule(ctx context.Context, name string) error {
	c, err := client.DialConfig(ctx, n.ClientConfig("schedule "+name+" "))
	if err != nil {
		return err
	}
	defer closeClient(c)
	return c.RunSchedule(ctx, name)
}

// ownMaster is the master of a node, asked within the process and without a session.
type ownMaster struct{ n *Node }

func (m ownMaster) call(ctx context.Context, q, reply wire.Message) error {
	return m.n.client.Call(ctx, m.n.conf.Advertise, q, reply)
}

// Leads implements schedule.Master.
func (m ownMaster) Leads() bool { return m.n.master.Leads() }

// Documents implements schedule.Master.
func (m ownMaster) Documents(ctx context.Context, prefix string) ([]client.Document, uint64, error) {
	return client.ReadDocuments(ctx, prefix, m.call)
}

// WatchDocuments implements schedule.Master.
func (m ownMaster) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	return watchDocuments(ctx, prefix, revision, m.call)
}

// watchDocuments is client.Client.WatchDocuments without a session.
func watchDocuments(ctx context.Context, prefix string, revision uint64, call func(ctx context.Context, q, reply wire.Message) error) (uint64, error) {
	for {
		var r wire.DocumentsReply
		if err := call(ctx, &wire.WatchDocuments{Prefix: prefix, Revision: revision}, &r); err != nil || r.Revision != revision {
			return r.Revision, err
		}
	}
}
