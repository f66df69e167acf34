package iscsi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// The stages of a login (RFC 7143 §11.12.3).
const (
	stageSecurity    = 0
	stageOperational = 1
	stageFull        = 3
)

// loginRounds is how many requests a login may take.
const loginRounds = 64

// loginDataMax is the most data of a login PDU in either direction: the default
// of MaxRecvDataSegmentLength (RFC 7143 §13.12).
const loginDataMax = 8192

// login is a connection on its way to the full feature phase.
type login struct {
	c     *conn
	ctx   context.Context // ends with the login
	begun bool
	isid  [6]byte
	tsih  uint16
	cid   uint16
	who   Initiator
	text  []byte // of a request that is continued
	out   []byte // the answer

	stage     byte
	discovery bool
	target    string
	access    *Access // nil for discovery
	joins     *session
	sec       security
	neg       negotiation
}

// refusal ends a login with a status.
type refusal struct {
	status pdu.Status
	why    string
	text   []byte
}

func (r *refusal) Error() string {
	return fmt.Sprintf("login refused (status %04x): %s", uint16(r.status), r.why)
}

func refuse(s pdu.Status, format string, args ...any) error {
	return &refusal{status: s, why: fmt.Sprintf(format, args...)}
}

// login takes the connection to its full feature phase (RFC 7143 §6.3). All of
// it must be done within the time for logins.
func (c *conn) login() error {
	deadline := time.Now().Add(c.server.o.LoginTimeout)
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	_ = c.nc.SetDeadline(deadline)
	l := &login{c: c, ctx: ctx, who: Initiator{From: c.from, To: c.to}}
	l.neg = negotiation{
		o: &c.server.o, conn: defaultConn, sess: defaultParams, leading: true, seen: map[string]bool{}, proposed: map[string]bool{},
	}
	l.sec.server, l.sec.from = c.server, c.from.Addr()
	defer l.sec.forget()
	for range loginRounds {
		done, err := l.round()
		if err != nil {
			if !c.slot.Evicted() {
				c.server.log.Info("iscsi: login failed", "initiator", l.who.Name, "target", l.target, "addr", c.from, "err", err)
			}
			return err
		}
		if done {
			_ = c.nc.SetDeadline(time.Time{})
			c.server.o.Log.Info("iscsi: logged in", "initiator", l.who.Name, "target", l.target, "addr", c.from)
			return nil
		}
	}
	return wrong("the login did not finish within %d requests", loginRounds)
}

// round reads a request and answers it.
func (l *login) round() (done bool, err error) {
	c := l.c
	var h pdu.Header
	if _, err := c.readHeader(&h); err != nil {
		return false, err
	}
	if h.Opcode() != pdu.LoginRequest {
		return false, wrong("received opcode %#x before the login finished", h.Opcode())
	}
	if h.AdditionalLen() > 0 || h.DataLen() > loginDataMax || len(l.text)+h.DataLen() > pdu.TextMax {
		return false, wrong("a login request with %d bytes of data is too large or has additional headers", h.DataLen())
	}
	n := len(l.text)
	l.text = append(l.text, make([]byte, h.DataLen())...)
	if err := c.readData(l.text[n:]); err != nil {
		return false, err
	}
	l.out = l.out[:0]
	next, err := l.handle(&h)
	var r *refusal
	if errors.As(err, &r) {
		l.respond(&h, 0, r.status, r.text)
		return false, err
	} else if err != nil {
		l.respond(&h, 0, pdu.InitiatorError, nil)
		return false, err
	}
	flags := l.stage << 2
	if next != l.stage {
		flags |= pdu.Transit | next
	}
	if next == stageFull {
		if err := l.establish(&h); err != nil {
			if !errors.As(err, &r) {
				r = &refusal{status: statusOf(err)}
			}
			l.respond(&h, 0, r.status, r.text)
			return false, err
		}
	}
	l.respond(&h, flags, pdu.LoginOK, l.out)
	l.stage = next
	if next == stageFull {
		c.p = l.neg.conn
		c.segment.Store(c.p.segment)
		return true, nil
	}
	return false, nil
}

// respond sends a login response (RFC 7143 §11.13).
func (l *login) respond(req *pdu.Header, flags byte, s pdu.Status, text []byte) {
	r := &reply{}
	h := r.add(pdu.LoginResponse, flags, numberTake, text)
	copy(h[8:14], l.isid[:])
	h[14], h[15] = byte(l.tsih>>8), byte(l.tsih)
	h.Set(pdu.TaskTag, req.Get(pdu.TaskTag))
	h.Set(pdu.ExpCmdSN, req.Get(pdu.CmdSN))
	h.Set(pdu.MaxCmdSN, req.Get(pdu.CmdSN)+l.window()-1)
	h[36], h[37] = byte(s>>8), byte(s)
	l.c.send(r, false, true)
}

// handle answers the text of a request and returns the stage that follows.
func (l *login) handle(h *pdu.Header) (next byte, err error) {
	csg, nsg := h[1]>>2&3, h[1]&3
	if !l.begun {
		l.stage = csg
		copy(l.isid[:], h[8:14])
		l.tsih, l.cid = uint16(h[14])<<8|uint16(h[15]), uint16(h[20])<<8|uint16(h[21])
	} else if l.isid != [6]byte(h[8:14]) || l.cid != uint16(h[20])<<8|uint16(h[21]) {
		return 0, wrong("the initiator changed its session ID (ISID) or connection ID (CID) during the login")
	}
	transit := h[1]&pdu.Transit != 0
	switch {
	case csg != l.stage || csg > stageOperational:
		return 0, refuse(pdu.InvalidRequest, "the initiator sent a request for login stage %d during stage %d", csg, l.stage)
	case h[3] > 0:
		return 0, refuse(pdu.UnsupportedVersion, "the initiator supports iSCSI versions %d to %d, but the target supports only version 0", h[3], h[2])
	case h[1]&pdu.Continue != 0:
		if transit {
			return 0, wrong("a login request has both the Continue and the Transit bit set")
		}
		return csg, nil
	case transit && (nsg <= csg || nsg == 2):
		return 0, refuse(pdu.InvalidRequest, "the initiator requested an invalid transition from login stage %d to stage %d", csg, nsg)
	}
	pairs, err := pdu.ParseText(l.text)
	l.text = l.text[:0]
	if err != nil {
		return 0, err
	}
	if !l.begun {
		l.begun = true
		if err := l.begin(h, pairs); err != nil {
			return 0, err
		}
	}
	ready, err := l.answer(pairs)
	if err != nil {
		return 0, err
	}
	if transit && csg == stageOperational {
		if !l.neg.told {
			l.out = pdu.AppendText(l.out, "MaxRecvDataSegmentLength", l.neg.declare())
		}
		await, err := l.neg.propose(&l.out)
		if err != nil {
			return 0, err
		}
		ready = ready && !await
	}
	if len(l.out) > loginDataMax {
		return 0, wrong("the target's replies to the initiator's login parameters do not fit in one PDU")
	}
	if transit && ready {
		return nsg, nil
	}
	if transit && !l.sec.chap && csg == stageSecurity {
		return 0, refuse(pdu.AuthFailure, "the initiator did not authenticate; check its CHAP settings")
	}
	return csg, nil
}

// begin handles what the first request must say (RFC 7143 §6.3.1, §13).
func (l *login) begin(_ *pdu.Header, pairs []pdu.Pair) error {
	for _, p := range pairs {
		switch p.Key {
		case "InitiatorName":
			l.who.Name = strings.ToLower(p.Value)
		case "InitiatorAlias":
			l.who.Alias = p.Value[:min(len(p.Value), aliasMax)]
		case "TargetName":
			l.target = strings.ToLower(p.Value)
		case "SessionType":
			if p.Value != "Normal" && p.Value != "Discovery" {
				return refuse(pdu.SessionType, "the initiator requested the unknown session type %q; expected Normal or Discovery", p.Value)
			}
			l.discovery = p.Value == "Discovery"
		}
	}
	if !validName(l.who.Name) {
		return refuse(pdu.MissingParameter, "InitiatorName is missing or invalid in the iSCSI login request")
	}
	if l.discovery {
		l.target = "" // whichever it names, it has shown no right to that
		in, out, err := l.c.server.dir.DiscoveryAccounts(l.ctx)
		if err != nil {
			return refuse(statusOf(err), "%v", err)
		}
		l.sec.in, l.sec.own = in, out
		return nil
	}
	if l.target == "" {
		return refuse(pdu.MissingParameter, "TargetName is missing from the iSCSI login request")
	}
	a, err := l.c.server.dir.Access(l.ctx, l.target, &l.who)
	if err != nil {
		return refuse(statusOf(err), "%v", err)
	}
	if a.Redirect != nil {
		status := pdu.MovedTemporarily
		if a.Redirect.Permanent {
			status = pdu.MovedPermanently
		}
		return &refusal{status: status, why: "redirected to " + a.Redirect.Addr, text: pdu.AppendText(nil, "TargetAddress", a.Redirect.Addr)}
	}
	l.access, l.neg.offers = a, a.Offers
	l.sec.in, l.sec.own = a.In, a.Out
	if a.Alias != "" {
		l.out = pdu.AppendText(l.out, "TargetAlias", a.Alias)
	}
	l.out = pdu.AppendText(l.out, "TargetPortalGroupTag", strconv.Itoa(int(a.Group)))
	if l.tsih != 0 {
		return l.join()
	}
	return nil
}

// declared are the keys of an initiator that ask for no answer.
var declared = map[string]bool{
	"InitiatorName": true, "InitiatorAlias": true, "TargetName": true, "SessionType": true,
}

// answer answers the keys of a request and tells whether the stage may end.
func (l *login) answer(pairs []pdu.Pair) (ready bool, err error) {
	if l.stage == stageSecurity {
		rest, err := l.sec.handle(l.ctx, pairs, &l.out)
		if err != nil {
			return false, err
		}
		pairs = rest
	} else if !l.sec.passed() {
		return false, refuse(pdu.AuthFailure, "the target requires CHAP, but the initiator skipped authentication")
	}
	inOrder(pairs)
	for _, p := range pairs {
		if declared[p.Key] {
			continue
		}
		a, err := l.neg.answer(p.Key, p.Value)
		if err != nil {
			return false, err
		}
		if a != "" {
			l.out = pdu.AppendText(l.out, p.Key, a)
		}
	}
	return l.sec.passed(), nil
}

// window is how many commands the iSCSI session may have at once.
func (l *login) window() uint32 {
	return max(l.neg.offer("MaxQueueCmd", l.c.server.o.Window, windowMax), 1)
}

// aliasMax is how much of an alias is kept and shown: more is none (RFC 7143 §6.1).
const aliasMax = 255

// validName tells whether a name has one of the three forms (RFC 7143 §4.2.7).
func validName(s string) bool {
	return len(s) <= 223 && (strings.HasPrefix(s, "iqn.") || strings.HasPrefix(s, "eui.") || strings.HasPrefix(s, "naa."))
}

// statusOf is the one table from kinds of error to login statuses.
func statusOf(err error) pdu.Status {
	switch ashlar.KindOf(err) {
	case ashlar.NotExist:
		return pdu.NotFound
	case ashlar.Permission, ashlar.NotOwner:
		return pdu.Forbidden
	case ashlar.Auth:
		return pdu.AuthFailure
	case ashlar.Overloaded:
		return pdu.OutOfResources
	case ashlar.NotReady, ashlar.Timeout, ashlar.Unreachable, ashlar.NoLease, ashlar.Busy, ashlar.NotLeader:
		return pdu.Unavailable
	}
	return pdu.TargetError
}
