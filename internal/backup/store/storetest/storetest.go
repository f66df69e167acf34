// Package storetest checks that an implementation of store.Store keeps its contract.
package storetest

import (
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// Check tests an empty store, and leaves it empty.
func Check(t *testing.T, s store.Store) {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	wantList := func(prefix string, want ...store.Object) {
		t.Helper()
		if got, err := s.List(ctx, prefix); err != nil || !slices.Equal(got, want) {
			t.Errorf("List(%q) = %v, %v; want %v", prefix, got, err, want)
		}
	}
	must(store.Prepare(ctx, s))
	must(store.Prepare(ctx, s))
	wantList("")

	const digits = "0123456789"
	all := []store.Object{{Name: "a-b", Size: 1}, {Name: "a/1/x", Size: 10}, {Name: "a/empty"}, {Name: "ab/ü +%&=?#x", Size: 3}}
	for _, o := range all {
		must(s.Create(ctx, o.Name, []byte(digits[:o.Size])))
		must(s.Create(ctx, o.Name, []byte(digits[:o.Size])))
		if err := s.Create(ctx, o.Name, []byte(digits[:o.Size]+"!")); !errors.Is(err, fs.ErrExist) {
			t.Errorf("replacing %s: %v", o.Name, err)
		}
	}
	wantList("", all...)
	wantList("a/", all[1:3]...)
	wantList("a/e", all[2])
	wantList("ab/ü +", all[3])
	wantList("none/")

	for _, r := range []struct {
		offset, length int64
		want           string
	}{{0, store.ToEnd, digits}, {7, store.ToEnd, "789"}, {2, 3, "234"}, {8, 5, "89"}, {3, 0, ""}, {10, 1, ""}, {20, store.ToEnd, ""}} {
		if got, err := s.Read(ctx, "a/1/x", r.offset, r.length); err != nil || string(got) != r.want {
			t.Errorf("Read(%d, %d) = %q, %v; want %q", r.offset, r.length, got, err, r.want)
		}
	}
	for _, name := range []string{"", "/a", "a//b", "../a", "a/.b"} {
		if s.Create(ctx, name, nil) == nil {
			t.Errorf("the name %q was accepted", name)
		}
	}
	for _, o := range all {
		must(s.Delete(ctx, o.Name))
		must(s.Delete(ctx, o.Name))
		if _, err := s.Read(ctx, o.Name, 0, store.ToEnd); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading the deleted %s: %v", o.Name, err)
		}
	}
	wantList("")
}
