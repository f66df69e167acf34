package nfs

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// exportOf exports a directory to everybody.
func exportOf(volume, path, mount string) admin.Export {
	return admin.Export{Volume: volume, Path: path, Mount: mount, Rules: []admin.ExportRule{everybody}}
}

// mkdir makes a directory as a mount does.
func (s *setting) mkdir(parent ashlar.Inode, name string) ashlar.Inode {
	s.t.Helper()
	a, err := s.mount.Make(s.t.Context(), superuser, &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true})
	if err != nil {
		s.t.Fatal(err)
	}
	return a.Inode
}

func (s *setting) setVolume(m *wire.SetVolume) (r wire.VolumeReply) {
	s.t.Helper()
	if !m.Update {
		m.Policy = s.here.c.Volume().Policy
	}
	if err := s.here.Do(s.t.Context(), superuser, m, &r); err != nil {
		s.t.Fatal(err)
	}
	return r
}

// Who is root in one export is not thereby in another of the same volume.
func TestNamesDoNotPassBetweenExports(t *testing.T) {
	s := newSetting(t)
	s.write("secret", "data")
	s.mkdir(filetest.Root, "scratch")
	p := s.client("one", 0)
	dir, secret := p.at(), p.at("secret")
	squashed := exportOf("main", "/", "/main")
	squashed.Rules = []admin.ExportRule{{To: admin.AllAddresses, Squash: admin.SquashRoot, UID: ashlar.Nobody, GID: ashlar.Nobody, AnyPort: true}}
	s.export(squashed, exportOf("main", "/scratch", "/scratch"))
	p.do(putFH(secret), saveFH, root, lookup("scratch"), named(11, "link")).want(22, ok).want(32, ok).want(24, ok).want(15, ok).want(11, errXDev)
	move := func(w *xdr.Writer) { w.Uint32(29); w.Text("secret"); w.Text("moved") }
	p.do(putFH(dir), saveFH, root, lookup("scratch"), move).want(22, ok).want(32, ok).want(24, ok).want(15, ok).want(29, errXDev)
}

func TestNothingLeadsOutOfAnExport(t *testing.T) {
	s := newSetting(t)
	shared := s.mkdir(filetest.Root, "shared")
	s.mkdir(s.mkdir(shared, "a"), "b")
	s.export(exportOf("main", "/shared", "/main"))
	p := s.client("one", 0)
	a, b := p.at("a"), p.at("a", "b")
	up := simple(16)
	p.do(putFH(b), up, up, up, up).want(22, ok).want(16, ok).want(16, ok).want(16, ok).want(16, errNoEnt)
	if _, _, err := s.mount.Rename(t.Context(), superuser, &wire.Rename{OldParent: shared, OldName: "a", NewParent: filetest.Root, NewName: "a"}); err != nil {
		t.Fatal(err)
	}
	p.do(putFH(a), up).want(22, ok).want(16, errStale)
	p.do(putFH(b), up).want(22, ok).want(16, errStale)
}

func TestExportsFollowTheNamesOfVolumes(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	s.setVolume(&wire.SetVolume{Name: "main", Update: true, Rename: "old"})
	s.setVolume(&wire.SetVolume{Name: "main"})
	s.export(exportOf("main", "/", "/main"), exportOf("old", "/", "/old"))
	p.do(root, lookup("main"), lookup("f")).want(24, ok).want(15, ok).want(15, errNoEnt)
	p.do(root, lookup("old"), lookup("f")).want(24, ok).want(15, ok).want(15, ok)
}

// Clients of a server whose root was exported with others below it keep their paths.
func TestVolumesAreMountedInExports(t *testing.T) {
	s := newSetting(t)
	home, deep := s.setVolume(&wire.SetVolume{Name: "home"}), s.setVolume(&wire.SetVolume{Name: "deep"})
	s.export(exportOf("main", "/", "/"), exportOf("home", "/", "/home"), exportOf("deep", "/", "/a/b"))
	p := s.client("one", 0)
	volume := func(r *answer) ashlar.VolumeID {
		readBitmap(&r.Reader)
		r.Uint32()
		r.Uint64()
		return ashlar.VolumeID(r.Uint64())
	}
	if got := volume(p.do(root, lookup("home"), attributes(9, 8)).want(24, ok).want(15, ok).want(9, ok)); got != home.ID {
		t.Errorf("/home is of volume %d, want %d", got, home.ID)
	}
	if got := volume(p.do(root, lookup("a"), lookup("b"), attributes(9, 8)).want(24, ok).want(15, ok).want(15, ok).want(9, ok)); got != deep.ID {
		t.Errorf("/a/b is of volume %d, want %d", got, deep.ID)
	}
	s.mkdir(filetest.Root, "home") // what it is mounted over
	r := p.do(root, func(w *xdr.Writer) {
		w.Uint32(26)
		w.Uint64(0)
		w.Uint64(0)
		w.Uint32(1000)
		w.Uint32(1000)
		bitsOf(8).write(w)
	}).want(24, ok).want(26, ok)
	r.Uint64()
	if more, _, name := r.Bool(), r.Uint64(), string(r.Opaque(9)); !more || name != "home" {
		t.Fatalf("%q is listed", name)
	}
	if got := volume(r); got != home.ID {
		t.Errorf("/home is listed with volume %d, want %d", got, home.ID)
	}
}

// Who may not use an export any more can not give back what he has there.
func TestWhoIsShutOutLosesLocks(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	p.do(putFH(f), lockOp(id, "process", writeLock, 0, 1)).want(22, ok).want(12, ok)
	others := exportOf("main", "/", "/main")
	others.Rules = []admin.ExportRule{{To: "10.0.0.0/8", AnyPort: true}}
	s.export(others)
	s.wantUnlocked("f")
}
