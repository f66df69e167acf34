package s3

import (
	"context"
	"errors"
	"io/fs"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// This file has the rows of indirectPaths for the operations that bring other permissions to existing files.

// openAll lets everyone read each file, and gives it a text.
func (s *site) openAll(text string) {
	s.each(func(dir string) {
		s.must(s.v.WriteFile("b/"+dir+"/file", []byte(text), 0))
		s.setPermissions("b/"+dir, 0o755, nil)
		s.setPermissions("b/"+dir+"/file", 0o644, nil)
	})
}

func (s *site) take(name string) client.VolumeSnapshot {
	taken, err := s.v.CreateSnapshot(client.SnapshotOptions{Name: name})
	s.must(err)
	return taken
}

// sampler remembers who could read a file at any of several instants.
type sampler struct {
	*site
	reads access
	mu    sync.Mutex
	seen  map[[2]string]bool
}

func (s *site) newSampler(reads access) *sampler {
	return &sampler{site: s, reads: reads, seen: map[[2]string]bool{}}
}

func (p *sampler) sample() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, u := range p.users {
		p.each(func(dir string) {
			key := [2]string{u.name, dir}
			p.seen[key] = p.seen[key] || p.reads(u, dir)
		})
	}
}

func (p *sampler) ever(u user, dir string) bool { return p.seen[[2]string{u.name, dir}] }

var errCut = errors.New("the transfer was cut")

// sampledStream calls sample after each Data or Attributes record. It fails at the first one after cut records, unless cut is 0.
type sampledStream struct {
	stream.Source
	sample func()
	cut    int
}

func (s sampledStream) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	count := 0
	return s.Source.Send(ctx, start, func(r *stream.Record) error {
		count++
		if err := emit(r); err != nil || r.Kind != stream.Attributes && r.Kind != stream.Data {
			return err
		}
		if again := *r; r.Kind == stream.Data { // the checkpoint before the repeated record waits for the first
			again.At.Offset++
			if err := emit(&again); err != nil {
				return err
			}
		}
		if s.sample(); s.cut > 0 && count > s.cut {
			return errCut
		}
		return nil
	})
}

// receive sends a snapshot to the volume's copy. The receiver applies each record before it reads the next.
func (s *site) receive(from, to string, sample func(), cut int) error {
	src, err := stream.OpenVolume(s.ctx, s.files, s.Name, from, to)
	s.must(err)
	_, err = stream.ReceiveVolume(s.ctx, s.files, sampledStream{src, sample, cut}, s.Name+"-copy", stream.ReceiveOptions{CheckpointWork: 1})
	return errors.Join(err, src.Close(s.ctx))
}

// newCopy returns the site in a new volume.
func (s *site) newCopy() *site {
	s.must(s.admin.CreateVolume(s.ctx, s.Name+"-copy", admin.VolumeOptions{}))
	v, err := s.files.Volume(s.ctx, s.Name+"-copy")
	s.must(err)
	return &site{s.world, v, s.users}
}

// receiving returns a row that reads a copy throughout an incremental transfer, which is cut twice and resumed.
func receiving(name string, partial bool, before func(*site), change func(s *site, dir string)) indirectPath {
	return indirectPath{name: "receive of " + name, partial: partial, unlisted: true, prepare: func(s *site) access {
		before(s)
		s.take("old")
		target := s.newCopy()
		s.must(s.receive("", "old", func() {}, 0))
		s.each(func(dir string) { change(s, dir) })
		s.take("new")
		p := s.newSampler(either(target.byPath("b/"), target.byPath("moved/")))
		for _, cut := range []int{3, 20, 0} {
			if err := s.receive("old", "new", p.sample, cut); !errors.Is(err, errCut) {
				s.must(err)
			}
			p.sample()
		}
		s.each(func(dir string) { target.wantPermissionsOf(s, "b/"+dir, "b/"+dir+"/file", "moved/"+dir+"/file") })
		return p.ever
	}}
}

func (s *site) wantPermissionsOf(source *site, names ...string) {
	for _, name := range names {
		want, err := source.v.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		got, failed := s.v.Stat(name)
		s.must(errors.Join(err, failed))
		if a, b := got.Sys().(*ashlar.Attr), want.Sys().(*ashlar.Attr); a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID {
			s.t.Errorf("%s has the mode %o and the owner %d:%d, want %o and %d:%d", name, a.Mode, a.UID, a.GID, b.Mode, b.UID, b.GID)
		}
	}
}

func (s *site) recreate(dir string) {
	s.must(errors.Join(s.v.WriteFile("b/"+dir+"/file", []byte("secret"), 0o600), s.v.Chown("b/"+dir, fileOwner, fileGroup),
		s.v.Chown("b/"+dir+"/file", fileOwner, fileGroup)))
	s.protect(dir, "b/"+dir, "b/"+dir+"/file")
}

// stow opens all files, and moves them to a directory with a mode.
func (s *site) stow(mode fs.FileMode, text string) {
	s.openAll(text)
	s.must(errors.Join(s.v.Mkdir("stowed", mode), s.v.Chmod("stowed", mode)))
	s.each(func(dir string) { s.must(s.v.Rename("b/"+dir+"/file", "stowed/"+dir)) })
}

func (s *site) unstow(dir string) { s.must(s.v.Rename("stowed/"+dir, "b/"+dir+"/file")) }

var transfers = []indirectPath{
	receiving("new data in a restricted file", false, func(s *site) { s.openAll("public") }, (*site).recreate),
	receiving("new data with another owner", false, func(s *site) {
		s.each(func(dir string) {
			s.must(errors.Join(s.v.WriteFile("b/"+dir+"/file", nil, 0), s.v.Chown("b/"+dir, 2003, 2003), s.v.Chown("b/"+dir+"/file", 2003, 2003)))
		})
	}, (*site).recreate),
	receiving("a new file in a restricted directory", false, func(s *site) {
		s.openAll("")
		s.each(func(dir string) { s.must(s.v.Remove("b/" + dir + "/file")) })
	}, (*site).recreate),
	receiving("a move into a restricted directory", false, func(s *site) { s.stow(0o755, "public") }, func(s *site, dir string) {
		s.unstow(dir)
		s.recreate(dir)
	}),
	receiving("a move out of a private directory", false, func(s *site) { s.stow(0o700, "secret") }, func(s *site, dir string) {
		s.unstow(dir)
		s.protect(dir, "b/"+dir, "b/"+dir+"/file")
	}),
	receiving("a file that is redacted and moved", true, func(*site) {}, func(s *site, dir string) {
		file := "b/" + dir + "/file"
		s.must(errors.Join(s.v.WriteFile(file, []byte("public"), 0), s.v.MkdirAll("moved/"+dir, 0o755), s.v.Rename(file, "moved/"+dir+"/file")))
	}),
	receiving("a file that is redacted in an opened directory", true, func(*site) {}, func(s *site, dir string) {
		s.must(s.v.WriteFile("b/"+dir+"/file", []byte("public"), 0))
		s.setPermissions("b/"+dir, 0o755, nil)
	}),
}

var overwrites = []indirectPath{
	{name: "restore over a file that was restricted since", prepare: func(s *site) access {
		s.openAll("secret")
		taken := s.take("s")
		s.each(func(dir string) {
			s.protect(dir, "b/"+dir, "b/"+dir+"/file")
			if err := s.v.RestoreFrom(taken, "b/"+dir, client.RestoreOptions{Overwrite: true}); !errors.Is(err, ashlar.Conflict) {
				s.must(err)
			}
		})
		return either(s.byKey(""), s.byPath("b/"))
	}},
	{name: "restore over a file that was opened since", prepare: func(s *site) access {
		taken := s.take("s")
		s.openAll("public")
		p := s.newSampler(s.byPath("b/"))
		s.must(s.v.RestoreFrom(taken, "b", client.RestoreOptions{Overwrite: true, WidenAccess: true, Restored: func(string) { p.sample() }}))
		p.sample()
		return p.ever
	}},
}

// privateRoots reads the target of a full stream, whose root gets its attributes last.
func (w *world) privateRoots() {
	users := w.users()
	for name, fill := range map[string]func(s *site, sample func()) error{
		"receive": func(s *site, sample func()) error { return s.receive("", "s", sample, 0) },
		"restore": func(s *site, sample func()) error {
			src, err := stream.OpenVolume(s.ctx, s.files, s.Name, "", "s")
			s.must(err)
			_, err = stream.RestoreVolume(s.ctx, s.files, sampledStream{src, sample, 0}, s.Name+"-copy", "/", stream.RestoreOptions{CheckpointEvery: 1})
			return errors.Join(err, src.Close(s.ctx))
		},
	} {
		s := w.newSite(w.t, users)
		s.must(errors.Join(s.v.Chown(".", 0, 0), s.v.Chmod(".", 0o700)))
		s.take("s")
		target := s.newCopy()
		s.must(errors.Join(target.v.Chown(".", fileOwner, fileGroup), target.v.Chmod(".", 0o755), target.v.Sync()))
		p := s.newSampler(target.byPath("b/"))
		s.must(fill(s, p.sample))
		for _, u := range users {
			if got := p.ever(u, "4"); got != (u.cred.UID == 0) {
				w.t.Errorf("%s reads a file during a %s: %v", u.name, name, got)
			}
		}
	}
}

// restrictedSinceTheSnapshot covers the permissions that only S3 has.
func (w *world) restrictedSinceTheSnapshot() {
	const key = "not//a/path"
	w.ok(put, key, "old")
	taken, err := w.volume.CreateSnapshot(client.SnapshotOptions{Name: w.Name})
	w.must(err)
	refuses := func(name string) {
		w.t.Helper()
		err := w.volume.RestoreFrom(taken, w.Name, client.RestoreOptions{Overwrite: true})
		if e, ok := errors.AsType[*client.WideningError](err); !ok || e.Started || len(e.Files) != 1 || e.Files[0].Path != name {
			w.t.Errorf("the restore does not refuse %s: %v", name, err)
		}
		w.must(w.volume.RestoreFrom(taken, w.Name, client.RestoreOptions{Overwrite: true, WidenAccess: true}))
	}
	w.must(w.volume.Chmod(w.Name, 0o700)) // which keeps the mode, but now applies to S3
	refuses(w.Name)
	w.must(errors.Join(w.volume.WriteFile(w.Name+"/private", []byte("new"), 0o600), w.volume.Sync()))
	w.ok(put, key, "", sourceHeader, w.Name+"/private")
	refuses(w.Name + "/not/a/path")
	w.holds(key, "old")
	w.must(w.volume.DeleteSnapshot(taken))
}

func (w *world) unrestrictedTransfer() {
	s := w.newSite(w.t, w.users())
	s.take("old")
	s.each(func(dir string) { s.must(s.v.WriteFile("b/"+dir+"/file", []byte("newer"), 0)) })
	s.must(errors.Join(s.v.WriteFile("new", nil, 0o644), s.v.Chmod("b/3/file", 0o644)))
	s.take("new")
	src, err := stream.OpenVolume(s.ctx, s.files, s.Name, "old", "new")
	s.must(err)
	s.must(errors.Join(src.Send(s.ctx, stream.Position{}, func(r *stream.Record) error {
		if r.At.Item == 0 {
			w.t.Errorf("the stream closes inode %d", r.Inode)
		}
		return nil
	}), src.Close(s.ctx)))
}
