package dns

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

func example() *authority {
	a := &authority{balancers: newBalancers()}
	at := []netip.Addr{netip.MustParseAddr("192.0.2.53")}
	a.set([]admin.Zone{{Name: "nas.test", Servers: at, Pool: "nas"}, {Name: "lab.nas.test", Servers: at, Pool: "lab", TTL: 9}}, 7, []address.Status{
		{Address: netip.MustParsePrefix("192.0.2.1/24"), Gateway: "n1", Pool: "nas"},
		{Address: netip.MustParsePrefix("192.0.2.2/24"), Gateway: "n2", Pool: "lab"},
		{Address: netip.MustParsePrefix("2001:db8::1/64"), Gateway: "n1", Pool: "nas"},
	}, nil)
	return a
}

func question(t testing.TB, name string, kind uint16, change func(*dns.Msg)) []byte {
	t.Helper()
	q := new(dns.Msg).SetQuestion(name, kind)
	if change != nil {
		change(q)
	}
	b, err := q.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestWhatIsAnswered(t *testing.T) {
	const start = "nas.test. 5 IN SOA ns.nas.test. hostmaster.nas.test. 7 3600 600 604800 5"
	for _, c := range []struct {
		name   string
		kind   uint16
		change func(*dns.Msg)
		want   string // the code, whether with authority, and the first two sections
	}{
		{"nAs.TEst.", dns.TypeA, nil, "0 true [nAs.TEst. 0 IN A 192.0.2.1] []"},
		{"nas.test.", dns.TypeAAAA, nil, "0 true [nas.test. 0 IN AAAA 2001:db8::1] []"},
		{"lab.nas.test.", dns.TypeANY, nil, "0 true [lab.nas.test. 9 IN A 192.0.2.2] []"},
		{"nas.test.", dns.TypeNS, nil, "0 true [nas.test. 300 IN NS ns.nas.test.] []"},
		{"ns.nas.test.", dns.TypeA, nil, "0 true [ns.nas.test. 300 IN A 192.0.2.53] []"},
		{"nas.test.", dns.TypeSOA, nil, "0 true [" + start + "] []"},
		{"nas.test.", dns.TypeMX, nil, "0 true [] [" + start + "]"},
		{"x.nas.test.", dns.TypeA, nil, "0 true [] [" + start + "]"},
		{"ananas.test.", dns.TypeA, nil, "5 false [] []"},
		{".", dns.TypeNS, nil, "5 false [] []"},
		{"nas.test.", dns.TypeAXFR, nil, "5 false [] []"},
		{"nas.test.", dns.TypeSOA, func(q *dns.Msg) { q.Opcode = dns.OpcodeUpdate }, "4 false [] []"},
		{"nas.test.", dns.TypeA, func(q *dns.Msg) { q.Question = nil }, "1 false [] []"},
		{"nas.test.", dns.TypeA, func(q *dns.Msg) { q.SetEdns0(4096, false).IsEdns0().SetVersion(1) }, "16 false [] []"},
	} {
		var r dns.Msg
		err := r.Unpack(example().answer(question(t, c.name, c.kind, c.change), byUDP))
		if got := strings.ReplaceAll(fmt.Sprint(r.Rcode, r.Authoritative, r.Answer, r.Ns), "\t", " "); err != nil || got != c.want {
			t.Errorf("%s %d: %s, %v; want %s", c.name, c.kind, got, err, c.want)
		}
	}
}

func TestBucketNamesResolveOnlyWhileS3IsServed(t *testing.T) {
	for _, c := range []struct {
		name    string
		s3      bool
		answers int
	}{
		{"photos.nas.test.", true, 1},
		{"My.Photos.nas.test.", true, 1},
		{"photos.nas.test.", false, 0},
		{"_ldap._tcp.nas.test.", true, 0},
	} {
		a := example()
		a.servesS3 = func() bool { return c.s3 }
		var r dns.Msg
		if err := r.Unpack(a.answer(question(t, c.name, dns.TypeA, nil), byUDP)); err != nil || len(r.Answer) != c.answers {
			t.Errorf("%+v: got %v, %v", c, r.Answer, err)
		}
	}
}

func TestWhereClientsAreSent(t *testing.T) {
	one := netip.MustParseAddr("192.0.2.1")
	for _, c := range []struct {
		policy admin.ZonePolicy
		a, b   Candidate
		want   int // of 90, to the first
	}{
		{admin.ZoneConnections, Candidate{}, Candidate{}, 45},
		{admin.ZoneConnections, Candidate{Connections: 50}, Candidate{}, 20},
		{admin.ZoneConnections, Candidate{Load: 100}, Candidate{}, 30},
		{admin.ZoneConnections, Candidate{Unfit: "x"}, Candidate{Connections: 500}, 0},
		{admin.ZoneConnections, Candidate{Unfit: "x"}, Candidate{Unfit: "x", Connections: 500}, 45},
		{admin.ZoneRoundRobin, Candidate{Connections: 50}, Candidate{}, 45},
	} {
		c.a.Address, c.a.Gateway, c.b.Address, c.b.Gateway = one, "n1", one.Next(), "n2"
		if got := Forecast(c.policy, []Candidate{c.a, c.b}, 90); got[one] != c.want || got[one.Next()] != 90-c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestWhoAsksTooOftenIsSentToTCP(t *testing.T) {
	var m meter
	from, now := netip.MustParseAddr("192.0.2.1"), time.Now()
	for range questionsMax {
		if m.count(from, now) != byUDP {
			t.Fatal("too soon")
		}
	}
	var r dns.Msg
	if err := r.Unpack(example().answer(question(t, "nas.test.", dns.TypeA, nil), m.count(from.Next(), now))); err != nil || !r.Truncated {
		t.Errorf("%v, %v", &r, err)
	}
	if m.count(netip.MustParseAddr("198.51.100.1"), now) != byUDP || m.count(from, now.Add(time.Second)) != byUDP {
		t.Error("so is another network, or the next second")
	}
}

func TestLoadIsOfTheLastMinuteAndSaidInSteps(t *testing.T) {
	var l load
	var said []int
	for second := range 3 * loadLooks {
		busy := min(second, loadLooks)
		now, err := parseTicks(fmt.Sprintf("cpu  %d 0 0 %d 0 0 0 0 0 0\ncpu0 1", busy, second-busy))
		if err != nil {
			t.Fatal(err)
		}
		if percent, news := l.note(now); news {
			l.said, said = &percent, append(said, percent)
		}
	}
	if fmt.Sprint(said) != "[100 90 80 70 60 50 40 30 20 10 0]" {
		t.Error(said)
	}
}

func TestNamesAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		" NAS.Example.com.\r": "nas.example.com", "nas": "nas", "": "", "a..b": "", "*.b": "", "192.0.2.1": "",
		strings.Repeat("a", 64): "", strings.Repeat("a.", 122): "",
	} {
		if got, err := ParseName(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

// An answer fits a datagram, and gets none: two servers would go on for ever.
func FuzzAnswer(f *testing.F) {
	f.Add(question(f, "nas.test.", dns.TypeNS, nil))
	f.Add(question(f, "nas.test.", dns.TypeA, func(q *dns.Msg) { q.SetEdns0(4096, true) }))
	a := example()
	f.Fuzz(func(t *testing.T, q []byte) {
		if r := a.answer(q, byUDP); len(r) > datagramMax || a.answer(r, byUDP) != nil {
			t.Errorf("%x", r)
		}
	})
}
