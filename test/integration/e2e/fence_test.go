//go:build integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/test/harness"
)

// I-7, I-9: the initiator's writes wait in the socket of a paused gateway, which resumes after the fence.
func TestAFenceOutlastsAPausedGateway(t *testing.T) {
	s := startShared(t, 2)
	step(t, "roll back an idle LUN", s.rollBackIdle)
	step(t, "unpublish", s.fencePublished)
	step(t, "acl deny", func() {
		owner, other := s.owner()
		p := s.path(owner, "denied")
		s.Check(p.write(s.Ctx, 0, 7))
		s.fence(owner, p, 1, func() { s.Ashlar("target", "acl", "deny", sharedTarget, "127.0.0.0/8") })
		s.Ashlar("target", "acl", "allow", sharedTarget, "127.0.0.0/8")
		s.wantFirstBlock(s.path(other, "next"), 1, 7)
	})
}

// fence calls revoke while a gateway is paused with a write in its socket.
func (s *shared) fence(gateway string, p *path, lun byte, revoke func()) {
	defer p.Close()
	pid := s.Node(gateway).PID
	s.Check(syscall.Kill(pid, syscall.SIGSTOP))
	s.Eventually("all threads have stopped", func() bool { // until then, the gateway can still apply the write
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		s.Check(err)
		return !slices.ContainsFunc(threads, func(file string) bool {
			stat, _ := os.ReadFile(file) // a thread that has exited is missing next time
			return !strings.Contains(string(stat), ") T ")
		})
	})
	_, err := p.Conn.Start(&iscsitest.Command{LUN: [8]byte{1: lun}, CDB: rw16(0x8a, 0, 1), Out: blockOf(666)})
	s.Check(err)
	revoke()
	s.Check(syscall.Kill(pid, syscall.SIGCONT))
	p.Conn.SetDeadline(time.Now().Add(harness.HangTimeout))
	if r, err := p.Conn.Wait(); err == nil && r.Status == 0 {
		s.T.Fatal("a write succeeded after the fence")
	}
	s.serves(gateway)
	s.AwaitRedundancy()
}

func (s *shared) wantFirstBlock(p *path, lun byte, value uint64) {
	s.T.Helper()
	defer p.Close()
	got, err := p.Do(s.Ctx, &iscsitest.Command{LUN: [8]byte{1: lun}, CDB: rw16(0x88, 0, 1), In: gatewayBlock})
	if s.Check(err); string(got) != string(blockOf(value)) {
		s.T.Fatalf("the block starts with %x, want %d", got[:8], value)
	}
}

func (s *shared) wantRefusal(text string, command ...string) {
	s.T.Helper()
	if _, err := s.Try(command...); err == nil || !strings.Contains(err.Error(), text) {
		s.T.Fatalf("%v: got %v, want %q", command, err, text)
	}
}

func (s *shared) rollBackIdle() {
	owner, other := s.owner()
	p := s.path(other, "user")
	s.Check(p.write(s.Ctx, 0, 1))
	s.Ashlar("image", "snapshot", "create", "shared@one")
	s.Check(p.write(s.Ctx, 0, 2))
	s.wantRefusal("is in use by", "image", "snapshot", "rollback", "shared@one", "--force")
	s.wantFirstBlock(p, 1, 2)
	s.Eventually("the rollback succeeds", func() bool { // the session ends, and the image may be rebalanced
		_, err := s.Try("image", "snapshot", "rollback", "shared@one", "--force")
		return err == nil
	})
	s.wantFirstBlock(s.path(other, "user"), 1, 1)
	s.wantFirstBlock(s.path(owner, "user"), 1, 1)
}

func (s *shared) fencePublished() {
	conn, err := admin.Connect(s.ClientFile())
	s.Check(err)
	defer conn.Close()
	s.Ashlar("image", "create", "claim", "--size", "16MiB")
	publish := func(gateway, initiator string) *path {
		p := s.path(gateway, initiator)
		l, err := conn.PublishImage(s.Ctx, "claim", admin.PublishOptions{Initiator: p.Login.Initiator})
		s.Check(err)
		p.Login.Target, p.Login.User, p.Login.Secret = l.Target, l.User, l.Secret
		return p
	}
	first, second := s.owner()
	p := publish(first, "old")
	_, err = p.Do(s.Ctx, &iscsitest.Command{CDB: rw16(0x8a, 0, 1), Out: blockOf(5)})
	s.Check(err)
	s.Ashlar("image", "resize", "claim", "32MiB")
	s.Eventually("the initiator is notified", func() bool {
		_, err := p.Do(s.Ctx, &iscsitest.Command{CDB: make([]byte, 6)})
		return err == nil && len(p.Conn.Events) > 0
	})
	s.wantRefusal("is published to", "image", "delete", "claim")
	s.wantRefusal("is published to", "image", "rename", "claim", "other")
	s.Ashlar("image", "snapshot", "create", "claim@one")
	s.wantRefusal("is published to", "image", "snapshot", "rollback", "claim@one", "--force")
	s.Ashlar("image", "snapshot", "delete", "claim@one", "--force")
	s.wantRefusal("is published to", "image", "resize", "claim", "8MiB", "--shrink")
	if list := s.Ashlar("target", "published", "list"); !strings.Contains(list, p.Login.Initiator) {
		s.T.Errorf("the list lacks the initiator:\n%s", list)
	}
	s.fence(first, p, 0, func() { s.Check(conn.UnpublishImage(s.Ctx, "claim", p.Login.Initiator)) })
	s.wantFirstBlock(publish(second, "new"), 0, 5)

	p = publish(first, "new") // the initiator fails over
	_, err = p.Do(s.Ctx, &iscsitest.Command{CDB: rw16(0x8a, 0, 1), Out: blockOf(6)})
	s.Check(err)
	q := publish(second, "new") // it fails over again, from a paused gateway
	s.fence(first, p, 0, func() { s.wantFirstBlock(q, 0, 6) })
	s.wantFirstBlock(q, 0, 6)
	_, err = q.Do(s.Ctx, &iscsitest.Command{CDB: make([]byte, 6)}) // it stays logged in
	s.Check(err)
	defer q.Close()
	s.Ashlar("target", "published", "remove", "claim")
	s.wantRefusal("is not published", "target", "published", "remove", "claim")
	s.Ashlar("image", "delete", "claim")
}
