package portmap

import (
	"bytes"
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

var served = Map{Programs: []Program{{Number: 7, Version: 3}, {Number: 8, Version: 4, TCPOnly: true}}, Port: 2049}

func encode(values ...any) []byte {
	var w xdr.Writer
	for _, v := range values {
		if s, is := v.(string); is {
			w.Text(s)
		} else {
			w.Uint32(uint32(v.(int)))
		}
	}
	return w.Bytes()
}

func ask(t *testing.T, at string, version, procedure uint32, args []byte) (oncrpc.Status, []byte) {
	c := &oncrpc.Call{Program: program, Version: version, Procedure: procedure, Conn: &oncrpc.Conn{Local: netip.MustParseAddrPort(at)}}
	r, w := xdr.NewReader(args), new(xdr.Writer)
	st := served.Serve(t.Context(), c, &r, w)
	return st, w.Bytes()
}

const at4, at6 = "192.0.2.1:111", "[2001:db8::1]:111"

func TestPortsAreTold(t *testing.T) {
	for name, x := range map[string]struct {
		at                 string
		version, procedure uint32
		args, want         []byte
		status             oncrpc.Status
	}{
		"port":               {at4, 2, procGet, encode(7, 3, 17, 0), encode(2049), 0},
		"of any version":     {at4, 2, procGet, encode(7, 1, 6, 0), encode(2049), 0},
		"of no program":      {at4, 2, procGet, encode(9, 1, 6, 0), encode(0), 0},
		"not over UDP":       {at4, 2, procGet, encode(8, 4, 17, 0), encode(0), 0},
		"its own":            {at4, 2, procGet, encode(program, 2, 6, 0), encode(111), 0},
		"address":            {at4, 3, procGet, encode(7, 3, "udp", "", ""), encode("192.0.2.1.8.1"), 0},
		"of IPv6":            {at6, 4, procGet, encode(7, 3, "tcp6", "", ""), encode("2001:db8::1.8.1"), 0},
		"as it was asked":    {at4, 4, procGet, encode(8, 4, "", "", ""), encode("192.0.2.1.8.1"), 0},
		"of that version":    {at4, 4, procGetVersAddr, encode(7, 1, "tcp", "", ""), encode(""), 0},
		"all addresses":      {at4, 4, procGetAddrList, encode(8, 4, "", "", ""), encode(1, "192.0.2.1.8.1", "tcp", 3, "inet", "tcp", 0), 0},
		"nobody registers":   {at4, 2, procSet, encode(9, 1, 6, 99), encode(0), 0},
		"no call is relayed": {at4, 2, procCallIt, encode(7, 3, 0, ""), nil, oncrpc.Silence},
		"versions":           {at4, 5, procNull, nil, encode(2, 4), oncrpc.WrongVersion},
	} {
		if st, got := ask(t, x.at, x.version, x.procedure, x.args); st != x.status || !bytes.Equal(got, x.want) {
			t.Errorf("%s: status %d, %q, want %q", name, st, got, x.want)
		}
	}
}

func TestAllProgramsAreListed(t *testing.T) {
	_, b := ask(t, at6, 3, procDump, nil)
	r := xdr.NewReader(b)
	ports, err := readRegistered(&r)
	if err != nil || len(ports) != 9 || ports[registration{7, 3, "udp6"}] != 2049 || ports[registration{program, 4, "tcp6"}] != Port {
		t.Errorf("%v, %v", ports, err)
	}
}

// FuzzMessages takes whatever comes for a call, and for the answer of an rpcbind.
func FuzzMessages(f *testing.F) {
	f.Add(uint32(2), uint32(procGet), encode(7, 3, 17, 0))
	f.Add(uint32(4), uint32(procGetAddrList), encode(7, 3, "tcp", "", ""))
	f.Add(uint32(3), uint32(procDump), encode(1, 7, 3, "tcp", "0.0.0.0.8.1", owner, 0))
	f.Fuzz(func(t *testing.T, version, procedure uint32, b []byte) {
		if _, got := ask(t, at4, version, procedure, b); len(got)%4 != 0 {
			t.Errorf("an answer of %d bytes", len(got))
		}
		r := xdr.NewReader(b)
		if ports, _ := readRegistered(&r); len(ports) > len(b) {
			t.Errorf("%d registrations", len(ports))
		}
	})
}
