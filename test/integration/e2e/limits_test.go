//go:build integration

package e2e

import (
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/test/harness"
)

// deep is how many commands a path of limits has under way.
const deep = 8

// limits checks that a limit is shared by the two paths of one initiator, and by two initiators at
// two gateways. Throughput above the limit and its burst is a failure. Throughput below half of the
// limit is only a warning.
func (s *shared) limits() {
	s.T.Helper()
	owner, other := s.owner()
	const perSecond, burst, commands = 100, 100 * time.Millisecond, 120
	for _, l := range []struct {
		flag, value string
		blocks      int
		names       [2]string
	}{
		{"initiator-iops", "100", 1, [2]string{"one", "one"}},
		{"initiator-bandwidth", "6400KiB", 16, [2]string{"one", "one"}},
		{"iops", "100", 1, [2]string{"one", "two"}},
		{"bandwidth", "6400KiB", 16, [2]string{"one", "two"}},
		{"image-iops", "100", 1, [2]string{"one", "two"}},
		{"image-bandwidth", "6400KiB", 16, [2]string{"one", "two"}},
	} {
		b, _, _ := strings.Cut(l.flag, "iops")
		b, _, _ = strings.Cut(b, "bandwidth")
		set := func(value, burst string) {
			if flag, ok := strings.CutPrefix(l.flag, "image-"); ok {
				s.Ashlar("image", "limit", "shared", "--"+flag, value, "--burst", burst)
				harness.Elapse(s.Ctx, state.ReadDelegationMax) // the other gateway may still read directly
				return
			}
			s.Ashlar("target", "lun", "set", sharedTarget, "1", "--"+l.flag, value, "--"+b+"burst", burst)
		}
		set(l.value, burst.String())
		paths := []*path{s.path(owner, l.names[0]), s.path(other, l.names[1])}
		for _, p := range paths {
			_, err := p.read(s.Ctx, 0)
			s.Check(err)
		}
		var reading sync.WaitGroup
		began := time.Now()
		for _, p := range paths {
			reading.Go(func() {
				if err := p.reads(commands/len(paths), l.blocks); err != nil {
					s.T.Error(err)
				}
			})
		}
		reading.Wait()
		took := time.Since(began)
		for _, p := range paths {
			p.Close()
		}
		set("0", "0s")
		s.T.Logf("%s: %d commands took %v", l.flag, commands, took.Round(time.Millisecond))
		least := (commands-1)*time.Second/perSecond - burst
		if took < least {
			s.T.Errorf("%s: %d commands by two paths took %v, want at least %v", l.flag, commands, took, least)
		}
		harness.WarnIfSlow(s.T, "reading at the limit "+l.flag, took, 2*(least+burst))
	}
}

// reads reads the first blocks n times, with several commands under way.
func (p *path) reads(n, blocks int) error {
	p.Conn.SetDeadline(time.Now().Add(harness.HangTimeout))
	for begun, done := 0, 0; done < n; {
		for ; begun < min(n, done+deep); begun++ {
			if _, err := p.Conn.Start(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: rw16(0x88, 0, blocks), In: blocks * gatewayBlock}); err != nil {
				return err
			}
		}
		switch r, err := p.Conn.Wait(); {
		case err != nil:
			return err
		case r.Status == 0:
			done++
		case r.Again():
			begun--
		default:
			return iscsitest.DiskError{Result: r}
		}
	}
	return nil
}
