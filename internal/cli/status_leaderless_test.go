package cli

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/statuscmd"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
)

// A master that takes connections and says nothing is as good as none, and
// must not hold status up.
func TestStatusWithoutALeader(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	gone := sockettest.Addr(t)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 2)), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("ASHLAR_SECRET_FILE", secret)
	began := time.Now()
	out, _, code := run(t, "status", "--timeout", "300ms", "--cluster", l.Addr().String()+","+gone)
	if took := time.Since(began); took > statuscmd.DefaultTimeout {
		t.Errorf("it took %v", took)
	}
	if code != exit.Unavailable {
		t.Errorf("exit status %d", code)
	}
	for _, want := range []string{"health: unknown", "none of the 2 known masters responds", l.Addr().String(), "no answer: "} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}
