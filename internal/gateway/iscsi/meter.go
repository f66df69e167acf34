package iscsi

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

// runTask runs a command, and counts it if the server has a meter.
func (r *request) runTask() (res scsi.Result, ok bool) {
	s := r.sess
	n := s.server.o.Meter
	if n == nil {
		return r.task.Run(context.Background())
	}
	q := meter.Request{Service: meter.ISCSI, Op: meter.Other, Began: meter.Now()}
	res, ok = r.task.Run(context.Background())
	switch r.cmd.CDB[0] { // SBC-3 §5.1
	case 0x08, 0x28, 0xa8, 0x88: // READ (6), (10), (12), (16)
		q.Op, q.Bytes = meter.Read, len(res.In)
	case 0x0a, 0x2a, 0xaa, 0x8a, 0x2e, 0xae, 0x8e: // WRITE, WRITE AND VERIFY
		q.Op, q.Bytes = meter.Write, len(r.cmd.Out)
	case 0x35, 0x91: // SYNCHRONIZE CACHE
		q.Op = meter.Sync
	}
	q.Failed = !ok || res.Status != scsi.Good && res.Status != scsi.ConditionMet
	s.tab.Add(n, &meter.Who{Protocol: meter.ISCSI.String(), Name: s.who.Name, Uses: s.target}, q)
	return res, ok
}
