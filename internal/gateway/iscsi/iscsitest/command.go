package iscsitest

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// Command is a SCSI command.
type Command struct {
	LUN  [8]byte
	CDB  []byte
	In   int    // bytes to read
	Out  []byte // to write
	Attr byte   // task attribute: 1 simple, 2 ordered, 3 head of queue
	Tag  uint32 // chosen by Start if 0
	// Solicited sends nothing before the target asks; Unsolicited sends as much
	// as was agreed to. Otherwise data goes with the command as far as it may.
	Solicited, Unsolicited bool
	// Buffer receives the data, if it is large enough.
	Buffer []byte
}

// Result is what a command came to.
type Result struct {
	Tag      uint32
	Status   byte
	Response byte
	In       []byte
	Sense    []byte
	// Residual is how many bytes the command had more to transfer than was
	// expected, or, if negative, less.
	Residual int
}

// pending is a command that is not answered yet.
type pending struct {
	cmd Command
	in  []byte
	got int
}

// Do executes a command.
func (c *Conn) Do(cmd *Command) (*Result, error) {
	tag, err := c.Start(cmd)
	if err != nil {
		return nil, err
	}
	for {
		r, err := c.Wait()
		if err != nil || r.Tag == tag {
			return r, err
		}
	}
}

// Start sends a command, whose result Wait returns.
func (c *Conn) Start(cmd *Command) (tag uint32, err error) {
	c.renewDeadline()
	p, rest := c.PDU(cmd)
	tag = p.Get(pdu.TaskTag)
	w := &pending{cmd: *cmd}
	if w.in = cmd.Buffer; len(w.in) < cmd.In {
		w.in = make([]byte, cmd.In)
	}
	c.pending[tag] = w
	if err := c.Send(p); err != nil {
		return tag, err
	}
	if cmd.Unsolicited && rest > len(p.Data) {
		return tag, c.Burst(tag, cmd, pdu.NoTag, len(p.Data), rest)
	}
	return tag, nil
}

// PDU makes the PDU of a command, which takes the next CmdSN, and says up to
// where unsolicited data follows.
func (c *Conn) PDU(cmd *Command) (p *PDU, until int) {
	if cmd.Tag == 0 {
		cmd.Tag = c.Tag()
	}
	p = &PDU{}
	p.Header[0] = byte(pdu.Command)
	p.Header[1] = cmd.Attr
	expected := cmd.In
	if cmd.In > 0 {
		p.Header[1] |= pdu.Read
	}
	if len(cmd.Out) > 0 {
		p.Header[1] |= pdu.Write
		expected = len(cmd.Out)
		first := min(len(cmd.Out), c.Number("FirstBurstLength", 65536))
		if !cmd.Solicited && c.Keys["ImmediateData"] != "No" {
			p.Data = cmd.Out[:min(first, c.segment())]
		}
		if cmd.Unsolicited && c.Keys["InitialR2T"] == "No" {
			until = first
		}
	}
	if until <= len(p.Data) {
		p.Header[1] |= pdu.Final
	}
	p.SetLUN(cmd.LUN)
	p.Set(pdu.TaskTag, cmd.Tag)
	p.Set(pdu.ExpectedLength, uint32(expected))
	p.Set(pdu.CmdSN, c.CmdSN.Add(1)-1)
	p.Set(pdu.ExpStatSN, c.ExpStatSN)
	copy(p.Header[32:], cmd.CDB)
	return p, until
}

// segment is the most data of a PDU to the target.
func (c *Conn) segment() int { return c.Number("MaxRecvDataSegmentLength", 8192) }

// Burst sends the data of a command between two offsets.
func (c *Conn) Burst(tag uint32, cmd *Command, transfer uint32, from, to int) error {
	for sn := uint32(0); from < to; sn++ {
		n := min(to-from, c.segment())
		p := DataOut(tag, transfer, sn, from, cmd.Out[from:from+n], from+n == to)
		if transfer != pdu.NoTag {
			p.SetLUN(cmd.LUN)
		}
		p.Set(pdu.ExpStatSN, c.ExpStatSN)
		if err := c.Send(p); err != nil {
			return err
		}
		from += n
	}
	return nil
}

// DataOut makes a PDU with data of a write.
func DataOut(tag, transfer, sn uint32, off int, data []byte, last bool) *PDU {
	p := &PDU{Data: data}
	p.Header[0] = byte(pdu.DataOut)
	if last {
		p.Header[1] = pdu.Final
	}
	p.Set(pdu.TaskTag, tag)
	p.Set(pdu.TransferTag, transfer)
	p.Set(pdu.DataSN, sn)
	p.Set(pdu.BufferOffset, uint32(off))
	return p
}

// RejectError is a PDU that the target did not accept.
type RejectError struct {
	Reason pdu.Reason
	Header pdu.Header
}

func (e *RejectError) Error() string { return fmt.Sprintf("rejected: reason %d", e.Reason) }

// Wait returns the result of the command that ends next. It sends data that the
// target asks for, and answers pings.
func (c *Conn) Wait() (*Result, error) {
	p := &PDU{}
	for {
		if err := c.receive(p, c.place); err != nil {
			return nil, err
		}
		r, err := c.Handle(p)
		if r != nil || err != nil {
			return r, err
		}
	}
}

// place puts the data of a Data-In where it belongs.
func (c *Conn) place(p *PDU) []byte {
	w := c.pending[p.Get(pdu.TaskTag)]
	off, n := int(p.Get(pdu.BufferOffset)), p.DataLen()
	if p.Opcode() != pdu.DataIn || w == nil || off+n > len(w.in) {
		return nil
	}
	return w.in[off : off+n]
}

// Handle does with a PDU what Wait does; it returns a result if a command ended.
func (c *Conn) Handle(p *PDU) (*Result, error) {
	tag := p.Get(pdu.TaskTag)
	w := c.pending[tag]
	switch op := p.Opcode(); op {
	case pdu.NopIn:
		return nil, c.pong(p)
	case pdu.Async:
		c.Events = append(c.Events, PDU{Header: p.Header, Data: append([]byte{}, p.Data...)})
		return nil, nil
	case pdu.Reject:
		e := &RejectError{Reason: pdu.Reason(p.Header[2])}
		copy(e.Header[:], p.Data)
		return nil, e
	case pdu.R2T, pdu.DataIn, pdu.Response:
		if w == nil {
			return nil, fmt.Errorf("opcode %#x for task %#x, which is not known", op, tag)
		}
		if op == pdu.R2T {
			off := int(p.Get(pdu.BufferOffset))
			return nil, c.Burst(tag, &w.cmd, p.Get(pdu.TransferTag), off, off+int(p.Get(pdu.DesiredLength)))
		}
		return c.finish(p, w, tag)
	default:
		return nil, fmt.Errorf("opcode %#x was not waited for", op)
	}
}

// finish takes data in, and the result if there is one.
func (c *Conn) finish(p *PDU, w *pending, tag uint32) (*Result, error) {
	if p.Opcode() == pdu.DataIn {
		off := int(p.Get(pdu.BufferOffset))
		if off != w.got || off+len(p.Data) > w.cmd.In {
			return nil, errors.New("data out of place")
		}
		copy(w.in[off:], p.Data) // onto itself, unless it had no place
		w.got += len(p.Data)
		if p.Header[1]&pdu.HasStatus == 0 {
			return nil, nil
		}
	}
	delete(c.pending, tag)
	r := &Result{Tag: tag, Status: p.Header[3], In: w.in[:w.got]}
	if p.Opcode() == pdu.Response {
		r.Response = p.Header[2]
		if len(p.Data) >= 2 {
			r.Sense = append([]byte{}, p.Data[2:]...)
		}
	}
	switch n := int(p.Get(pdu.Residual)); {
	case p.Header[1]&pdu.Overflow != 0:
		r.Residual = n
	case p.Header[1]&pdu.Underflow != 0:
		r.Residual = -n
	}
	return r, nil
}

// pong answers a ping of the target.
func (c *Conn) pong(p *PDU) error {
	if p.Get(pdu.TransferTag) == pdu.NoTag {
		return nil
	}
	a := &PDU{Data: p.Data}
	a.Header[0], a.Header[1] = byte(pdu.NopOut)|pdu.Immediate, pdu.Final
	a.SetLUN(p.LUN())
	a.Set(pdu.TaskTag, pdu.NoTag)
	a.Set(pdu.TransferTag, p.Get(pdu.TransferTag))
	a.Set(pdu.CmdSN, c.CmdSN.Load())
	a.Set(pdu.ExpStatSN, c.ExpStatSN)
	return c.Send(a)
}

// Adopt takes over the commands that another connection waits for.
func (c *Conn) Adopt(from *Conn) {
	for tag, w := range from.pending {
		w.got = 0
		c.pending[tag] = w
	}
	clear(from.pending)
}
