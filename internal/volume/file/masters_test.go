package file_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// journaled is a client whose journals are never refused anything.
type journaled struct {
	*filetest.Client
	t       testing.TB
	changes int // that came in journals
}

func (j *journaled) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return j.count(body, reply, j.Client.Do(ctx, cred, body, reply))
}

func (j *journaled) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	return j.count(body, reply, j.Client.DoIn(ctx, in, cred, body, reply))
}

func (j *journaled) count(body, reply wire.Message, err error) error {
	if m := wire.JournalOf(body); m != nil && err == nil {
		j.changes += len(m.List)
		for k, r := range reply.(*wire.JournalReply).Results {
			if r.What != ashlar.Other {
				j.t.Errorf("%+v is refused: %v", m.List[k].Body, r.What)
			}
		}
	}
	return err
}

// What clients change under their leases is, in every attribute, what the masters
// make of it when they hear of it.
func TestWhatIsChangedUnderLeasesIsAsTheMastersHaveIt(t *testing.T) {
	for seed := range uint64(60) {
		c := filetest.New()
		w := walker{rand: rand.New(rand.NewPCG(seed, 1)), dirs: []ashlar.Inode{filetest.Root}}
		var clients []*journaled
		for range 1 + seed%10/9 { // two of every tenth
			m := &journaled{Client: c.Client(), t: t}
			fs := file.New(file.Options{
				Meta: m, Data: m, Volume: c.Volume(), Lease: func() time.Duration { return time.Minute }, WriteBehind: true,
			})
			m.Attach(fs)
			clients, w.fss = append(clients, m), append(w.fss, fs)
		}
		turn := 20 * len(clients) * len(clients) // two have to get their leases from each other first
		for n := range 21 * turn {
			w.fs = w.fss[n/turn%len(w.fss)]
			w.step()
			if seed%3 == 0 && len(clients) == 1 && n%(5*turn) == 5*turn-1 {
				clients[0].Expire() // no precondition of a replay may fail without another client
			}
			if w.rand.IntN(turn) == 0 {
				w.compare(t, seed, clients)
			}
		}
		for k, m := range clients {
			if m.changes < 10 {
				t.Errorf("seed %d: only %d changes were made by client %d", seed, m.changes, k)
			}
		}
		for _, fs := range w.fss {
			ok(t, fs.Close(ctx))
		}
	}
}

// compare compares all that was seen.
func (w *walker) compare(t *testing.T, seed uint64, clients []*journaled) {
	t.Helper()
	for k, fs := range w.fss {
		ok(t, fs.SyncNames(ctx))
		for _, dir := range w.dirs {
			w.compareNames(t, seed, fs, clients[k], dir)
		}
		for ino := range w.seen {
			here, err := fs.GetAttr(ctx, root, ino)
			var there wire.Entry
			terr := clients[k].Do(ctx, root, &wire.GetAttr{Inode: ino}, &there)
			if err == nil && here.Nlink == 0 && ashlar.KindOf(terr) == ashlar.Stale {
				continue // what is gone is remembered for a while
			}
			if ashlar.KindOf(err) != ashlar.KindOf(terr) {
				t.Fatalf("seed %d, inode %d: %v %+v here, %v there, after %q", seed, ino, err, here, terr, w.log[max(0, len(w.log)-8):])
			}
			if err == nil && here.Nlink > 0 {
				w.compareXattrs(t, seed, fs, clients[k], ino)
			}
			if d := cmp.Diff(there.Attr, here); d != "" && err == nil {
				t.Fatalf("seed %d, client %d of %d, after %q: the masters have -, the client has +\n%s", seed, k, len(clients), w.log[max(0, len(w.log)-8):], d)
			}
		}
	}
}

// compareXattrs compares the extended attributes of an inode.
func (w *walker) compareXattrs(t *testing.T, seed uint64, fs *file.FS, m *journaled, ino ashlar.Inode) {
	t.Helper()
	here, there := map[string]string{}, map[string]string{}
	names, err := fs.ListXattr(ctx, root, ino)
	ok(t, err)
	for _, name := range names {
		v, err := fs.GetXattr(ctx, root, ino, name)
		ok(t, err)
		here[name] = string(v)
	}
	var list wire.ListXattrReply
	ok(t, m.Do(ctx, root, &wire.ListXattr{Inode: ino}, &list))
	for _, name := range list.Names {
		var r wire.XattrReply
		ok(t, m.Do(ctx, root, &wire.GetXattr{Inode: ino, Name: name}, &r))
		there[name] = string(r.Value)
	}
	if d := cmp.Diff(there, here); d != "" {
		t.Fatalf("seed %d, inode %d, after %q: the masters have -, the client has +\n%s", seed, ino, w.log[max(0, len(w.log)-8):], d)
	}
}

// compareNames compares what is in a directory, and where that is.
func (w *walker) compareNames(t *testing.T, seed uint64, fs *file.FS, m *journaled, dir ashlar.Inode) {
	t.Helper()
	list := func(ask func(m *wire.Readdir, r *wire.ReaddirReply) error) (string, error) {
		var r wire.ReaddirReply
		err := ask(&wire.Readdir{Inode: dir}, &r)
		names := map[string]ashlar.Inode{}
		for _, e := range r.Entries {
			names[e.Name] = e.Inode
		}
		return fmt.Sprint("below ", r.Parent, ": ", names), err
	}
	here, err := list(func(m *wire.Readdir, r *wire.ReaddirReply) error {
		known, err := fs.Readdir(ctx, root, m)
		if err == nil {
			*r = *known
		}
		return err
	})
	there, terr := list(func(q *wire.Readdir, r *wire.ReaddirReply) error { return m.Do(ctx, root, q, r) })
	if err == nil && terr == nil && here != there {
		t.Fatalf("seed %d, directory %d, after %q:\nthe masters have %s\nthe client has  %s", seed, dir, w.log[max(0, len(w.log)-8):], there, here)
	}
}

// acl is an access control list as Linux passes it; with more it says more than a mode.
func acl(owner, group, other uint16, more bool) []byte {
	b := []byte{2, 0, 0, 0}
	add := func(tag, perm uint16) {
		b = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(b, tag), perm)
		b = binary.LittleEndian.AppendUint32(b, 1<<32-1)
	}
	add(1, owner)
	add(4, group)
	if more {
		add(0x10, group)
	}
	add(0x20, other)
	return b
}

// walker changes names and attributes at random.
type walker struct {
	fss  []*file.FS
	fs   *file.FS // that does the next step
	rand *rand.Rand
	dirs []ashlar.Inode
	seen map[ashlar.Inode]bool
	log  []string
}

func (w *walker) step() {
	if w.seen == nil {
		w.seen = map[ashlar.Inode]bool{}
	}
	dir := func() ashlar.Inode { return w.dirs[w.rand.IntN(len(w.dirs))] }
	name := func() string { return string(rune('a' + w.rand.IntN(8))) }
	cred := ashlar.Cred{UID: uint32(w.rand.IntN(2)) * 1000, GID: uint32(w.rand.IntN(2)) * 1000, Checked: true}
	var a ashlar.Attr
	var err error
	what := ""
	switch n := w.rand.IntN(14); n {
	case 0, 1, 2, 3:
		types := []ashlar.FileType{ashlar.TypeFile, ashlar.TypeFile, ashlar.TypeDir, ashlar.TypeDir, ashlar.TypeSymlink, ashlar.TypeFIFO, ashlar.TypeChar}
		mk := &wire.Make{Parent: dir(), Name: name(), Type: types[w.rand.IntN(len(types))], Mode: uint16(w.rand.IntN(0o10000)), Umask: 0o022, Rdev: 7, Exclusive: true}
		if mk.Type == ashlar.TypeSymlink {
			mk.Target = "elsewhere"
		}
		what = fmt.Sprintf("make %+v", mk)
		if a, err = w.fs.Make(ctx, cred, mk); err == nil && mk.Type == ashlar.TypeDir && len(w.dirs) < 5 {
			w.dirs = append(w.dirs, a.Inode)
		}
	case 4, 5:
		d, s, isDir := dir(), name(), w.rand.IntN(4) == 0
		what = fmt.Sprintf("remove %d/%s, directory %v", d, s, isDir)
		a, err = w.fs.Remove(ctx, cred, d, s, isDir)
	case 6, 7:
		flags := []uint32{0, 0, 0, wire.RenameNoReplace, wire.RenameExchange, wire.RenameWhiteout}
		rn := &wire.Rename{OldParent: dir(), OldName: name(), NewParent: dir(), NewName: name(), Flags: flags[w.rand.IntN(len(flags))]}
		what = fmt.Sprintf("rename %+v", rn)
		a, _, err = w.fs.Rename(ctx, cred, rn)
	case 8, 9:
		if a, err = w.fs.Lookup(ctx, cred, dir(), name()); err != nil {
			return
		}
		d, s := dir(), name()
		what = fmt.Sprintf("link %d as %d/%s", a.Inode, d, s)
		a, err = w.fs.Link(ctx, cred, a.Inode, d, s)
	case 10, 11:
		if a, err = w.fs.Lookup(ctx, cred, dir(), name()); err != nil {
			return
		}
		list := acl(uint16(w.rand.IntN(8)), uint16(w.rand.IntN(8)), uint16(w.rand.IntN(8)), w.rand.IntN(4) == 0)
		which := []string{"system.posix_acl_access", "system.posix_acl_access", "system.posix_acl_default", "user.a", "user.b", "security.capability"}[w.rand.IntN(6)]
		if w.rand.IntN(4) == 0 {
			what = fmt.Sprintf("remove %s of %d", which, a.Inode)
			err = w.fs.RemoveXattr(ctx, cred, a.Inode, which)
			break
		}
		what = fmt.Sprintf("set %s of %d: %x", which, a.Inode, list)
		err = w.fs.SetXattr(ctx, cred, a.Inode, which, list, uint32(w.rand.IntN(2))*wire.XattrKillSetgid)
	default:
		a, err = w.fs.Lookup(ctx, cred, dir(), name())
		if err != nil {
			return
		}
		bits := []uint32{wire.SetMode, wire.SetUID, wire.SetGID, wire.SetKill, wire.SetAtime, wire.SetMtime, wire.SetAtimeNow, wire.SetMtimeNow}
		set := &wire.SetAttr{Inode: a.Inode, Mode: uint16(w.rand.IntN(0o10000)), UID: 7, GID: 8, Atime: 5, Mtime: 6}
		for range 1 + w.rand.IntN(3) {
			set.Valid |= bits[w.rand.IntN(len(bits))]
		}
		what = fmt.Sprintf("set %+v", set)
		a, err = w.fs.SetAttr(ctx, cred, set)
	}
	w.log = append(w.log, fmt.Sprintf("%s: %v", what, err))
	if err == nil {
		w.seen[a.Inode] = true
		for _, d := range w.dirs {
			w.seen[d] = true
		}
	}
}
