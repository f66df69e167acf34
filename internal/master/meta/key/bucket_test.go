package key_test

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
)

// FuzzIndexKeys checks that index keys decode, and that they sort by object key and then by number.
func FuzzIndexKeys(f *testing.F) {
	names := []string{"", "\x00", "\x00\x00", "\x00\x01", "\x01", "a", "a\x00", "a\x00\x01", "a\xff"}
	for _, a := range names {
		for _, b := range names {
			f.Add(a, uint64(1<<64-1), b, uint64(1)<<48)
		}
	}
	f.Fuzz(func(t *testing.T, a string, m uint64, b string, n uint64) {
		ka, kb := key.Indexed(key.KindVersion, ino, a, m), key.Indexed(key.KindVersion, ino, b, n)
		if name, number := key.IndexedParts(ka); name != a || number != m {
			t.Errorf("%q, %d is read as %q, %d", a, m, name, number)
		}
		if bytes.Compare(ka, kb) != cmp.Or(strings.Compare(a, b), cmp.Compare(m, n)) {
			t.Errorf("%x and %x are in the wrong order", ka, kb)
		}
		lo, hi := key.IndexRange(key.KindVersion, ino, b)
		if within := bytes.Compare(lo, ka) <= 0 && bytes.Compare(ka, hi) < 0; within != (a == b) {
			t.Errorf("%q is in the range of %q: %v", a, b, within)
		}
	})
}

func scanSome(tx key.Tx, lo, hi []byte, limit int) (out []string) {
	tx.Scan(lo, hi, func(k, v []byte) bool {
		out = append(out, string(k)+"="+string(v))
		return len(out) < limit
	})
	return out
}

func TestABufferReadsItsWritesAndHoldsThemBack(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	name := func() []byte { return []byte{'a' + byte(rng.IntN(10))} }
	write := func(txs ...key.Tx) {
		k, v, remove := name(), name()[:rng.IntN(2)], rng.IntN(3) == 0
		for _, tx := range txs {
			if remove {
				tx.Delete(k)
			} else {
				tx.Set(k, v)
			}
		}
	}
	for range 200 {
		var under, direct metatest.Mem
		for range rng.IntN(10) {
			write(&under, &direct)
		}
		under.Commit()
		b := key.NewBuffer(&under)
		for range 12 {
			lo, hi, limit := name(), name(), 1+rng.IntN(6)
			if got, want := scanSome(b, lo, hi, limit), scanSome(&direct, lo, hi, limit); !reflect.DeepEqual(got, want) {
				t.Fatalf("scan from %s to %s: %q, want %q", lo, hi, got, want)
			}
			got, found := b.Get(lo)
			if want, exists := direct.Get(lo); found != exists || !bytes.Equal(got, want) {
				t.Fatalf("get %s: %q, %v, want %q, %v", lo, got, found, want, exists)
			}
			write(b, &direct)
		}
		if len(under.Batch()) > 0 {
			t.Fatal("a write was passed on before Flush")
		}
		b.Flush()
		if got, want := scanSome(&under, nil, []byte("z"), 99), scanSome(&direct, nil, []byte("z"), 99); !reflect.DeepEqual(got, want) {
			t.Fatalf("after Flush: %q, want %q", got, want)
		}
	}
}
