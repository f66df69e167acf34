package master

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withDrainedDisk returns a site whose disk 1 is in no group, but still has chunks.
func withDrainedDisk(t *testing.T) *diskSite {
	s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 2})
	s.report(func(d *wire.DiskInfo) { d.Chunks = 5 })
	conn := s.adminConn()
	if err := errors.Join(conn.DrainDisk(s.ctx(), 1), conn.WaitDiskDrained(s.ctx(), 1, nil)); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyForceRemovesADiskThatMayHaveALastCopy(t *testing.T) { // I-16
	for reason, cause := range map[string]func(*diskSite){
		"former replicas": func(*diskSite) {},
		"unreadable blocks": func(s *diskSite) {
			s.unmount()
			s.reportUnreadable(s.servers[1])
		},
		"has not reported": func(s *diskSite) {
			for _, f := range s.servers {
				f.stop()
			}
			<-time.After(3 * time.Minute) // their sessions end
		},
	} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := withDrainedDisk(t)
				cause(s)
				conn := s.adminConn()
				if err := conn.RemoveDisk(t.Context(), 1, false); !errors.Is(err, ashlar.Busy) || !strings.Contains(err.Error(), reason) {
					t.Fatalf("the removal returns %v", err)
				}
				if err := conn.RemoveDisk(t.Context(), 1, true); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

func TestARemovalWaitsWhileTheDiskDeletesItsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, removed := withDrainedDisk(t), make(chan error, 1)
		conn := s.adminConn()
		go func() { removed <- conn.RemoveDisk(t.Context(), 1, false) }()
		for range 5 {
			select {
			case err := <-removed:
				t.Fatalf("the removal did not wait: %v", err)
			case <-time.After(7 * time.Second):
				s.report(func(d *wire.DiskInfo) { d.Chunks-- })
			}
		}
		if err := <-removed; err != nil {
			t.Fatal(err)
		}
	})
}
