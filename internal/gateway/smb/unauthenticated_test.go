package smb

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket/diag"
)

func TestOnlyTheOldestUnauthenticatedConnectionsAreEvicted(t *testing.T) {
	conns := func(from, to int) (all []diag.Conn) {
		for p := from; p < to; p++ {
			all = append(all, diag.Conn{Remote: netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), uint16(p))})
		}
		return all
	}
	users, old, young := conns(1000, 2000), conns(3000, 3010), conns(1, 1+unauthenticatedMax)
	asked, failure := 0, error(nil)
	s := &unauthenticated{sessions: func(context.Context) (map[netip.AddrPort]bool, error) {
		asked++
		in := map[netip.AddrPort]bool{}
		for _, c := range users {
			in[c.Remote] = failure == nil
		}
		return in, failure
	}}
	step := func(now, want []diag.Conn, wantAsked int) {
		t.Helper()
		got, err := s.tooMany(t.Context(), now)
		if !slices.Equal(got, want) || !errors.Is(err, failure) || asked != wantAsked {
			t.Fatalf("%d have to go (%v), and Samba was asked %d times; want %d and %d", len(got), err, asked, len(want), wantAsked)
		}
	}
	step(old, nil, 0)
	failure = errors.New("smbstatus fails")
	step(slices.Concat(users, old), nil, 1)
	failure = nil
	step(slices.Concat(users, old), nil, 2)
	step(slices.Concat(users, old), nil, 2)
	step(slices.Concat(young, users, old), old, 3)
	step(slices.Concat(young, users), nil, 3)
	other := []diag.Conn{{Remote: netip.MustParseAddrPort("192.0.2.2:1")}}
	step(other, nil, 3)
	step(slices.Concat(other, young), young[:1], 4)

	var crowd []diag.Conn
	for k := range unauthenticatedMax + 2 {
		crowd = append(crowd, diag.Conn{Remote: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(k >> 8), byte(k)}), 1)})
	}
	for k := range patientFor {
		step(crowd, nil, 5+k)
	}
	step(crowd, crowd[:2], 5+patientFor)
}

const smbstatus = `
Samba version 4.17.12-Debian
PID     Username     Group        Machine                                   Protocol Version  Encryption           Signing
----------------------------------------------------------------------------------------------------------------------------------------
0:4711  2001         100          10.0.0.9 (ipv4:10.0.0.9:49152)            SMB3_11           -                    partial(AES-128-GMAC)
2:17    65534        65534        fe80::1%eth0 (ipv6:fe80::1%eth0:50000)    SMB3_11           -                    -
1:99    4294967295   4294967295   10.0.0.8 (ipv4:10.0.0.8:49153)            SMB3_11           -                    -
`

func TestSessionsAreRead(t *testing.T) {
	want := []session{{"0:4711", "2001", netip.MustParseAddrPort("10.0.0.9:49152")}, {"2:17", "65534", netip.MustParseAddrPort("[fe80::1]:50000")}}
	if got := parseSessions(smbstatus); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func FuzzSessions(f *testing.F) {
	f.Add(smbstatus)
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range parseSessions(text) {
			if s.process == "" || s.uid == "" || s.from.Addr().Zone() != "" {
				t.Errorf("%+v", s)
			}
		}
	})
}
