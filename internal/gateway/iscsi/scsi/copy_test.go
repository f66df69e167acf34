package scsi

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"testing"
)

// segmentOf is a part of a copy in a test: units by their place in the list.
type segmentOf struct {
	from, to     uint16
	blocks       uint16
	source, dest uint64
}

// copyList is the parameter list of EXTENDED COPY.
func copyList(id byte, units []*Unit, segments ...segmentOf) []byte {
	be := binary.BigEndian
	b := make([]byte, 16)
	b[0] = id
	be.PutUint16(b[2:], uint16(32*len(units)))
	be.PutUint32(b[8:], uint32(28*len(segments)))
	for _, u := range units {
		d := make([]byte, 32)
		d[0], d[4], d[5], d[7] = 0xe4, 1, 3, 8
		copy(d[8:], u.naa())
		b = append(b, d...)
	}
	for _, s := range segments {
		b = be.AppendUint16(append(b, 2, 2, 0, 24), s.from) // DC: blocks of the destination
		b = append(be.AppendUint16(b, s.to), 0, 0)
		b = be.AppendUint64(be.AppendUint64(be.AppendUint16(b, s.blocks), s.source), s.dest)
	}
	return b
}

func copyCDB(list []byte) []byte {
	cdb := [16]byte{opExtendedCopy}
	binary.BigEndian.PutUint32(cdb[10:], uint32(len(list)))
	return cdb[:]
}

func extendedCopy(n *Nexus, list []byte) reply {
	return do(n, hex.EncodeToString(copyCDB(list)), list...)
}

// SPC-4 §6.4, §6.28.
func TestExtendedCopy(t *testing.T) {
	f := setup(t, Config{ID: 1}, 512)
	second := f.add(2, Config{ID: 2})
	n, other := f.nexus("a", 1), f.nexus("b", 1)
	readyAt(n, 2)
	data := pattern(16, 512, 1)
	want(t, do(n, cdb10(0x2a, 0, 0, 16), data...), "good")
	units := []*Unit{f.unit, second}
	status := "84 00 05 00 00 00 00 00 00 00 00 00 00 ff 00 00"
	want(t, do(n, status), "24/00")
	want(t, extendedCopy(n, copyList(5, units, segmentOf{0, 1, 8, 4, 100}, segmentOf{0, 0, 2, 0, 50})), "good")
	if r := want(t, do(n, status), "good"); r.In[4] != 1 || r.In[6] != 2 || binary.BigEndian.Uint32(r.In[8:]) != 10*512 {
		t.Errorf("the status is %x", r.In)
	}
	r := send(n, &Command{LUN: at(2), CDB: unhex(cdb10(0x28, 0, 100, 8)), InMax: 8 * 512})
	if !bytes.Equal(r.In, data[4*512:12*512]) {
		t.Error("the second unit has something else")
	}
	if got := do(n, cdb10(0x28, 0, 50, 2)).In; !bytes.Equal(got, data[:1024]) {
		t.Error("the first unit has something else")
	}

	// A reservation at the destination holds for copies, too, and a failure is
	// remembered.
	if f := second.change(t.Context(), func(s *State) *fault { return s.reserveUnit(other.ID()) }); f != nil {
		t.Fatal(f)
	}
	want(t, extendedCopy(n, copyList(6, units, segmentOf{0, 0, 1, 0, 9}, segmentOf{0, 1, 1, 0, 0})), "conflict")
	if r := do(n, "84 04 06 00 00 00 00 00 00 00 00 00 00 ff 00 00"); r.In[56] != byte(ReservationConflict) {
		t.Errorf("the failure is %x", r.In)
	}
}

func TestExtendedCopyRefusesWhatItDoesNotKnow(t *testing.T) {
	f := setup(t, Config{ID: 1}, 512)
	n := f.nexus("a", 1)
	one := []*Unit{f.unit}
	good := copyList(1, one, segmentOf{0, 0, 1, 0, 9})
	broken := func(at int, v byte) []byte {
		b := bytes.Clone(good)
		b[at] = v
		return b
	}
	unknown := &Unit{}
	unknown.config.Store(&Config{ID: 99})
	for name, c := range map[string]struct {
		list []byte
		how  string
	}{
		"a target type":          {broken(16, 0xe0), "26/07"},
		"a segment type":         {broken(48, 0x01), "26/09"},
		"inline data":            {broken(15, 1), "26/00"},
		"a short list":           {good[:10], "1a/00"},
		"a segment list too far": {broken(11, 200), "1a/00"},
		"an unknown unit":        {copyList(1, []*Unit{unknown}, segmentOf{0, 0, 1, 0, 9}), "0d/02"},
		"an unknown index":       {copyList(1, one, segmentOf{0, 1, 1, 0, 9}), "0d/02"},
		"a source that ends":     {copyList(1, one, segmentOf{0, 0, 2, testSize/512 - 1, 9}), "00/00"},
		"too many segments":      {copyList(1, one, make([]segmentOf, copySegmentsMax+1)...), "26/08"},
	} {
		if got := extendedCopy(n, c.list).String(); got != c.how {
			t.Errorf("%s: %s, want %s", name, got, c.how)
		}
	}
}

// Who takes a unit away, or resets it, stops the copies to it.
func TestACopyEndsWithItsDestination(t *testing.T) {
	f := setup(t, Config{ID: 1}, 512)
	n := f.nexus("a", 1)
	second := f.add(2, Config{ID: 2})
	f.ready(n)
	g := hold(f, "read")
	list := copyList(1, []*Unit{second, f.unit}, segmentOf{1, 0, 8, 0, 0})
	// The command is at LUN 2 and reads from LUN 1, which goes.
	readyAt(n, 2)
	r := start(n, &Command{LUN: at(2), CDB: copyCDB(list), Out: list})
	<-g.begun
	if err := f.target.RemoveUnit(1); err != nil {
		t.Fatal(err)
	}
	want(t, r.wait(), "0d/02")
}
