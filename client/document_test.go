package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// documenting is the masters as far as documents go.
type documenting struct {
	file.Meta
	mem metatest.Mem
	// before, if set, is called before each request.
	before func(body wire.Message)
}

func (m *documenting) Do(_ context.Context, _ ashlar.Cred, body, reply wire.Message) error {
	if m.before != nil {
		m.before(body)
	}
	r, _, _, err := document.Evaluate(&m.mem, body, wire.LatestCapability)
	m.mem.Commit()
	if err != nil {
		return err
	}
	b, err := wire.Encode(nil, r)
	if err != nil {
		return err
	}
	return wire.Decode(b, reply)
}

func TestDocumentsAreChangedByCompareAndSet(t *testing.T) {
	c, ctx := &Client{meta: &documenting{}}, t.Context()
	ok(t, c.PutDocuments(ctx, ashlar.Document{Name: "a/1", Value: []byte("one")}, ashlar.Document{Name: "a/2", Value: []byte{}}, ashlar.Document{Name: "b", Value: []byte("b")}))
	docs, rev, err := c.Documents(ctx, "a/")
	ok(t, err)
	if want := []ashlar.Document{{Name: "a/1", Version: 1, Value: []byte("one")}, {Name: "a/2", Version: 1, Value: []byte{}}}; !reflect.DeepEqual(docs, want) || rev != 1 {
		t.Fatalf("%v of revision %d, want %v", docs, rev, want)
	}
	if err := c.PutDocuments(ctx, ashlar.Document{Name: "a/1", Value: []byte("x")}); !errors.Is(err, ashlar.Exist) {
		t.Errorf("made twice: %v", err)
	}
	docs[0].Value, docs[1].Value = nil, []byte("two")
	ok(t, c.PutDocuments(ctx, docs...))
	if err := c.PutDocuments(ctx, docs...); !errors.Is(err, ashlar.Conflict) {
		t.Errorf("changed twice: %v", err)
	}
	gone, err := c.Document(ctx, "a/1")
	ok(t, err)
	there, err := c.Document(ctx, "a/2")
	ok(t, err)
	if gone.Version != 0 || there.Version != 2 || string(there.Value) != "two" {
		t.Errorf("%+v, %+v", gone, there)
	}
}

// A list that does not fit one answer is of one moment nevertheless.
func TestAListOfSeveralPagesIsConsistent(t *testing.T) {
	m := &documenting{}
	c, ctx := &Client{meta: m}, t.Context()
	const n = 60
	write := func(version uint64, fill byte) {
		for i := range n {
			v := make([]byte, wire.DocumentMax)
			v[0] = fill
			ok(t, c.PutDocuments(ctx, ashlar.Document{Name: fmt.Sprintf("%02d", i), Version: version, Value: v}))
			if version != 0 {
				version++
			}
		}
	}
	write(0, 1)
	m.before = func(body wire.Message) {
		if q, is := body.(*wire.ListDocuments); is && q.After != "" {
			m.before = nil
			write(1, 2)
		}
	}
	docs, rev, err := c.Documents(ctx, "")
	ok(t, err)
	if len(docs) != n || rev != 2*n || m.before != nil {
		t.Fatalf("%d documents of revision %d", len(docs), rev)
	}
	for _, d := range docs {
		if d.Value[0] != 2 {
			t.Errorf("%s is of an earlier moment", d.Name)
		}
	}
}
