package fusefs_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kernel repeats a path walk only once. Another client replaces the file just before each open
// and each repeated lookup. The kernel takes part, so the leader's latency is real time.
func TestOpeningAReplacedFileSucceedsIfTheLeaderIsSlow(t *testing.T) {
	const latency = 1500 * time.Millisecond
	for _, slow := range []string{"nothing", "lookup", "permission check", "another thread"} {
		t.Run(slow, func(t *testing.T) {
			t.Parallel()
			c := filetest.New()
			dir, cl := mountClient(t, c, nil)
			other := c.Client()
			root := c.Volume().Root
			replace := func() error {
				ctx, cred := context.Background(), ashlar.Cred{}
				if err := other.Do(ctx, cred, &wire.Make{Parent: root, Name: "new", Type: ashlar.TypeFile, Mode: 0o644}, nil); err != nil {
					return err
				}
				return other.Do(ctx, cred, &wire.Rename{OldParent: root, OldName: "new", NewParent: root, NewName: "f"}, nil)
			}
			ok(t, replace())
			cl.Attach(nil) // no further leases, as for a contended file

			var opens atomic.Int32
			var delayed, lookedUp atomic.Bool
			delay := func(step string) {
				if step == slow && !delayed.Swap(true) {
					<-time.After(latency)
				}
			}
			locked, made := make(chan struct{}), make(chan error, 1)
			var previous atomic.Value
			cl.SetFault(func(op string) error {
				if op == "Release" { // sent in the background
					return nil
				}
				before := previous.Swap(op)
				switch {
				case op == "Make":
					close(locked)
					delay("another thread")
				case op == "Lookup" && opens.Load() == 1:
					delay("lookup")
					lookedUp.Store(true)
					return replace()
				case op == "GetAttr" && lookedUp.Load():
					delay("permission check")
				case op == "Open" && before != "Lookup": // the kernel's open, which follows a permission check
					if opens.Add(1) == 1 && slow == "another thread" { // mkdir(2) locks the directory in the kernel
						go func() { made <- os.Mkdir(filepath.Join(dir, "d"), 0o755) }()
						<-locked
					}
					return replace()
				}
				return nil
			})
			f, err := os.Open(filepath.Join(dir, "f"))
			ok(t, err)
			ok(t, f.Close())
			if n := opens.Load(); n != 2 {
				t.Fatalf("the kernel sent %d opens, want 2", n)
			}
			if slow == "another thread" {
				ok(t, <-made)
			}
		})
	}
}
