package scsi

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// conflicts is SPC-4 table 66 and SBC-3 table 13, with the first column of SPC-2
// annex B: what becomes of a command of a nexus while another holds a
// reservation. A is allowed, C is a conflict.
const conflicts = `
                                      RESERVE   WE  EA  registered  WE-RO/AR  EA-RO/AR
00 00 00 00 00 00                     C         A   A   A           A         A         TEST UNIT READY
03 00 00 00 ff 00                     A         A   A   A           A         A         REQUEST SENSE
08 00 00 00 01 00                     C         A   C   A           A         C         READ(6)
0a 00 00 00 01 00                     C         C   C   A           C         C         WRITE(6)
12 00 00 00 ff 00                     A         A   A   A           A         A         INQUIRY
15 10 00 00 00 00                     C         C   C   A           C         C         MODE SELECT(6)
1a 00 3f 00 ff 00                     C         A   C   A           A         C         MODE SENSE(6)
1b 00 00 00 01 00                     A         A   A   A           A         A         START STOP UNIT, START = 1
1b 00 00 00 00 00                     C         C   C   A           C         C         START STOP UNIT, START = 0
1b 00 00 00 21 00                     C         C   C   A           C         C         START STOP UNIT, a power condition
1e 00 00 00 00 00                     A         A   A   A           A         A         PREVENT ALLOW MEDIUM REMOVAL, allow
1e 00 00 00 01 00                     C         C   C   A           C         C         PREVENT ALLOW MEDIUM REMOVAL, prevent
25 00 00 00 00 00 00 00 00 00         A         A   A   A           A         A         READ CAPACITY(10)
28 00 00 00 00 00 00 00 01 00         C         A   C   A           A         C         READ(10)
2a 00 00 00 00 00 00 00 01 00         C         C   C   A           C         C         WRITE(10)
2e 00 00 00 00 00 00 00 01 00         C         C   C   A           C         C         WRITE AND VERIFY(10)
2f 00 00 00 00 00 00 00 01 00         C         A   C   A           A         C         VERIFY(10)
34 00 00 00 00 00 00 00 01 00         C         A   C   A           A         C         PRE-FETCH(10)
35 00 00 00 00 00 00 00 01 00         C         C   C   A           C         C         SYNCHRONIZE CACHE(10)
37 00 00 00 00 00 00 00 08 00         C         C   C   A           C         C         READ DEFECT DATA(10)
41 00 00 00 00 00 00 00 01 00         C         C   C   A           C         C         WRITE SAME(10)
42 00 00 00 00 00 00 00 00 00         C         C   C   A           C         C         UNMAP
4d 00 00 00 00 00 00 00 ff 00         A         A   A   A           A         A         LOG SENSE
55 10 00 00 00 00 00 00 00 00         C         C   C   A           C         C         MODE SELECT(10)
5a 00 3f 00 00 00 00 00 ff 00         C         A   C   A           A         C         MODE SENSE(10)
5e 00 00 00 00 00 00 00 ff 00         C         A   A   A           A         A         PERSISTENT RESERVE IN
83 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 C C C A C C EXTENDED COPY
84 03 00 00 00 00 00 00 00 00 00 00 00 ff 00 00 C C C A C C RECEIVE COPY RESULTS
88 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C A C A A C READ(16)
89 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C C C A C C COMPARE AND WRITE
8a 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C C C A C C WRITE(16)
8b 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C C C A C C ORWRITE(16)
8f 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C A C A A C VERIFY(16)
91 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C C C A C C SYNCHRONIZE CACHE(16)
93 00 00 00 00 00 00 00 00 00 00 00 00 01 00 00 C C C A C C WRITE SAME(16)
9e 10 00 00 00 00 00 00 00 00 00 00 00 20 00 00 A A A A A A READ CAPACITY(16)
9e 12 00 00 00 00 00 00 00 00 00 00 00 20 00 00 C A C A A C GET LBA STATUS
a0 00 00 00 00 00 00 00 00 ff 00 00   A         A   A   A           A         A         REPORT LUNS
a3 0a 00 00 00 00 00 00 00 ff 00 00   A         A   A   A           A         A         REPORT TARGET PORT GROUPS
a4 0a 00 00 00 00 00 00 00 00 00 00   C         C   C   A           C         C         SET TARGET PORT GROUPS
a3 0c 00 00 00 00 00 00 00 ff 00 00   C         A   C   A           A         C         REPORT SUPPORTED OPERATION CODES
a3 0d 00 00 00 00 00 00 00 ff 00 00   C         A   C   A           A         C         REPORT SUPPORTED TASK MANAGEMENT FUNCTIONS
a8 00 00 00 00 00 00 00 00 01 00 00   C         A   C   A           A         C         READ(12)
aa 00 00 00 00 00 00 00 00 01 00 00   C         C   C   A           C         C         WRITE(12)`

// situations are the columns: the reservations that hold in each, and whether
// the other nexus is registered.
var situations = []struct {
	types      []ReservationType
	registered bool
}{
	{nil, false},
	{[]ReservationType{WriteExclusive}, false},
	{[]ReservationType{ExclusiveAccess}, false},
	{[]ReservationType{5, 6, 7, 8}, true},
	{[]ReservationType{WriteExclusiveRegistrantsOnly, WriteExclusiveAllRegistrants}, false},
	{[]ReservationType{ExclusiveAccessRegistrantsOnly, ExclusiveAccessAllRegistrants}, false},
}

func TestAReservationStopsWhatTheStandardsSay(t *testing.T) {
	f := setup(t, Config{Thin: true, Removable: true, Activate: func(context.Context, uint16) error { return nil }}, 512)
	holder, other := f.nexus("holder", 1), f.nexus("other", 1)
	covered := map[byte]bool{}
	for _, line := range strings.Split(conflicts, "\n")[2:] {
		words := strings.Fields(line)
		n := 0
		for len(words[n]) == 2 {
			n++
		}
		cdb := strings.Join(words[:n], "")
		for i, s := range situations {
			types := s.types
			if types == nil {
				types = []ReservationType{0}
			}
			for _, typ := range types {
				state := &State{Revision: f.unit.State().Revision + 1, Reserved: holder.ID()}
				if typ != 0 {
					state.Reserved, state.Type, state.Holder = NexusID{}, typ, holder.ID()
					state.Registrations = []Registration{{holder.ID(), 1}}
				}
				if s.registered {
					state.Registrations = append(state.Registrations, Registration{other.ID(), 2})
				}
				f.unit.adopt(state)
				got := do(other, cdb).Status == ReservationConflict
				if got != (words[n+i] == "C") {
					t.Errorf("%s in column %d, type %d: conflict %v", strings.Join(words[n+6:], " "), i+1, typ, got)
				}
				if do(holder, cdb).Status == ReservationConflict {
					t.Errorf("%s: the holder has a conflict, type %d", strings.Join(words[n+6:], " "), typ)
				}
			}
		}
		covered[unhex(cdb)[0]] = true
	}
	for _, o := range operations {
		switch c := o.code(); c {
		case 0x16, 0x17, 0x56, 0x57, 0x5f, 0x2e, 0x8e, 0xae, 0xaf, 0x90, 0xb7: // in scripts, or as their like
		default:
			if !covered[c] {
				t.Errorf("%s is not in the table", o.name)
			}
		}
	}
}

// TestReservations runs the scripts in testdata/reservations. Each line has an action of a nexus and its result. A
// nexus appears with its first line, and b@2 is b at target port 2.
//
//	a register 0 1 [aptpl] [all] [with b]    a reserve 1 WE    a release 1 WE
//	a ignore 1                               a preempt 1 2 WE  a abort 1 2 WE
//	a move 1 2 b [unreg]                     a clear 1
//	a read | write | tur | reserve6 | release6 | close | reset
//	state: generation, keys and reservation
func TestReservations(t *testing.T) {
	datadriven.Walk(t, "testdata/reservations", func(t *testing.T, path string) {
		s := &script{fixture: setup(t, Config{}, 512), nexuses: map[string]*Nexus{}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			var out strings.Builder
			for _, line := range strings.Split(d.Input, "\n") {
				fmt.Fprintf(&out, "%s: %s\n", line, s.line(strings.Fields(line)))
			}
			return out.String()
		})
	})
}

type script struct {
	*fixture
	nexuses map[string]*Nexus
}

func (s *script) id(name string) NexusID {
	who, port, at := strings.Cut(name, "@")
	if !at {
		port = "1"
	}
	n, _ := strconv.Atoi(port)
	return initiator(who, uint16(n))
}

func (s *script) who(name string) *Nexus {
	if s.nexuses[name] == nil {
		who, port, at := strings.Cut(name, "@")
		if !at {
			port = "1"
		}
		n, _ := strconv.Atoi(port)
		s.nexuses[name] = s.nexus(who, uint16(n))
	}
	return s.nexuses[name]
}

func (s *script) line(w []string) string {
	if w[0] == "state" {
		return s.state()
	}
	n := s.who(w[0])
	switch w[1] {
	case "read":
		return do(n, cdb10(0x28, 0, 0, 1)).String()
	case "write":
		return do(n, cdb10(0x2a, 0, 0, 1), make([]byte, 512)...).String()
	case "tur":
		return s.ready(n)
	case "reserve6":
		return do(n, "16 00 00 00 00 00").String()
	case "release6":
		return do(n, "17 00 00 00 00 00").String()
	case "close":
		n.Close()
		delete(s.nexuses, w[0])
		return "gone"
	case "reset":
		return fmt.Sprint("response ", n.Manage(s.t.Context(), LogicalUnitReset, lun1, 0))
	}
	return s.persistent(n, w[1:]).String()
}

var (
	actions = map[string]byte{"register": 0, "reserve": 1, "release": 2, "clear": 3, "preempt": 4, "abort": 5, "ignore": 6, "move": 7}
	types   = map[string]byte{"WE": 1, "EA": 3, "WE-RO": 5, "EA-RO": 6, "WE-AR": 7, "EA-AR": 8}
)

// persistent sends a PERSISTENT RESERVE OUT.
func (s *script) persistent(n *Nexus, w []string) reply {
	var keys []uint64
	var typ, flags byte
	var with []byte
	for i, word := range w[1:] {
		key, err := strconv.ParseUint(word, 10, 64)
		switch {
		case err == nil:
			keys = append(keys, key)
		case types[word] != 0:
			typ = types[word]
		case word == "aptpl":
			flags |= flagPersist
		case word == "all":
			flags |= flagAllPorts
		case word == "unreg":
			flags |= flagUnreg
		case word == "with":
			flags |= flagSpecified
		case i > 0:
			with = append(with, transportID(s.id(word).Initiator)...)
		}
	}
	if w[0] == "ignore" {
		keys = []uint64{0, keys[0]}
	}
	keys = append(keys, 0)
	list := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, keys[0]), keys[1])
	switch {
	case w[0] == "move":
		list = append(list, 0, flags, 0, byte(s.id(w[3]).Port))
		list = append(binary.BigEndian.AppendUint32(list, uint32(len(with))), with...)
	case with != nil:
		list = append(list, 0, 0, 0, 0, flags, 0, 0, 0)
		list = append(binary.BigEndian.AppendUint32(list, uint32(len(with))), with...)
	default:
		list = append(list, 0, 0, 0, 0, flags, 0, 0, 0)
	}
	cdb := binary.BigEndian.AppendUint32([]byte{0x5f, actions[w[0]], typ, 0, 0}, uint32(len(list)))
	return do(n, hex.EncodeToString(append(cdb, 0)), list...)
}

// state says what is registered and reserved, as every nexus reads it.
func (s *script) state() string {
	n := s.nexus("observer", 1)
	defer n.Close()
	full := do(n, "5e 03 00 00 00 00 00 ff ff 00").In
	out := []string{fmt.Sprint("generation ", binary.BigEndian.Uint32(full))}
	for b := full[8:]; len(b) > 0; {
		size := 24 + int(binary.BigEndian.Uint32(b[20:]))
		port, _, _ := parseTransportID(b[24:size])
		name := strings.TrimPrefix(strings.Split(port, ",")[0], "iqn.2026-01.org.example:")
		line := fmt.Sprintf("%s@%d %d", name, b[19], binary.BigEndian.Uint64(b))
		if b[12]&1 != 0 {
			for word, typ := range types {
				if typ == b[13]&0x0f {
					line += " holds " + word
				}
			}
		}
		out, b = append(out, line), b[size:]
	}
	return strings.Join(out, ", ")
}

// One PREEMPT AND ABORT can make more events than a State keeps.
func TestEveryPreemptedNexusIsAbortedAndNotified(t *testing.T) {
	f := setup(t, Config{}, 512)
	s, winner := &script{fixture: f}, f.nexus("winner", 1)
	var losers []*Nexus
	for i := range eventsMax + 2 {
		losers = append(losers, f.nexus(fmt.Sprint("loser", i), 1))
		want(t, s.persistent(losers[i], []string{"register", "0", "1"}), "good")
	}
	want(t, s.persistent(winner, []string{"register", "0", "2"}), "good")
	queued := losers[0].Begin(write1(1, 0))
	want(t, s.persistent(winner, []string{"abort", "2", "1", "WE"}), "good")
	if r, _ := queued.Run(t.Context()); r.Status != TaskAborted {
		t.Errorf("a write of a preempted nexus ended with %v", r.Status)
	}
	for i, n := range losers {
		if got := f.ready(n); got != "2a/05" {
			t.Errorf("nexus %d was told %q", i, got)
		}
	}
}

func TestAKeyCanChangeAtTheRegistrationLimit(t *testing.T) {
	var s State
	for port := range uint16(registrationsMax) {
		s.setKey(NexusID{Port: port}, 1)
	}
	for id, want := range map[NexusID]*fault{{Port: 1}: nil, {Port: registrationsMax}: faultRegistrations} {
		if got := s.register(id, &order{action: prRegisterIgnore, newKey: 2, nexuses: []NexusID{id}}); got != want {
			t.Errorf("port %d: got %v, want %v", id.Port, got, want)
		}
	}
}
