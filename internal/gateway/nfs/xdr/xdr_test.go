package xdr

import (
	"bytes"
	"errors"
	"testing"
)

func TestWhatIsWrittenIsRead(t *testing.T) {
	var w Writer
	w.Uint32(7)
	w.Uint64(1 << 40)
	w.Bool(true)
	w.Text("abcde")
	w.Fixed([]byte{1, 2})
	if err := w.Fill(9, func(p []byte) (int, error) { return copy(p, "xyz"), nil }); err != nil {
		t.Fatal(err)
	}
	w.SetUint32(0, 8)
	if w.Len()%4 != 0 {
		t.Errorf("%d bytes are no multiple of 4", w.Len())
	}
	r := NewReader(w.Bytes())
	if a, b, c := r.Uint32(), r.Uint64(), r.Bool(); a != 8 || b != 1<<40 || !c {
		t.Error(a, b, c)
	}
	if a, b, c := r.Opaque(5), r.Fixed(2), r.Opaque(9); string(a) != "abcde" || !bytes.Equal(b, []byte{1, 2}) || string(c) != "xyz" {
		t.Errorf("%q %v %q", a, b, c)
	}
	if len(r.Left()) != 0 || r.Err() != nil {
		t.Error(r.Left(), r.Err())
	}
}

func TestWhatIsTooLongIsRefused(t *testing.T) {
	for name, read := range map[string]func(*Reader){
		"number":       func(r *Reader) { r.Uint64() },
		"truth value":  func(r *Reader) { r.Bool() },
		"bytes":        func(r *Reader) { r.Opaque(1 << 30) },
		"limit":        func(r *Reader) { r.Opaque(3) },
		"fixed":        func(r *Reader) { r.Fixed(5) },
		"things":       func(r *Reader) { r.Count(1) },
		"fewer than 0": func(r *Reader) { r.Fixed(-1) },
	} {
		r := NewReader([]byte{0, 0, 0, 4})
		if read(&r); !errors.Is(r.Err(), ErrMalformed) || r.Uint32() != 0 {
			t.Errorf("%s: %v", name, r.Err())
		}
	}
}

// FuzzReader reads whatever comes in whatever order.
func FuzzReader(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 4, 5}, []byte{0, 0, 0, 1, 0, 0, 0, 2, 'a', 'b', 0, 0})
	f.Fuzz(func(t *testing.T, how, b []byte) {
		r := NewReader(b)
		for _, h := range how {
			before := len(r.Left())
			switch h % 6 {
			case 0:
				r.Uint32()
			case 1:
				r.Uint64()
			case 2:
				r.Bool()
			case 3:
				if p := r.Opaque(int(h)); len(p) > int(h) {
					t.Errorf("%d bytes, at most %d", len(p), h)
				}
			case 4:
				r.Fixed(int(h))
			case 5:
				r.Count(int(h))
			}
			if len(r.Left()) > before || r.Err() != nil && len(r.Left()) > 0 {
				t.Fatal("it goes back, or on after an error")
			}
		}
	})
}
