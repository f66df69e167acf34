package fusefs

import "testing"

// A read that has to wait after all is answered from the buffer that it was to be begun
// with: to lose one for each costs more than to read.
func TestAReadThatCouldNotBeBegunKeepsItsBuffer(t *testing.T) {
	r := new(request)
	defer r.free()
	begun := r.payload(RequestMax)
	if after := r.payload(RequestMax); &after[0] != &begun[0] {
		t.Error("it takes another")
	}
}
