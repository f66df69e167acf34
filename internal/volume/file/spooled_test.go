package file_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool/spooltest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// mortal is a process with a session and a spool. It dies after a number of steps, each of which is
// a write to the spool, a request or a reply. From then on it has no effect on anything.
type mortal struct {
	*filetest.Client
	*spooltest.Memory
	over chan struct{} // closed at the end of the test

	mu    sync.Mutex
	steps int // that are left; negative for no limit
}

var errDead = ashlar.E("", ashlar.IO, "", errors.New("the process is dead"))

func newMortal(t *testing.T, c *filetest.Cluster, storage *spooltest.Memory) *mortal {
	p := &mortal{Client: c.Client(), Memory: storage, over: make(chan struct{}), steps: -1}
	p.Attach(p)
	t.Cleanup(func() { close(p.over) })
	return p
}

func (p *mortal) dieAfter(steps int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps = steps
}

// die ends the process now.
func (p *mortal) die() {
	p.dieAfter(0)
	p.Attach(p)
}

func (p *mortal) alive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.steps != 0
}

func (p *mortal) step(f func() error) error {
	p.mu.Lock()
	dead := p.steps == 0
	if p.steps > 0 {
		p.steps--
	}
	p.mu.Unlock()
	if dead {
		return errDead
	}
	return f()
}

// request takes two steps, so the process can die with the reply on its way.
func (p *mortal) request(f func() error) error {
	err := p.step(f)
	return p.step(func() error { return err })
}

func (p *mortal) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return p.request(func() error { return p.Client.Do(ctx, cred, body, reply) })
}

func (p *mortal) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	return p.request(func() error { return p.Client.DoIn(ctx, in, cred, body, reply) })
}

// Recall never returns the lease, like a dead mount or a recovery.
func (p *mortal) Recall(ino ashlar.Inode, _ wire.LeaseMode) wire.HeldLease {
	<-p.over
	return wire.HeldLease{Inode: ino}
}

func (p *mortal) Returned([]ashlar.Inode) {}
func (p *mortal) Moving(wire.Moving)      {}

// mortalData is the chunkservers, and mortalStorage the spool, as a mortal reaches them.
type (
	mortalData struct {
		*filetest.Client
		p *mortal
	}
	mortalStorage struct {
		*spooltest.Memory
		p *mortal
	}
)

func (d mortalData) WriteAt(ctx context.Context, ref *file.Ref, b []byte, off uint64, flags uint32) error {
	return d.p.request(func() error { return d.Client.WriteAt(ctx, ref, b, off, flags) })
}

func (s mortalStorage) WriteAt(b []byte, off int64) (int, error) {
	return len(b), s.p.step(func() error {
		_, err := s.Memory.WriteAt(b, off)
		return err
	})
}

// spooling is a mount with a spool.
type spooling struct {
	*mortal
	t     *testing.T
	c     *filetest.Cluster
	fs    *file.FS
	spool *spool.Spool
}

func newSpooling(t *testing.T) *spooling {
	c := filetest.New()
	p := newMortal(t, c, new(spooltest.Memory))
	m := &spooling{mortal: p, t: t, c: c}
	m.fs = file.New(file.Options{Meta: p, Data: mortalData{p.Client, p}, Volume: c.Volume(), Lease: p.LeaseLeft, WriteBehind: true})
	var err error
	m.spool, err = spool.New(mortalStorage{p.Memory, p}, p, filetest.Root, "boot")
	ok(t, err)
	m.fs.UseSpool(m.spool)
	p.Attach(m.fs)
	warmChangeBuffer(t, c, m.fs)
	ok(t, m.fs.SyncNames(ctx))
	return m
}

// save creates a file as a kernel does, writes each part at the next offset, and closes it.
func (m *spooling) save(dir ashlar.Inode, name string, parts ...string) error {
	_, _ = m.fs.Lookup(ctx, root, dir, name)
	h, _, err := m.fs.Create(ctx, ashlar.Cred{UID: 7, GID: 8, Checked: true}, &wire.Make{Parent: dir, Name: name, Mode: 0o644, Exclusive: true}, rw)
	if err != nil {
		return err
	}
	off := 0
	for _, part := range parts {
		err = errors.Join(err, h.WriteAt(ctx, []byte(part), uint64(off)), h.Flush(ctx))
		off += len(part)
	}
	return errors.Join(err, h.Close(ctx))
}

func (m *spooling) rename(dir ashlar.Inode, old, name string) error {
	_, _ = m.fs.Lookup(ctx, root, dir, name)
	_, _, err := m.fs.Rename(ctx, root, &wire.Rename{OldParent: dir, OldName: old, NewParent: dir, NewName: name})
	return err
}

// recover makes one attempt in a process that dies after some steps, and reports whether it has survived.
func (m *spooling) recover(boot string, steps int) bool {
	p := newMortal(m.t, m.c, m.Memory)
	s, err := spool.Load(mortalStorage{p.Memory, p}, boot)
	ok(m.t, err)
	p.dieAfter(steps)
	err = spool.NewRecovery(s, slog.New(slog.DiscardHandler)).Run(ctx, p, mortalData{p.Client, p})
	if !p.alive() {
		time.AfterFunc(time.Minute, p.Expire) // the spool may not name its session yet
		return false
	}
	ok(m.t, err)
	p.Expire()
	if s, err = spool.Load(m.Memory, boot); err != nil || s.NeedsRecovery() {
		m.t.Fatalf("the spool is not empty after its recovery: %v", err)
	}
	return true
}

// expire kills the mount, and lets its session expire. It returns another client.
func (m *spooling) expire() *file.FS {
	m.die()
	m.Expire()
	return m.other()
}

func (m *spooling) other() *file.FS {
	fs, _ := newFS(m.c)
	m.t.Cleanup(func() { _ = fs.Close(ctx) })
	return fs
}

// files returns the content of every file by its path. It omits the numbers in lost+found.
func (m *spooling) files() map[string]string {
	fs, all := m.other(), map[string]string{}
	var walk func(dir ashlar.Inode, prefix string)
	walk = func(dir ashlar.Inode, prefix string) {
		r, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: dir, Plus: true})
		ok(m.t, err)
		for _, e := range r.Entries {
			if e.Attr.Type == ashlar.TypeDir {
				walk(e.Inode, prefix+e.Name+"/")
				continue
			}
			name := prefix + e.Name
			if prefix == "lost+found/" {
				name = strings.TrimSuffix(name, path.Ext(name))
				if a := e.Attr; a.Mode != 0o600 || a.UID != 7 || a.GID != 8 {
					m.t.Errorf("%s has mode %o and owner %d:%d", name, a.Mode, a.UID, a.GID)
				}
			}
			h, err := fs.Open(ctx, root, e.Inode, file.Read)
			ok(m.t, err)
			all[name] = string(contents(m.t, h))
			ok(m.t, h.Close(ctx))
		}
	}
	walk(fs.Root(), "")
	return all
}

func (m *spooling) wantFiles(want map[string]string) {
	m.t.Helper()
	if got := m.files(); !maps.Equal(got, want) {
		m.t.Errorf("the volume has %q, want %q", got, want)
	}
}

// work makes changes until the process dies. It returns the files after the last change that has
// returned, and after the change in progress.
func (m *spooling) work() (before, after map[string]string) {
	var dir ashlar.Attr
	after = map[string]string{}
	pause := func() error { <-time.After(time.Second); return nil }
	for _, step := range []struct {
		do      func() error
		changes []string // pairs of a path and its content; "-" removes it
	}{
		{do: func() (err error) { dir, err = m.fs.Make(ctx, root, dirNamed(filetest.Root, "d")); return err }},
		{func() error { return m.save(dir.Inode, "a", "first") }, []string{"d/a", "first"}},
		{func() error { return m.save(dir.Inode, "tmp", "renamed") }, []string{"d/tmp", "renamed"}},
		{func() error { return m.rename(dir.Inode, "tmp", "b") }, []string{"d/tmp", "-", "d/b", "renamed"}},
		{do: pause},
		{func() error { return m.save(dir.Inode, "tmp", "second") }, []string{"d/tmp", "second"}},
		{func() error { return m.rename(dir.Inode, "tmp", "a") }, []string{"d/tmp", "-", "d/a", "second"}},
		{func() error { return m.save(dir.Inode, "gone", "deleted") }, []string{"d/gone", "deleted"}},
		{func() error { _, err := m.fs.Remove(ctx, root, dir.Inode, "gone", false); return err }, []string{"d/gone", "-"}},
		{func() error { return m.save(dir.Inode, "empty") }, []string{"d/empty", ""}},
		{do: pause},
	} {
		before, after = after, maps.Clone(after)
		for k := 0; k < len(step.changes); k += 2 {
			if after[step.changes[k]] = step.changes[k+1]; step.changes[k+1] == "-" {
				delete(after, step.changes[k])
			}
		}
		err := step.do()
		if !m.alive() {
			return before, after
		}
		ok(m.t, err)
	}
	return after, after
}

func TestClosedFilesSurviveTheDeathOfTheMountAtAnyStep(t *testing.T) {
	for steps, survived := 0, false; !survived; steps++ {
		synctest.Test(t, func(t *testing.T) {
			m := newSpooling(t)
			m.dieAfter(steps)
			before, after := m.work()
			survived = m.alive()
			m.die()
			m.recover("boot", -1)
			got := m.files()
			if before["d/gone"] != after["d/gone"] && after["d/gone"] == "" {
				delete(got, "lost+found/gone") // the deletion had not returned
			}
			for name, content := range got {
				if _, existed := before[name]; !existed && content == "" && after[name] != "" {
					delete(got, name) // it was not closed yet
				}
			}
			if !maps.Equal(got, before) && !maps.Equal(got, after) {
				t.Errorf("after %d steps the volume has %q, want %q or %q", steps, got, before, after)
			}
		})
	}
}

func TestARecoveryCanDieAtAnyStep(t *testing.T) {
	for steps, survived := 0, false; !survived; steps++ {
		synctest.Test(t, func(t *testing.T) {
			m := newSpooling(t)
			ok(t, m.save(filetest.Root, "a", "closed ", "twice"))
			ok(t, m.save(filetest.Root, "tmp", "renamed"))
			ok(t, m.rename(filetest.Root, "tmp", "b"))
			m.die()
			survived = m.recover("boot", steps)
			m.recover("boot", -1)
			m.wantFiles(map[string]string{"a": "closed twice", "b": "renamed"})
		})
	}
}

func TestTheSpoolKeepsHolesTimesAndTheLargestFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		h := create(t, m.fs, "sparse")
		ok(t, h.WriteAt(ctx, []byte("end"), 5))
		ok(t, h.WriteAt(ctx, []byte("a"), 1))
		ok(t, h.Close(ctx))
		_, err := m.fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetMtime, Mtime: 77})
		ok(t, err)
		largest := strings.Repeat("x", ashlar.ChunkSizeMin)
		ok(t, m.save(filetest.Root, "largest", largest))
		if n := m.c.Count("Commit") + m.c.Count("Commits"); n != 0 {
			t.Fatalf("the closes have waited for %d commits", n)
		}
		m.die()
		m.recover("boot", -1)
		m.wantFiles(map[string]string{"sparse": "\x00a\x00\x00\x00end", "largest": largest})
		if a, err := m.other().GetAttr(ctx, root, h.Inode()); err != nil || a.Mtime != 77 {
			t.Errorf("mtime %d: %v", a.Mtime, err)
		}
	})
}

func TestOtherClientsWaitForTheRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		ok(t, m.save(filetest.Root, "known", "name was sent"))
		ok(t, m.fs.SyncNames(ctx))
		ok(t, m.save(filetest.Root, "new", "nothing was sent"))
		m.die()
		var read sync.WaitGroup
		read.Go(func() { m.wantFiles(map[string]string{"known": "name was sent", "new": "nothing was sent"}) })
		synctest.Wait()
		m.recover("boot", -1)
		read.Wait()
	})
}

func TestALateRecoveryOverwritesNothingAndLosesNoData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		for _, name := range []string{"written", "truncated", "deleted", "untouched", "original"} {
			ok(t, m.save(filetest.Root, name, "mine"))
		}
		ok(t, m.fs.SyncNames(ctx))
		ok(t, m.save(filetest.Root, "taken", "mine"))
		_, _ = m.fs.Lookup(ctx, root, filetest.Root, "link")
		_, err := m.fs.Link(ctx, root, m.c.Inode("original"), filetest.Root, "link")
		ok(t, err)
		_, err = m.fs.Remove(ctx, root, filetest.Root, "original", false)
		ok(t, err)
		ok(t, m.save(filetest.Root, "tmp", "mine"))
		ok(t, m.rename(filetest.Root, "tmp", "later"))

		other := m.expire()
		for _, h := range []*file.Handle{open(t, other, "written", rw), create(t, other, "taken"), create(t, other, "link")} {
			ok(t, h.WriteAt(ctx, []byte("x"), 0))
			ok(t, h.Close(ctx))
		}
		ok(t, open(t, other, "truncated", rw|file.Truncate).Close(ctx))
		_, err = other.Remove(ctx, root, filetest.Root, "deleted", false)
		ok(t, err)

		m.recover("boot", -1)
		m.wantFiles(map[string]string{
			"written": "x", "taken": "x", "link": "x", "truncated": "", "untouched": "mine", "original": "mine", "later": "mine",
			"lost+found/written": "mine", "lost+found/taken": "mine", "lost+found/truncated": "mine", "lost+found/deleted": "mine",
		})
	})
}

func TestARecoveryDoesNotRepeatWhatAnotherClientHasUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		ok(t, m.save(filetest.Root, "lock"))
		m.dieAfter(2) // the journal is marked as sent, and applied
		_ = m.fs.SyncNames(ctx)
		_, err := m.expire().Remove(ctx, root, filetest.Root, "lock", false)
		ok(t, err)
		m.recover("boot", -1)
		m.wantFiles(map[string]string{})
	})
}

func TestASpoolOfAnEarlierBootChangesNoName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		ok(t, m.save(filetest.Root, "f", "mine"))
		m.expire()
		m.recover("next boot", -1)
		m.wantFiles(map[string]string{"lost+found/f": "mine"})
	})
}

func TestAFailedWriteAfterTheCloseIsRepeatedFromTheSpool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		m.SetFault(func(op string) error {
			if op == "write" {
				return ashlar.E("write", ashlar.Timeout, "", nil)
			}
			return nil
		})
		ok(t, m.save(filetest.Root, "f", "mine"))
		<-time.After(2 * file.FlushAge)
		if !m.spool.NeedsRecovery() {
			t.Fatal("the spool has dropped a file that was not written")
		}
		p := newMortal(t, m.c, nil)
		ok(t, spool.NewRecovery(m.spool, slog.New(slog.DiscardHandler)).Run(ctx, p, p.Client))
		p.Expire()
		m.wantFiles(map[string]string{"f": "mine"})
		if got := contents(t, open(t, m.fs, "f", file.Read)); string(got) != "mine" {
			t.Errorf("the mount reads %q", got)
		}
	})
}

func TestAFileThatKeepsFailingIsSavedInLostAndFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		ok(t, m.save(filetest.Root, "f", "mine"))
		m.expire()
		attempts := 0
		for err := error(errDead); err != nil; attempts++ {
			s, loadErr := spool.Load(m.Memory, "boot")
			if ok(t, loadErr); attempts == 100 {
				t.Fatal(err)
			}
			p, failed := newMortal(t, m.c, nil), false
			p.SetFault(func(op string) error {
				if op != "write" || failed {
					return nil
				}
				failed = true
				return ashlar.E("write", ashlar.IO, "", nil)
			})
			err = spool.NewRecovery(s, slog.New(slog.DiscardHandler)).Run(ctx, p, p.Client)
			p.Expire()
		}
		if attempts == 1 {
			t.Error("the first failure was final")
		}
		m.wantFiles(map[string]string{"f": "", "lost+found/f": "mine"})
	})
}

func TestWithoutSpaceInTheSpoolEveryChangeWaitsForTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		m.fs.UseSpool(spool.Full())
		ok(t, m.save(filetest.Root, "tmp", "mine"))
		ok(t, m.rename(filetest.Root, "tmp", "f"))
		m.expire()
		m.wantFiles(map[string]string{"f": "mine"})
	})
}

func TestTheSpoolEmptiesWhenTheClusterHasEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newSpooling(t)
		for k := range 20 {
			ok(t, m.save(filetest.Root, fmt.Sprint("f", k), string(bytes.Repeat([]byte{'x'}, 9000))))
		}
		ok(t, open(t, m.fs, "f1", rw|file.Truncate).Close(ctx))
		if m.spool.Empty() {
			t.Error("the spool is empty while files wait")
		}
		<-time.After(2 * file.FlushAge)
		m.spool.Trim()
		if m.spool.Trim(); !m.spool.Empty() || m.Size() > 4096 {
			t.Errorf("the spool still takes %d bytes", m.Size())
		}
	})
}
