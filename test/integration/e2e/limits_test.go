//go:build integration

package e2e

import (
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

// deep is how many commands a path of limits has under way.
const deep = 8

// limits looks whether limits hold for an initiator with two paths, and for two
// initiators at two gateways, as if there were one. What goes through is at most the limit
// and its burst, as one gateway counts for all; that it is more than half of the limit
// is for machines that are slow.
func (s *shared) limits() {
	s.t.Helper()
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
	} {
		b, _, _ := strings.Cut(l.flag, "iops")
		b, _, _ = strings.Cut(b, "bandwidth")
		set := func(value, burst string) {
			s.ashlar("target", "lun", "set", sharedTarget, "1", "--"+l.flag, value, "--"+b+"burst", burst)
		}
		set(l.value, burst.String())
		paths := []*path{s.path(owner, l.names[0]), s.path(other, l.names[1])}
		for _, p := range paths {
			_, err := p.read(s.ctx, 0)
			s.ok(err)
		}
		var reading sync.WaitGroup
		began := time.Now()
		for _, p := range paths {
			reading.Go(func() {
				if err := p.reads(commands/len(paths), l.blocks); err != nil {
					s.t.Error(err)
				}
			})
		}
		reading.Wait()
		took := time.Since(began)
		for _, p := range paths {
			p.Close()
		}
		set("0", "0s")
		s.t.Logf("%s: %d commands took %v", l.flag, commands, took.Round(time.Millisecond))
		if least := (commands-1)*time.Second/perSecond - burst; took < least || took > 2*(least+burst) {
			s.t.Errorf("%s: %d commands by two paths took %v, want %v", l.flag, commands, took, least)
		}
	}
}

// reads reads the first blocks n times, with several commands under way.
func (p *path) reads(n, blocks int) error {
	p.Conn.SetDeadline(time.Now().Add(readyTimeout))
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
