package nfs

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// intrusions are changes of the directory d, or of its file f, by someone else.
var intrusions = map[string]func(fs *file.FS, ino ashlar.Inode) error{
	"nothing": nil,
	"chmod": func(fs *file.FS, ino ashlar.Inode) error {
		_, err := fs.SetAttr(context.Background(), superuser, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: 0o750})
		return err
	},
	"content": func(fs *file.FS, ino ashlar.Inode) error {
		ctx := context.Background()
		if a, err := fs.GetAttr(ctx, superuser, ino); err != nil || a.Type == ashlar.TypeDir {
			_, err = fs.Make(ctx, superuser, &wire.Make{Parent: ino, Name: "intruder", Type: ashlar.TypeDir, Mode: 0o755})
			return err
		}
		h, err := fs.Open(ctx, superuser, ino, file.Write)
		if err != nil {
			return err
		}
		return h.WriteAt(ctx, []byte("D"), 0) // it stays buffered
	},
}

// eachIntrusion runs a call that sends the request named at to the masters. Just before that request, the
// target is changed through the same gateway or through another client. call returns whether the reply
// claimed that the call was alone. claims says that it does so when that is true.
func eachIntrusion(t *testing.T, at, target string, claims bool, call func(s *setting, arm func()) bool) {
	for name, intrude := range intrusions {
		for _, by := range []string{"gateway", "mount"} {
			t.Run(name+" by "+by, func(t *testing.T) {
				s := newSetting(t)
				ctx := t.Context()
				s.mkdir(s.mount.Root(), "d")
				s.write("f", "data")
				d, f := s.here.c.Inode("d"), s.here.c.Inode("f")
				for _, name := range []string{"f", "same"} {
					if _, err := s.mount.Link(ctx, superuser, f, d, name); err != nil {
						t.Fatal(err)
					}
				}
				ino := s.here.c.Inode(target)
				fs := map[string]*file.FS{"gateway": s.here.fs, "mount": s.mount}[by]
				var first sync.Mutex // never unlocked: the intrusion sends requests, too
				arm := func() {
					s.here.SetFault(func(op string) error {
						if op == at && intrude != nil && first.TryLock() {
							return intrude(fs, ino)
						}
						return nil
					})
				}
				if alone := call(s, arm); alone != (claims && intrude == nil) {
					t.Errorf("the reply says that the call was alone: %v", alone)
				}
			})
		}
	}
}

func TestChangeInfoIsAtomicOnlyIfNoOneElseChangedTheFile(t *testing.T) {
	rename := func(from, to string) op { return func(w *xdr.Writer) { w.Uint32(29); w.Text(from); w.Text(to) } }
	setXattr := func(w *xdr.Writer) { w.Uint32(73); w.Uint32(0); w.Text("a"); w.Text("v") }
	truncatingOpen := func(w *xdr.Writer) {
		w.Raw(pack(18, 0, 3, 0, uint64(0), "o", true, createUnchecked))
		w.Raw(pack(1, 1<<attrSize, 8, uint64(0)))
		w.Raw(pack(claimNull, "f"))
	}
	const d, f = "d", "f"
	for name, test := range map[string]struct {
		target string
		op     op
		number uint32
		at     string
	}{
		"create":               {d, mkdir("new", 0o755), 6, "Make"},
		"open that creates":    {d, openOp("new", "o", 3, createUnchecked), 18, "Make"},
		"open that truncates":  {d, truncatingOpen, 18, "SetAttr"},
		"remove":               {d, remove("f"), 28, "Remove"},
		"rename":               {d, rename("f", "new"), 29, "Rename"},
		"rename onto itself":   {d, rename("f", "same"), 29, "Rename"},
		"xattr of a directory": {d, setXattr, 73, "SetXattr"},
		"xattr of a file":      {f, setXattr, 73, "SetXattr"},
	} {
		t.Run(name, func(t *testing.T) {
			eachIntrusion(t, test.at, test.target, test.at != "SetXattr", func(s *setting, arm func()) bool {
				p := s.client("one", 0)
				h := p.at(test.target)
				arm()
				r := p.do(putFH(h), saveFH, test.op).want(22, ok).want(32, ok).want(test.number, ok)
				if test.number == 18 {
					r.stateID()
				}
				return r.Bool()
			})
		})
	}
}

func TestV3AttributesFromBeforeAreToldOnlyIfNoOneElseChangedTheFile(t *testing.T) {
	lookup := func(p *peer3, dir, name string) string { return p.do(ok, lookup3, dir, name).text() }
	t.Run("remove", func(t *testing.T) {
		eachIntrusion(t, "Remove", "d", true, func(s *setting, arm func()) bool {
			p := s.mount3("tcp")
			d := lookup(p, p.root, "d")
			arm()
			return p.do(ok, remove3, d, "f").Bool()
		})
	})
	t.Run("setattr", func(t *testing.T) {
		eachIntrusion(t, "SetAttr", "f", true, func(s *setting, arm func()) bool {
			p := s.mount3("tcp")
			f := lookup(p, p.root, "f")
			arm()
			return p.do(ok, setattr3, f, mode3(0o600), false).Bool()
		})
	})
}

// The object layer reports a power loss to one sync. Other writers must learn of it from the verifier.
func TestTheVerifierChangesWhenAnotherSyncFindsAPowerLoss(t *testing.T) {
	s := newSetting(t)
	p := s.mount3("tcp")
	f := p.create("f", 0o644)
	before := bytes.Clone(p.write(ok, f, unstable, "data").Left())
	s.write("other", "data")
	h, err := s.here.fs.Open(t.Context(), superuser, s.here.c.Inode("other"), file.Read)
	if err != nil {
		t.Fatal(err)
	}
	s.here.SetFault(func(op string) error {
		if op == "sync" {
			return ashlar.E(op, ashlar.IO, "", object.ErrUnsyncedLost)
		}
		return nil
	})
	if err := h.Sync(t.Context(), false); !errors.Is(err, object.ErrUnsyncedLost) {
		t.Fatalf("Sync returned %v, want the loss", err)
	}
	s.here.SetFault(func(string) error { return nil })
	if bytes.HasSuffix(p.do(ok, commit3, f, uint64(0), 0).Left(), before[len(before)-verifierBytes:]) {
		t.Error("the verifier is unchanged")
	}
}
