package nfs

import (
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

// counted carries a call out, and counts it if it was about an export and the server has a meter.
func (c *request) counted(run func() oncrpc.Status) oncrpc.Status {
	if c.s.meter == nil {
		return run()
	}
	c.did = meter.Request{Service: meter.NFS, Op: meter.Other, Began: meter.Now()}
	st := run()
	if e := c.cur.export; e != nil {
		c.did.Failed = c.did.Failed || st != oncrpc.Success
		c.s.meter.Add(meter.Who{Protocol: meter.NFS.String(), Addr: c.call.Conn.Remote.Addr().Unmap(), Uses: e.Source()}, c.did)
	}
	return st
}

// does notes what a call is counted as: of a COMPOUND the first READ, WRITE or COMMIT decides.
func (c *request) does(op meter.Op, bytes int) {
	if c.did.Op == meter.Other || c.did.Op == op {
		c.did.Op, c.did.Bytes = op, c.did.Bytes+bytes
	}
}
