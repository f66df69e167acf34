package device

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func newStore(t *testing.T, size int64) *store {
	t.Helper()
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, imageName), nil, 0o600))
	must(t, os.Truncate(filepath.Join(dir, imageName), size))
	s, err := openStore(dir)
	must(t, err)
	t.Cleanup(func() { must(t, s.close()) })
	return s
}

// After a power loss each sector is what it was at the last flush or became by a write
// since, and every such outcome happens.
func TestOfWhatWasNotFlushedAnyPartIsKept(t *testing.T) {
	outcomes := map[string]bool{}
	for seed := range uint64(200) {
		s := newStore(t, 4*sector)
		for i, flush := range []bool{true, false, false} {
			must(t, s.write(bytes.Repeat([]byte{byte('a' + i)}, 2*sector), int64(i)*sector/2*2))
			if flush {
				must(t, s.flush())
			}
		}
		must(t, s.zero(0, sector)) // a, b and c overlap: a a - -, - b b -, - - c c
		must(t, s.cut(rand.New(rand.NewPCG(seed, 0))))
		b := make([]byte, 4*sector)
		_, err := s.read(b, 0)
		must(t, err)
		medium := make([]byte, len(b))
		if _, err := s.medium.ReadAt(medium, 0); err != nil || !bytes.Equal(b, medium) {
			t.Fatalf("seed %d: what is seen is not what the medium has, %v", seed, err)
		}
		got := ""
		for i := 0; i < len(b); i += sector {
			if !bytes.Equal(b[i:i+sector], bytes.Repeat(b[i:i+1], sector)) {
				t.Fatalf("seed %d: sector %d is torn", seed, i/sector)
			}
			got += string(rune(max(b[i], '.')))
		}
		outcomes[got] = true
	}
	for got := range outcomes {
		for i, may := range []string{".a", "ab", ".bc", ".c"} {
			if !bytes.ContainsRune([]byte(may), rune(got[i])) {
				t.Errorf("sector %d of %q may be one of %q", i, got, may)
			}
		}
	}
	if len(outcomes) != 2*2*3*2 {
		t.Errorf("%d outcomes, want 24: %v", len(outcomes), outcomes)
	}
}

func TestACacheThatIsFullGoesToTheMedium(t *testing.T) {
	s := newStore(t, cacheMax*2)
	piece := bytes.Repeat([]byte("x"), 1<<20)
	for i := range int64(cacheMax>>20) + 2 {
		must(t, s.write(piece, i<<20))
	}
	if s.cached > cacheMax || len(s.cache) != cacheMax>>20 {
		t.Errorf("%d bytes in %d writes", s.cached, len(s.cache))
	}
	b := make([]byte, 1)
	if _, err := s.medium.ReadAt(b, 0); err != nil || b[0] != 'x' {
		t.Errorf("%q, %v", b, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
