package iscsi

import (
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// connParams are what one connection agreed to.
type connParams struct {
	headerDigest bool
	dataDigest   bool
	segment      uint32 // the most data of a PDU to the initiator; conn.segment holds it later
	receive      uint32 // and of one to the target
}

// params are what the connections of an iSCSI session have agreed to.
type params struct {
	maxConnections uint32
	initialR2T     bool
	immediateData  bool
	maxBurst       uint32
	firstBurst     uint32
	time2Wait      uint32
	time2Retain    uint32
	maxR2T         uint32
	errorRecovery  uint32
}

// What holds for keys that nobody sends (RFC 7143 §13).
var (
	defaultConn   = connParams{segment: 8192, receive: 8192}
	defaultParams = params{
		maxConnections: 1, initialR2T: true, immediateData: true, maxBurst: 262144, firstBurst: 65536,
		time2Wait: 2, time2Retain: 20, maxR2T: 1,
	}
)

// Answers that are no values (RFC 7143 §6.2).
const (
	answerReject     = "Reject"
	answerUnknown    = "NotUnderstood"
	answerIrrelevant = "Irrelevant"
)

// negotiation is the operational negotiation of a login, or of a text request.
type negotiation struct {
	o        *Options
	offers   map[string]string // Access.Offers
	conn     connParams
	sess     params
	leading  bool // else only what belongs to the connection is negotiated
	full     bool // in full feature phase
	seen     map[string]bool
	proposed map[string]bool // by the target, and not answered yet
	told     bool            // the target has declared its MaxRecvDataSegmentLength
}

const headerDigest, dataDigest = "HeaderDigest", "DataDigest"

// answer negotiates one key; "" means that there is nothing to answer. It fails
// if the key was negotiated before (RFC 7143 §6.3).
func (n *negotiation) answer(key, value string) (string, error) {
	if n.proposed[key] {
		return "", n.accept(key, value)
	}
	if n.seen[key] {
		return "", wrong("the initiator sent the key %s twice", key)
	}
	n.seen[key] = true
	if n.full && key != "MaxRecvDataSegmentLength" && known(key) {
		return answerReject, nil
	}
	switch key {
	case headerDigest, dataDigest:
		s := n.digest(key, value)
		if s == answerReject && n.offers[key] != "" { // not without it (RFC 7143 §6.2.1)
			return "", wrong("the initiator sent %s=%s, but the target offers %s", key, value, n.offers[key])
		}
		return s, nil
	case "MaxRecvDataSegmentLength":
		if _, ok := number(value, segmentMin, 1<<24-1, &n.conn.segment, false); !ok {
			n.told = true
			return answerReject, nil
		}
		n.conn.segment = min(n.conn.segment, n.offer("MaxXmitDataSegmentLength", 1<<24-1, 1<<24-1))
		if n.told {
			return "", nil
		}
		return n.declare(), nil
	case "IFMarker", "OFMarker": // obsolete (RFC 7143 §13.25)
		return "No", nil
	case "IFMarkInt", "OFMarkInt":
		return answerReject, nil
	}
	if !known(key) {
		return answerUnknown, nil
	}
	if !n.leading {
		return answerIrrelevant, nil
	}
	return n.session(key, value), nil
}

// session negotiates a key of the leading connection.
func (n *negotiation) session(key, value string) string {
	p := &n.sess
	smaller := func(mine, least, most uint32, to *uint32) string {
		v := mine
		s, ok := number(value, least, most, &v, true)
		if ok {
			*to = v
		}
		return s
	}
	switch key {
	case "MaxConnections":
		return smaller(n.offer(key, n.o.MaxConnections, connectionsMax), 1, 65535, &p.maxConnections)
	case "InitialR2T": // Yes if one of them says so
		return boolean(value, &p.initialR2T, func(v bool) bool { return v || n.offers[key] == "Yes" })
	case "ImmediateData": // Yes if both do
		return boolean(value, &p.immediateData, func(v bool) bool { return v && n.offers[key] != "No" })
	case "MaxBurstLength":
		return smaller(n.offer(key, burstMax, burstMax), 512, 1<<24-1, &p.maxBurst)
	case "FirstBurstLength": // no more than the other (RFC 7143 §13.14)
		return smaller(min(n.offer(key, firstBurstMax, firstBurstMax), p.maxBurst), 512, 1<<24-1, &p.firstBurst)
	case "DefaultTime2Wait": // the longer one holds
		if s, ok := number(value, 0, 3600, &p.time2Wait, false); !ok {
			return s
		}
		p.time2Wait = max(p.time2Wait, n.offer(key, 0, 3600))
		return strconv.FormatUint(uint64(p.time2Wait), 10)
	case "DefaultTime2Retain":
		return smaller(n.offer(key, retainMax, retainMax), 0, 3600, &p.time2Retain)
	case "MaxOutstandingR2T":
		if p.errorRecovery > 0 { // only the last one can be repeated (RFC 7143 §13.19)
			return smaller(1, 1, 65535, &p.maxR2T)
		}
		return smaller(n.offer(key, r2tMax, r2tMax), 1, 65535, &p.maxR2T)
	case "ErrorRecoveryLevel":
		s := smaller(n.offer(key, n.o.ErrorRecoveryLevel, 2), 0, 2, &p.errorRecovery)
		if p.errorRecovery > 0 {
			p.maxR2T = 1
		}
		return s
	case "DataPDUInOrder", "DataSequenceInOrder":
		var in bool
		return boolean(value, &in, func(bool) bool { return true })
	case "TaskReporting":
		return first(value, "ResponseFence", "RFC3720")
	case "iSCSIProtocolLevel":
		var level uint32
		return smaller(2, 0, 31, &level) // RFC 7144 §7.1.1
	}
	return answerReject // declared by the other side, or not negotiated in a login
}

// retainMax is how many seconds commands outlive their connection, if recovery
// of connections was agreed to.
const retainMax = 20

// keys are those of RFC 7143 §13 and RFC 7144 that answer does not name itself.
var keys = map[string]bool{
	headerDigest: true, dataDigest: true, "MaxConnections": true, "SendTargets": true, "TargetName": true,
	"InitiatorName": true, "TargetAlias": true, "InitiatorAlias": true, "TargetAddress": true,
	"TargetPortalGroupTag": true, "InitialR2T": true, "ImmediateData": true, "MaxRecvDataSegmentLength": true,
	"MaxBurstLength": true, "FirstBurstLength": true, "DefaultTime2Wait": true, "DefaultTime2Retain": true,
	"MaxOutstandingR2T": true, "DataPDUInOrder": true, "DataSequenceInOrder": true, "ErrorRecoveryLevel": true,
	"SessionType": true, "TaskReporting": true, "iSCSIProtocolLevel": true, "AuthMethod": true,
}

func known(key string) bool { return keys[key] }

// number reads a value between least and most. With smaller, *to is the most
// that is agreed to, and what is agreed is the answer; else *to becomes the value.
func number(value string, least, most uint32, to *uint32, smaller bool) (string, bool) {
	v, err := pdu.ParseNumber(value)
	if err != nil || v < least || v > most {
		return answerReject, false
	}
	if smaller {
		v = min(v, *to)
	}
	*to = v
	return strconv.FormatUint(uint64(v), 10), true
}

func boolean(value string, to *bool, agree func(bool) bool) string {
	if value != "Yes" && value != "No" {
		return answerReject
	}
	if *to = agree(value == "Yes"); *to {
		return "Yes"
	}
	return "No"
}

// first returns the first value of an initiator's list that is among ours
// (RFC 7143 §6.2.1).
func first(list string, ours ...string) string {
	for v := range strings.SplitSeq(list, ",") {
		for _, o := range ours {
			if v == o {
				return v
			}
		}
	}
	return answerReject
}
