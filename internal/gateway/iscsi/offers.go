package iscsi

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// offer returns the value that the target has for a key, at most most; best if it has
// none.
func (n *negotiation) offer(key string, best, most uint32) uint32 {
	if v, err := pdu.ParseNumber(n.offers[key]); err == nil {
		return min(v, most)
	}
	return best
}

// declare returns the target's own MaxRecvDataSegmentLength, which holds from then
// on (RFC 7143 §13.12).
func (n *negotiation) declare() string {
	n.told = true
	n.conn.receive = max(n.offer("MaxRecvDataSegmentLength", segmentMax, segmentMax), segmentMin)
	return strconv.FormatUint(uint64(n.conn.receive), 10)
}

// digest chooses the first digest of an initiator's list that the target offers.
func (n *negotiation) digest(key, list string) string {
	s := first(list, strings.Split(cmp.Or(n.offers[key], "CRC32C,None"), ",")...)
	on := &n.conn.headerDigest
	if key == dataDigest {
		on = &n.conn.dataDigest
	}
	*on = s == "CRC32C"
	return s
}

// resolve negotiates one of the keys that either side may offer.
func (n *negotiation) resolve(key, value string) string {
	if key == headerDigest || key == dataDigest {
		return n.digest(key, value)
	}
	return n.session(key, value)
}

// implied is what holds for keys that nobody names (RFC 7143 §13), where a target may
// want something else. FirstBurstLength follows MaxBurstLength.
var implied = []pdu.Pair{
	{Key: headerDigest, Value: "None"}, {Key: dataDigest, Value: "None"},
	{Key: "ImmediateData", Value: "Yes"}, {Key: "MaxBurstLength", Value: "262144"}, {Key: "FirstBurstLength", Value: "65536"},
	{Key: "DefaultTime2Wait", Value: "2"}, {Key: "DefaultTime2Retain", Value: "20"},
}

// propose adds the keys that the initiator has not named, where what is implied is not
// what the target offers, and tells whether an answer is awaited. It fails if there was
// none to what was proposed before.
func (n *negotiation) propose(out *[]byte) (await bool, err error) {
	for key := range n.proposed {
		return false, wrong("the initiator did not reply to the proposed key %s", key)
	}
	for _, p := range implied {
		if len(n.offers) == 0 || n.seen[p.Key] || !n.leading && p.Key != headerDigest && p.Key != dataDigest {
			continue
		}
		want := n.resolve(p.Key, p.Value)
		if want == p.Value {
			continue
		}
		if want == answerReject {
			want = n.offers[p.Key]
		}
		n.seen[p.Key], n.proposed[p.Key] = true, true
		*out = pdu.AppendText(*out, p.Key, want)
	}
	return len(n.proposed) > 0, nil
}

// accept takes the initiator's answer to what was proposed.
func (n *negotiation) accept(key, value string) error {
	delete(n.proposed, key)
	if n.resolve(key, value) != value || value == answerReject {
		return wrong("the initiator sent %s=%s, but the target offers %s", key, value, n.offers[key])
	}
	return nil
}

// inOrder brings keys first that others depend on: FirstBurstLength is at most
// MaxBurstLength (RFC 7143 §13.14), and MaxOutstandingR2T is 1 with recovery (§13.19).
func inOrder(pairs []pdu.Pair) {
	slices.SortStableFunc(pairs, func(a, b pdu.Pair) int { return cmp.Compare(rank(a.Key), rank(b.Key)) })
}

func rank(key string) int {
	if key == "MaxBurstLength" || key == "ErrorRecoveryLevel" {
		return 0
	}
	return 1
}
