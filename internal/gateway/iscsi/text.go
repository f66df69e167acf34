package iscsi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// exchange is a text negotiation that takes several requests (RFC 7143 §11.10).
type exchange struct {
	busy atomic.Bool // of whoever handles a request
	in   []byte      // of requests that are continued
	out  []byte      // of the answer, what was not sent yet
	tag  uint32      // which the initiator returns to get more; 0 if there is no exchange
}

// textTimeout is how long the answer to a text request may take.
const textTimeout = 10 * time.Second

// converse answers a text request.
func (c *conn) converse(r *request) {
	x := &c.text
	if !x.busy.CompareAndSwap(false, true) {
		c.sess.complete(r)
		c.reject(pdu.TaskInProgress, &r.h)
		r.free()
		return
	}
	flags, why := c.exchange(r)
	n := min(len(x.out), int(c.segment.Load()))
	if why == 0 && !r.reserve(n) {
		why = pdu.LongOperation // out of resources (RFC 7143 §11.17.1)
	}
	if why != 0 {
		x.in, x.out, x.tag = nil, nil, 0
		x.busy.Store(false)
		c.sess.complete(r)
		c.reject(why, &r.h)
		r.free()
		return
	}
	part := slices.Clone(x.out[:n]) // or it would keep all of the answer while it waits
	x.out = x.out[n:]
	tag := uint32(pdu.NoTag)
	if len(x.out) > 0 {
		flags = pdu.Continue
	}
	if flags != pdu.Final {
		if x.tag == 0 {
			x.tag = c.server.transferTag()
		}
		tag = x.tag
	} else {
		x.out, x.tag = nil, 0
	}
	h := r.answer(pdu.TextResponse, flags, part)
	h.SetLUN(r.h.LUN())
	h.Set(pdu.TransferTag, tag)
	x.busy.Store(false)
	c.sess.complete(r).send(&r.reply, false, true)
}

// exchange takes the text of a request in, and makes the answer when it is
// complete. It returns the flags of the answer, or why there is none.
func (c *conn) exchange(r *request) (flags byte, why pdu.Reason) {
	x, tag := &c.text, r.h.Get(pdu.TransferTag)
	if tag == pdu.NoTag {
		x.in, x.out, x.tag = nil, nil, 0 // a new one resets an old one
	} else if tag != x.tag {
		return 0, pdu.InvalidField
	}
	if r.data != nil {
		if len(x.in)+len(r.data) > pdu.TextMax {
			return 0, pdu.ProtocolError
		}
		x.in = append(x.in, r.data...)
	}
	if r.h[1]&pdu.Continue != 0 {
		return 0, 0
	}
	if r.h.IsFinal() { // else the initiator has more to say, and the exchange stays open
		flags = pdu.Final
	}
	if len(x.out) > 0 { // the initiator asks for the rest
		return flags, 0
	}
	pairs, err := pdu.ParseText(x.in)
	x.in = nil
	if err != nil {
		return 0, pdu.ProtocolError
	}
	n := negotiation{o: &c.server.o, offers: c.sess.offers, full: true, told: true, seen: map[string]bool{}}
	for _, p := range pairs {
		if p.Key == "SendTargets" {
			if n.seen[p.Key] || c.sendTargets(p.Value, &x.out) != nil { // once: RFC 7143 Appendix C
				return 0, pdu.ProtocolError
			}
			n.seen[p.Key] = true
			continue
		}
		if p.Key == "InitiatorAlias" { // which may be declared at any time (RFC 7143 §13.7)
			continue
		}
		a, err := n.answer(p.Key, p.Value)
		if err != nil {
			return 0, pdu.ProtocolError
		}
		if a != "" {
			x.out = pdu.AppendText(x.out, p.Key, a)
		}
	}
	if n.conn.segment != 0 {
		c.segment.Store(n.conn.segment)
	}
	return flags, 0
}

// sendTargets lists targets (RFC 7143 Appendix C): all that the initiator may
// log in to in a discovery session, its own in a normal one.
func (c *conn) sendTargets(value string, out *[]byte) error {
	s := c.sess
	ctx, cancel := context.WithTimeout(context.Background(), textTimeout)
	defer cancel()
	who := s.who
	who.From, who.To = c.from, c.to
	listed, err := c.server.dir.Discover(ctx, &who)
	if err != nil && !errors.Is(err, ashlar.NotExist) {
		return err
	}
	want := strings.ToLower(value)
	switch {
	case value == "All" && s.target == "":
		want = ""
	case value == "All":
		return wrong("SendTargets=All is allowed only in a discovery session")
	case want == "" && s.target != "":
		want = s.target
	case want == "":
		return wrong("SendTargets needs a value in a discovery session")
	}
	for _, t := range listed {
		if want != "" && t.Name != want {
			continue
		}
		*out = pdu.AppendText(*out, "TargetName", t.Name)
		for _, p := range t.Portals {
			*out = pdu.AppendText(*out, "TargetAddress", p.String())
		}
	}
	return nil
}
