package wire

import (
	"bytes"
	"reflect"
	"testing"
)

func TestGrantsFollowAMessageThatIsTheSameWithout(t *testing.T) {
	granted := 0
	for _, k := range Kinds() {
		m := New(k)
		fill(reflect.ValueOf(m), new(uint64), 0)
		normal(m)
		bare, _ := Encode(nil, m)
		none, next := bytes.Clone(bare), Grant("g")
		eachGrant(m, func(g *Grant) { *g, next, none = next, next+"g", append(none, 0, 0, 0, 0) })
		if !hasGrants(m) {
			continue
		}
		granted++
		b, err := Encode(nil, m)
		got := New(k)
		if err != nil || !bytes.HasPrefix(b, bare) || Decode(b, got) != nil || !reflect.DeepEqual(m, got) {
			t.Errorf("%+v became %+v: %v", m, got, err)
		}
		if Decode(b[:len(b)-1], New(k)) == nil || Decode(none, New(k)) == nil {
			t.Errorf("%T is taken with a part of a grant, or with empty ones", m)
		}
		record := Encoder(nil)
		if m.Fields(record); !bytes.Equal(record.Bytes(), bare) {
			t.Errorf("%T has its grants in a record", m)
		}
	}
	if granted != 12 {
		t.Errorf("%d kinds have grants", granted)
	}
}
