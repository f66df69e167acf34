package file_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// slowTruncation is a leader whose next truncation takes ten seconds, even if the caller stops waiting.
type slowTruncation struct {
	*filetest.Client
	armed, pending atomic.Bool
	done           chan error
}

func (s *slowTruncation) Do(caller context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	if wire.Changes(body) && s.armed.CompareAndSwap(true, false) {
		s.pending.Store(true)
		time.AfterFunc(10*time.Second, func() {
			s.done <- s.Client.Do(ctx, cred, body, nil)
			s.pending.Store(false)
		})
		<-caller.Done()
		return ashlar.Timeout
	}
	pending := s.pending.Load()
	err := s.Client.Do(caller, cred, body, reply)
	if e, is := reply.(*wire.Entry); is {
		e.Unsettled = pending
	}
	return err
}

// I-7
func TestAnAbandonedTruncationDoesNotRemoveLaterChanges(t *testing.T) {
	const old = "old data"
	changes := []struct {
		name, want string
		do         func(*file.Handle) error
	}{
		{"write", "\x00\x00new", func(h *file.Handle) error { return h.WriteAt(ctx, []byte("new"), 2) }},
		{"append", "new", func(h *file.Handle) error { _, err := h.Append(ctx, []byte("new"), 0); return err }},
		{"allocate", "\x00\x00", func(h *file.Handle) error { return h.Allocate(ctx, 0, 2, false) }},
		{"zero", "\x00\x00", func(h *file.Handle) error { return h.Zero(ctx, 0, 2, false) }},
		{"old size", strings.Repeat("\x00", len(old)), func(h *file.Handle) error { return h.Truncate(ctx, uint64(len(old))) }},
	}
	for _, how := range []string{"open file", "closed file", "O_TRUNC"} {
		for _, change := range changes {
			t.Run(how+"/"+change.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := filetest.New()
					leader := &slowTruncation{Client: c.Client(), done: make(chan error, 1)}
					fs := file.New(file.Options{
						Meta: leader, Data: leader.Client, Volume: c.Volume(), WriteBehind: true,
						Clock: bubbleClock{clock.Real}, Lease: func() time.Duration { return time.Minute },
					})
					leader.Attach(fs)
					defer fs.Close(ctx)
					h := create(t, fs, "f")
					ok(t, h.WriteAt(ctx, []byte(old), 0))
					ok(t, h.Sync(ctx, false))
					if how != "open file" {
						ok(t, h.Close(ctx))
					}
					soon, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					leader.armed.Store(true)
					var err error
					if how == "O_TRUNC" {
						_, err = fs.Open(soon, root, h.Inode(), rw|file.Truncate)
					} else {
						_, err = fs.SetAttr(soon, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetSize})
					}
					if !errors.Is(err, ashlar.Timeout) {
						t.Fatalf("the truncation returned %v", err)
					}
					h = open(t, fs, "f", rw)
					ok(t, change.do(h))
					ok(t, h.Sync(ctx, false))
					ok(t, <-leader.done)
					other, _ := newFS(c)
					defer other.Close(ctx)
					if got := contents(t, open(t, other, "f", file.Read)); string(got) != change.want {
						t.Errorf("the file contains %q, want %q", got, change.want)
					}
				})
			})
		}
	}
}
