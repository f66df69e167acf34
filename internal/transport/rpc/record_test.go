package rpc

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// records returns a link in records that can read what another such link has encoded.
func records(r io.Reader, encrypt bool) *link {
	l := newLink(feed{r: r})
	secret := make([]byte, 32)
	l.useRecords(secret, secret, &privacy{keyRing: trust.NewKeyRing(nil, nil), always: encrypt})
	return l
}

func sealed(l *link, head, payload []byte) []byte {
	return bytes.Join(must(new(output).fill(l.out, []*frame{{head: head, payload: payload}})), nil)
}

// threeFrames returns frames as they are on the wire, and what they say together.
func threeFrames(encrypt bool) (a, b, c, content []byte) {
	l := records(nil, encrypt)
	next := func(head, payload string) []byte {
		content = append(content, head+payload...)
		return sealed(l, []byte(head), []byte(payload))
	}
	a, b, c = next("head 1", "payload 1"), next("head 2", "payload 2"), next("head 3", "payload 3")
	return a, b, c, content
}

func TestNothingIsReadFromTheFirstRecordOnThatWasMeddledWith(t *testing.T) {
	for _, encrypt := range []bool{false, true} {
		a, b, c, content := threeFrames(encrypt)
		check := func(what string, most int, parts ...[]byte) {
			t.Helper()
			l, buf := records(bytes.NewReader(slices.Concat(parts...)), false), make([]byte, 100)
			n, err := io.ReadFull(l, buf)
			if err != errForged && err != errCutShort || n > most || !bytes.HasPrefix(content, bytes.TrimRight(buf, "\x00")) {
				t.Errorf("%s: %d bytes of %q, %v", what, n, buf, err)
			}
			if n, err := l.Read(buf); n > 0 || err == nil {
				t.Errorf("%s: it goes on", what)
			}
		}
		one, head := len(content)/3, recordOverhead+len("head 1")
		check("replayed", one, a, a, b)
		check("dropped", one, a, c)
		check("reordered", one, a, c, b)
		check("another's payload", one-1, a[:head], b[head:])
		check("cut short", 2*one-1, a, b[:len(b)-1])
		for bit := range 8 * len(b) {
			changed := bytes.Clone(b)
			changed[bit/8] ^= 1 << (bit % 8)
			check("changed", 2*one-1, a, changed, c)
		}
	}
}

// halting is a connection that gives little at a time, with deadlines in between.
type halting struct {
	r   io.Reader
	rng *rand.Rand
}

func (h halting) Read(p []byte) (int, error) {
	if h.rng.IntN(3) == 0 {
		return 0, os.ErrDeadlineExceeded
	}
	return h.r.Read(p[:min(len(p), anySize(h.rng))])
}

func anySize(rng *rand.Rand) int { return 1 + rng.IntN(wire.PayloadMax>>rng.IntN(20)) }

func TestRecordsAreReadWhereverReadingIsInterrupted(t *testing.T) {
	rng, random := rand.New(rand.NewPCG(1, 2)), rand.NewChaCha8([32]byte{})
	var stream, want, got bytes.Buffer
	w := records(nil, false)
	for range 200 {
		b := make([]byte, anySize(rng))
		random.Read(b)
		want.Write(b)
		head := min(len(b), anySize(rng))
		w.privacy.always = rng.IntN(2) == 0
		stream.Write(sealed(w, b[:head], b[head:]))
	}
	r, buf := records(halting{&stream, rng}, false), make([]byte, wire.PayloadMax)
	for {
		p := buf[:anySize(rng)]
		n, err := r.Read(p)
		if err == io.EOF {
			break
		} else if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
		got.Write(p[:n])
		fill(p, 1)
	}
	if !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Error("the content differs")
	}
}

func TestAKeyIsChangedWhenItHasSealedEnough(t *testing.T) {
	k := recordKey{secret: make([]byte, 32)}
	used := map[string]int{}
	for range 3 * keyBytesMax / wire.PayloadMax {
		aead, nonce := k.next(recordClear | wire.PayloadMax)
		used[string(aead.Seal(nil, make([]byte, len(nonce)), nil, nil))]++
	}
	if len(used) != 3 {
		t.Errorf("%d keys, want 3", len(used))
	}
}

func FuzzRecords(f *testing.F) {
	var content []byte
	for _, encrypt := range []bool{false, true} {
		var a, b, c []byte
		a, b, c, content = threeFrames(encrypt)
		f.Add(slices.Concat(a, b, c))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if got, _ := io.ReadAll(records(bytes.NewReader(in), false)); !bytes.HasPrefix(content, got) {
			t.Errorf("%q was never sent", got)
		}
	})
}
