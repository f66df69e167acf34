package program

import "testing"

func TestOnlyTheBeginningOfWhatAProgramSaysIsKept(t *testing.T) {
	var h head
	for range 3 {
		if n, err := h.Write(make([]byte, headMax-1)); n != headMax-1 || err != nil {
			t.Error(n, err)
		}
	}
	if len(h) != headMax {
		t.Errorf("%d bytes are kept, want %d", len(h), headMax)
	}
}
