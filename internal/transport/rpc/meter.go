package rpc

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Requests are counted here and not by their handlers, because each has up to four ways to its answer.

// arrived notes when a request was there whole, if the server has a meter.
func (r *Request) arrived() {
	if r.Conn.server.o.Meter != nil {
		r.began = meter.Now()
	}
}

// count counts a request that is being answered.
func (r *Request) count(reply wire.Message, err error) {
	if r.began == 0 {
		return
	}
	n := r.Conn.server.o.Meter
	q := meter.Request{Service: meter.Data, Began: r.began, Failed: err != nil}
	switch m := r.Msg.(type) {
	case *wire.Read:
		q.Op, q.Bytes = meter.Read, int(m.Len)
	case *wire.Write:
		q.Op, q.Bytes = meter.Write, len(m.Data)
	case *wire.Sync:
		q.Op = meter.Sync
	case *wire.SyncBatch:
		q.Op = meter.Sync
		for range syncedIn(reply) {
			r.Conn.tab.Add(n, r.who(), q)
		}
		return
	case *wire.Runs, *wire.CopyRange:
		q.Op = meter.Other
	case *wire.Operation:
		if waits(m.Body) {
			return
		}
		n.Operations[m.Body.Kind()%meter.KindsMax].Add(1)
		if q.Service = meter.Metadata; wire.Changes(m.Body) {
			q.Op = meter.Write
		}
	default:
		r.countOfNode(n, reply, q.Failed)
		return
	}
	r.Conn.tab.Add(n, r.who(), q)
}

// countOfNode counts what chunkservers ask of each other.
func (r *Request) countOfNode(n *meter.Node, reply wire.Message, failed bool) {
	switch m := r.Msg.(type) {
	case *wire.Replicate:
		n.Services[meter.Replica][meter.Write].Add(len(m.Payload()), meter.Since(r.began), failed)
	case *wire.ReplicaSync:
		n.Services[meter.Replica][meter.Sync].Add(0, meter.Since(r.began), failed)
	case *wire.ReplicaSyncBatch:
		for range syncedIn(reply) {
			n.Services[meter.Replica][meter.Sync].Add(0, meter.Since(r.began), failed)
		}
	case *wire.Copy, *wire.CopyBatch:
		if !failed {
			n.Repaired.Add(uint64(len(m.(wire.Payloader).Payload())))
		}
	}
}

// syncedIn returns the number of successful syncs in a batch. The others are counted when they are repeated.
func syncedIn(reply wire.Message) (n int) {
	if m, ok := reply.(*wire.SyncBatchReply); ok {
		for _, synced := range m.Synced {
			if synced {
				n++
			}
		}
	}
	return n
}

// waits tells whether an operation is answered when something happens: how long that takes says nothing of the server.
func waits(m wire.Message) bool {
	switch m.(type) {
	case *wire.WaitLock, *wire.WaitName, *wire.WatchName, *wire.WatchDocuments, *wire.WatchDocumentNames, *wire.WatchNFSClients, *wire.WatchLock, *wire.WatchDelegations:
		return true
	}
	return false
}

func (r *Request) who() *meter.Who { return &meter.Who{Protocol: meter.Native, Name: r.Peer.Name} }

// CountReads is the Handler of wire.ReportReads.
func CountReads(_ context.Context, r *Request) (wire.Message, error) {
	if n, m := r.Conn.server.o.Meter, r.Msg.(*wire.ReportReads); n != nil {
		r.Conn.tab.AddReads(n, r.who(), m.Reads, m.Bytes, time.Duration(m.Took))
	}
	return nil, nil
}
