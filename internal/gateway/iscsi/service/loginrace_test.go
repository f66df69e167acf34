package service

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// openDirectory accepts every login without taking serving.mu.
type openDirectory struct{ iscsi.Directory }

func (openDirectory) Access(_ context.Context, name string, _ *iscsi.Initiator) (*iscsi.Access, error) {
	return &iscsi.Access{Group: 1, Open: scsi.NewTarget(name).Open}, nil
}

// awaitViewBlocked returns when a goroutine of the test waits for the mutex in serving.view.
func awaitViewBlocked(t *testing.T) {
	t.Helper()
	stacks := make([]byte, 8<<20)
	poll(t, "the login waits for the mutex", func() bool {
		for g := range bytes.SplitSeq(stacks[:runtime.Stack(stacks, true)], []byte("\n\n")) {
			if bytes.Contains(g, []byte("[sync.Mutex.Lock")) && bytes.Contains(g, []byte(t.Name()+".func")) {
				return true
			}
		}
		return false
	})
}

// The login of host B overtakes the login of host A. Then B is removed from the ACL.
func TestAnInitiatorIsLoggedOutAfterConcurrentLogins(t *testing.T) {
	x := &target{Target: &admin.Target{Name: disk1, ACL: admin.ACL{Addresses: []string{"ALL"}}}}
	v := &targetView{nexuses: map[scsi.NexusID]*scsi.Nexus{}}
	x.views = map[viewer]*targetView{{}: v}
	log := slog.New(slog.DiscardHandler)
	s := &serving{conf: Config{Logger: log}, server: iscsi.NewServer(openDirectory{}, iscsi.Options{Log: log}), targets: map[string]*target{disk1: x}}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	wantError(t, "listen", err, nil)
	go s.server.Serve(t.Context(), ln)
	defer s.server.Close()

	s.mu.Lock() // the test acts as the login of B
	done := make(chan error, 1)
	go func() {
		_, err := s.viewTarget(disk1, &iscsi.Initiator{Name: hostA, From: netip.MustParseAddrPort("127.0.0.1:1")}, scsi.NexusID{Initiator: hostA})
		done <- err
	}()
	awaitViewBlocked(t)
	b := login(t, ln.Addr().String(), iscsitest.Options{Target: disk1, Initiator: hostB})
	session := s.server.Sessions()[0]
	v.nexuses[nexusOf(&session)] = nil
	s.mu.Unlock()
	wantError(t, "login of A", <-done, nil)
	if !s.entered(&session) {
		t.Error("the login of A has removed the nexus of B")
	}

	s.forget(disk1, nexusOf(&session)) // the logout must not depend on that record
	x.ACL = admin.ACL{}
	s.endForbidden(s.server.Sessions(), nil)
	if _, err := b.Ping(nil); err == nil {
		t.Error("B is still logged in")
	}
}
