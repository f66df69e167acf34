// Package sockettest provides loopback addresses and an in-memory network for tests.
package sockettest

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Addr returns an address of the loopback at which the servers of a test may listen, one
// after the other, until the test ends. It refuses connections while none does.
func Addr(t testing.TB) string {
	t.Helper()
	r, err := socket.Reserve("127.0.0.1:0", false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Release)
	return r.Addr
}
