package wire

import (
	"reflect"
	"testing"
)

//wire:extensible
type itemBefore struct{ ID uint64 }

//wire:extensible
type itemAfter struct {
	ID    uint64
	Name  string `wire:"optional,8"`
	Force bool   `wire:"optional"`
}

//wire:struct
type pageBefore struct {
	Items []itemBefore `wire:"4"`
	Next  uint32
}

//wire:struct
type pageAfter struct {
	Items []itemAfter `wire:"4"`
	Next  uint32
}

func TestReleasesWithAndWithoutOptionalFieldsUnderstandEachOther(t *testing.T) {
	before := &pageBefore{[]itemBefore{{1}, {2}}, 9}
	after := &pageAfter{[]itemAfter{{1, "a", true}, {2, "b", false}}, 9}
	type coded interface{ Fields(*Codec) }
	for _, c := range []struct{ sent, got, want coded }{
		{after, new(pageAfter), after},
		{after, new(pageBefore), before},
		{before, new(pageAfter), &pageAfter{[]itemAfter{{ID: 1}, {ID: 2}}, 9}},
	} {
		w := Encoder(nil)
		c.sent.Fields(w)
		r := Decoder(w.Bytes())
		if c.got.Fields(r); r.Finish() != nil || !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%+v became %+v (%v), want %+v", c.sent, c.got, r.Err(), c.want)
		}
		for n := range w.Bytes() {
			r := Decoder(w.Bytes()[:n])
			if c.got.Fields(r); r.Finish() == nil {
				t.Errorf("%+v was decoded from its first %d bytes", c.sent, n)
			}
		}
	}
}

func FuzzExtensible(f *testing.F) {
	w := Encoder(nil)
	(&pageAfter{[]itemAfter{{1, "a", true}}, 9}).Fields(w)
	f.Add(w.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		var after pageAfter
		r := Decoder(b)
		if after.Fields(r); r.Finish() != nil {
			return
		}
		var before pageBefore
		r = Decoder(b)
		if before.Fields(r); r.Finish() != nil || before.Next != after.Next || len(before.Items) != len(after.Items) {
			t.Errorf("%+v is %+v without its optional fields: %v", after, before, r.Err())
		}
	})
}
