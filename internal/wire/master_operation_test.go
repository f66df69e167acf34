package wire

import (
	"reflect"
	"testing"
)

func FuzzAPreconditionSurvivesTheRequestAndTheRefusal(f *testing.F) {
	for _, p := range []*Precondition{nil, {}, {Inode: 1<<64 - 1, Version: 7}} {
		m, got := &Operation{If: p, Body: &Open{Truncate: true}}, new(Operation)
		b, err := Encode(nil, m)
		if err != nil || Decode(b, got) != nil || !reflect.DeepEqual(got.If, p) {
			f.Fatalf("%v was decoded as %v: %v", p, got.If, err)
		}
		f.Add(b)
	}
	if New(kindPrecondition) != nil {
		f.Fatal("a message has the kind of the precondition")
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Operation
		if Decode(b, &m) != nil || m.If == nil {
			return
		}
		if got, ok := AsPreconditionFailed(PreconditionFailed(*m.If)); !ok || got != *m.If {
			t.Errorf("the refusal reports %v, want %v", got, m.If)
		}
	})
}
