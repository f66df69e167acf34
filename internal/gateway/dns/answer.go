package dns

import (
	"net/netip"
	"strings"
	"sync"

	"github.com/miekg/dns"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

const (
	// serversTTL is for how many seconds it may be remembered who answers for a zone, and
	// nothingTTL that there is no record.
	serversTTL = 300
	nothingTTL = 5
	// datagramMax is the largest message by UDP: what no network of IPv6 has to cut up.
	datagramMax = 1232
	headerSize  = 12
)

// authority answers for zones.
type authority struct {
	servesS3 func() bool // may be nil

	mu        sync.Mutex
	zones     map[string]*zone // by name with its last dot
	balancers [2]*balancer
}

type zone struct {
	admin.Zone
	serial     uint32
	candidates []Candidate
}

// set says what is known now.
func (a *authority) set(zones []admin.Zone, revision uint64, all []address.Status, loads map[string]int) {
	now := map[string]*zone{}
	for _, z := range zones {
		now[z.Name+"."] = &zone{z, uint32(revision), Candidates(&z, all, loads)}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.zones = now
	for _, b := range a.balancers {
		b.age()
	}
}

// transport is how a question has come.
type transport int

const (
	byTCP transport = iota
	byUDP
	// byFlood is by UDP, from where too many have. Its sender may be forged: it is told to come by TCP, in
	// no more bytes than it sent.
	byFlood
)

// answer returns the answer to a message, nil if it gets none.
func (a *authority) answer(message []byte, by transport) []byte {
	var q, r dns.Msg
	err := q.Unpack(message)
	if len(message) < headerSize || q.Response {
		return nil
	}
	r.SetReply(&q)
	size, opt := dns.MinMsgSize, q.IsEdns0()
	switch {
	case q.Opcode != dns.OpcodeQuery:
		r.Rcode = dns.RcodeNotImplemented
	case err != nil || len(q.Question) != 1:
		r.Rcode, r.Question = dns.RcodeFormatError, nil
	case opt != nil && opt.Version() != 0:
		r.Rcode = dns.RcodeBadVers // RFC 6891 §6.1.3
	case by == byFlood:
		r.Truncated = true
	default:
		a.resolve(q.Question[0], &r)
	}
	if opt != nil {
		r.SetEdns0(datagramMax, opt.Do())
		size = min(int(opt.UDPSize()), datagramMax)
	}
	if by != byTCP {
		r.Truncate(size)
	}
	r.Compress = true
	out, err := r.Pack()
	if err != nil || by == byFlood && len(out) > len(message) {
		return nil
	}
	return out
}

// find returns the nearest zone that a name is in, nil for none. mu must be held.
func (a *authority) find(name string) *zone {
	for _, i := range dns.Split(name) {
		if z := a.zones[name[i:]]; z != nil {
			return z
		}
	}
	return nil
}

// resolve fills in the answer to a question.
func (a *authority) resolve(q dns.Question, r *dns.Msg) {
	a.mu.Lock()
	defer a.mu.Unlock()
	name := dns.CanonicalName(q.Name)
	z := a.find(name)
	if z == nil || q.Qclass != dns.ClassINET || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		r.Rcode = dns.RcodeRefused
		return
	}
	r.Authoritative = true
	apex := z.Name + "."
	switch {
	case name == ServerLabel+apex:
		r.Answer = z.servers(q.Name, q.Qtype)
	case a.namesBucket(name, apex):
		r.Answer = a.choose(z, q)
	case name != apex:
	case q.Qtype == dns.TypeSOA:
		r.Answer = z.start()
	case q.Qtype == dns.TypeNS:
		r.Answer = []dns.RR{&dns.NS{Hdr: header(q.Name, dns.TypeNS, serversTTL), Ns: ServerLabel + apex}}
		r.Extra = z.servers(ServerLabel+apex, dns.TypeANY)
	default:
		r.Answer = a.choose(z, q)
	}
	if len(r.Answer) == 0 {
		r.Ns = z.start() // RFC 2308 §2.2
	}
}

// namesBucket reports whether name has the form BUCKET.ZONE in a cluster that serves S3. The bucket
// need not exist, because clients also create buckets under this name.
func (a *authority) namesBucket(name, apex string) bool {
	bucket, ok := strings.CutSuffix(name, "."+apex)
	return ok && a.servesS3 != nil && a.servesS3() && admin.CheckBucketName(bucket) == nil
}

// choose returns an address of each family that is asked for. mu must be held.
func (a *authority) choose(z *zone, q dns.Question) (out []dns.RR) {
	for _, b := range a.balancers {
		if !wants(q.Qtype, b.six) {
			continue
		}
		if addr, ok := b.pick(z.Policy, z.candidates); ok {
			out = append(out, record(q.Name, addr, z.TTL))
		}
	}
	return out
}

// wants tells whether a type of question is for addresses of a family.
func wants(kind uint16, six bool) bool { return kind == dns.TypeANY || kind == addressType(six) }

func addressType(six bool) uint16 {
	if six {
		return dns.TypeAAAA
	}
	return dns.TypeA
}

func (z *zone) servers(name string, kind uint16) (out []dns.RR) {
	for _, addr := range z.Servers {
		if wants(kind, addr.Is6()) {
			out = append(out, record(name, addr, serversTTL))
		}
	}
	return out
}

// start returns the start of authority. Its times for secondary servers are usual ones: there are none.
func (z *zone) start() []dns.RR {
	apex := z.Name + "."
	return []dns.RR{&dns.SOA{
		Hdr: header(apex, dns.TypeSOA, nothingTTL), Ns: ServerLabel + apex, Mbox: mailLabel + apex,
		Serial: z.serial, Refresh: 3600, Retry: 600, Expire: 604800, Minttl: nothingTTL,
	}}
}

func header(name string, kind uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET, Ttl: ttl}
}

func record(name string, addr netip.Addr, ttl uint32) dns.RR {
	if addr.Is6() {
		return &dns.AAAA{Hdr: header(name, dns.TypeAAAA, ttl), AAAA: addr.AsSlice()}
	}
	return &dns.A{Hdr: header(name, dns.TypeA, ttl), A: addr.AsSlice()}
}
