package iscsitest

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// Request makes a request that is no SCSI command, with a new tag and the next
// CmdSN, which it takes unless it is immediate.
func (c *Conn) Request(op pdu.Opcode, immediate bool, data []byte) *PDU {
	p := &PDU{Data: data}
	p.Header[0], p.Header[1] = byte(op), pdu.Final
	p.Set(pdu.TaskTag, c.Tag())
	p.Set(pdu.TransferTag, pdu.NoTag)
	if immediate {
		p.Header[0] |= pdu.Immediate
		p.Set(pdu.CmdSN, c.CmdSN.Load())
	} else {
		p.Set(pdu.CmdSN, c.CmdSN.Add(1)-1)
	}
	p.Set(pdu.ExpStatSN, c.ExpStatSN)
	return p
}

// Call sends a request and returns its answer.
func (c *Conn) Call(p *PDU) (*PDU, error) {
	c.renewDeadline()
	if err := c.Send(p); err != nil {
		return nil, err
	}
	for {
		a, err := c.Receive()
		if err != nil {
			return nil, err
		}
		if a.Get(pdu.TaskTag) == p.Get(pdu.TaskTag) && a.Opcode() != pdu.DataIn && a.Opcode() != pdu.R2T {
			return a, nil
		}
		if _, err := c.Handle(a); err != nil {
			return nil, err
		}
	}
}

// Ping returns what the target makes of a ping with data.
func (c *Conn) Ping(data []byte) (*PDU, error) { return c.Call(c.Request(pdu.NopOut, true, data)) }

// Text sends a text request and returns the whole answer.
func (c *Conn) Text(text []byte) ([]pdu.Pair, error) {
	p := c.Request(pdu.TextRequest, true, text)
	var all []byte
	for {
		a, err := c.Call(p)
		if err != nil {
			return nil, err
		}
		if a.Opcode() != pdu.TextResponse {
			return nil, fmt.Errorf("opcode %#x to a text request", a.Opcode())
		}
		all = append(all, a.Data...)
		if a.Header[1]&pdu.Continue == 0 {
			return pdu.ParseText(all)
		}
		p = c.Request(pdu.TextRequest, true, nil)
		p.Set(pdu.TransferTag, a.Get(pdu.TransferTag))
	}
}

// Manage performs a task management function and returns the response.
func (c *Conn) Manage(function byte, lun [8]byte, tag uint32) (byte, error) {
	p := c.Request(pdu.TaskRequest, true, nil)
	p.Header[1] |= function
	p.SetLUN(lun)
	p.Set(pdu.ReferencedTaskTag, tag)
	p.Set(pdu.RefCmdSN, c.CmdSN.Load()-1)
	a, err := c.Call(p)
	if err != nil {
		return 0, err
	}
	if a.Opcode() != pdu.TaskResponse {
		return 0, fmt.Errorf("opcode %#x to task management", a.Opcode())
	}
	return a.Header[2], nil
}

// Logout ends the iSCSI session, or with another reason a connection, and
// returns the response.
func (c *Conn) Logout(reason byte, cid uint16) (byte, error) {
	p := c.Request(pdu.LogoutRequest, true, nil)
	p.Header[1] |= reason
	p.Set(pdu.TransferTag, uint32(cid)<<16)
	a, err := c.Call(p)
	if err != nil {
		return 0, err
	}
	if a.Opcode() != pdu.LogoutResponse {
		return 0, fmt.Errorf("opcode %#x to a logout", a.Opcode())
	}
	return a.Header[2], nil
}
