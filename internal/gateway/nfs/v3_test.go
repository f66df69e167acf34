package nfs

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// Numbers before tests are clauses of RFC 1813.

func TestV3ProgramsTellTheirVersions(t *testing.T) {
	s := newSetting(t)
	p := s.dial3("tcp")
	for _, of := range programs {
		p.call(of, procNull).rest()
		if _, err := p.try(of, 99); !errors.Is(err, oncrpc.StatusError{Status: oncrpc.NoProcedure}) {
			t.Errorf("%v: %v", of, err)
		}
	}
	refused := func(p *peer3, version uint32, lowest, highest int) {
		t.Helper()
		r, err := p.try(portmap.Program{Number: program, Version: version}, procNull)
		if !errors.Is(err, oncrpc.StatusError{Status: oncrpc.WrongVersion}) {
			t.Fatal(err)
		}
		results3{r, t}.rest(lowest, highest)
	}
	refused(p, 2, 3, 4)
	refused(s.dial3("udp"), 4, 3, 3)
	refused(s.another(func(s *setting) { s.server.v3.off = true }).dial3("tcp"), 3, 4, 4)
}

// 5.2
func TestV3ExportsAndWhatIsInThemAreMounted(t *testing.T) {
	s := newSetting(t)
	s.mkdir(s.mount.Root(), "d")
	s.mkdir(s.mount.Root(), "e")
	s.write("f", "")
	s.export(exportOf("main", "/", "/main"), admin.Export{Volume: "main", Path: "/e", Mount: "/theirs", Rules: []admin.ExportRule{{To: "192.0.2.0/24"}}})
	p := s.mount3("udp")
	p.of(mountProgram, ok, procMount, "main//d/").rest(p.do(ok, lookup3, p.root, "d").text(), 1, authSys)
	for path, want := range map[string]status{"/": errAccess, "/main/..": errAccess, "/theirs": errAccess, "/main/none": errNoEnt, "/main/f/g": errNotDir} {
		p.of(mountProgram, want, procMount, path).rest()
	}
	p.call(mount1Program, procExport).rest(true, "/main", false, true, "/theirs", true, "192.0.2.0/24", false, false)
	p.call(mountProgram, procUnmount, "/main").rest()
	p.call(mountProgram, procDump).rest(true, "127.0.0.1", "/main/d", false)
	p.call(mountProgram, procUnmountAll).rest()
	p.call(mountProgram, procDump).rest(false)
}

// 3.3.2
func TestV3AttributesAreSetIfTheGuardHolds(t *testing.T) {
	p := newSetting(t).mount3("tcp")
	f := p.create("f", 0o644)
	was := p.stat(f)
	before, after := p.do(ok, setattr3, f, mode3(0o600), true, was.Ctime).wcc()
	if before.Ctime != was.Ctime || after.Mode != 0o600 {
		t.Errorf("%+v, then %+v", before, after)
	}
	p.do(errNotSync, setattr3, f, mode3(0o666), true, was.Ctime)
	p.do(ok, setattr3, f, false, true, 5, true, -1, true, uint64(9), timeOfClient, 1, 2, timeOfClient, 3, 4, false)
	if a := p.stat(f); a.Mode != 0o600 || a.UID != 5 || a.GID != 0 || a.Size != 9 || a.Atime != 1<<32|2 || a.Mtime != 3<<32|4 {
		t.Errorf("%+v", a)
	}
	if a := p.do(ok, read3, f, uint64(0), 1).postOp(); a.Atime <= a.Mtime {
		t.Errorf("a read tells the access time from before it: %+v", a)
	}
	p.do(errInval, setattr3, f, false, false, false, false, timeKept, timeOfClient, 1, 1_000_000_000, false)
	p.do(errFBig, setattr3, f, size3(1<<63), false)
	p.do(errIsDir, setattr3, p.root, size3(0), false)
}

// 3.3.6, 3.3.7, 3.3.21
func TestV3DataIsThatOfMounts(t *testing.T) {
	for network, most := range map[string]int{"tcp": ioMax, "udp": datagramIOMax} {
		s := newSetting(t)
		p := s.mount3(network)
		f := p.create("f", 0o644)
		r := p.write(ok, f, unstable, "hello")
		if _, a := r.wcc(); a.Size != 5 || r.Uint32() != 5 || r.Uint32() != unstable {
			t.Errorf("written: %+v", a)
		}
		verifier := r.Uint64()
		r = p.do(ok, commit3, f, uint64(0), 0)
		r.wcc()
		r.rest(verifier)
		if got := read(t, s.mount, "f"); got != "hello" {
			t.Errorf("a mount reads %q", got)
		}
		reads := func(off uint64, n int, end bool, want string) {
			t.Helper()
			r := p.do(ok, read3, f, off, n)
			r.postOp()
			r.rest(len(want), end, want)
		}
		reads(1, 2, false, "el")
		reads(1, 4, true, "ello")
		reads(1<<63, 4, true, "")
		long := strings.Repeat("x", most+1)
		r = p.write(ok, f, fileSync, long)
		r.wcc()
		r.rest(len(long), fileSync, verifier)
		reads(0, -1, false, long[1:])
		p.do(errFBig, write3, f, uint64(1<<63), 1, unstable, "x")
		p.do(errIsDir, read3, p.root, uint64(0), 1)
		if _, err := p.try(nfs3Program, write3, f, uint64(0), 9, unstable, "x"); !errors.Is(err, oncrpc.StatusError{Status: oncrpc.MalformedArgs}) {
			t.Errorf("less data than is said: %v", err)
		}
	}
}

// 3.3.8
func TestV3FilesAreCreatedInThreeWays(t *testing.T) {
	s := newSetting(t)
	p := s.mount3("tcp")
	f := p.do(ok, create3, p.root, "f", createExclusive, uint64(7)).made()
	if p.do(ok, create3, p.root, "f", createExclusive, uint64(7)).made() != f {
		t.Error("the same verifier makes another file")
	}
	p.do(errExist, create3, p.root, "f", createExclusive, uint64(8))
	p.do(errExist, create3, p.root, "f", createGuarded, mode3(0o644))
	p.write(ok, f, unstable, "data")
	if p.do(ok, create3, p.root, "f", createUnchecked, mode3(0o644)); p.stat(f).Size != 4 {
		t.Error("it was emptied")
	}
	if p.do(ok, create3, p.root, "f", createUnchecked, size3(0)); p.stat(f).Size != 0 {
		t.Error("it was not emptied")
	}
	s.mkdir(s.mount.Root(), "d")
	for name, want := range map[string]status{"d": errExist, ".": errExist, "": errAccess, "a/b": errAccess, strings.Repeat("n", 256): errNameTooLong} {
		p.do(want, create3, p.root, name, createUnchecked, mode3(0o644))
	}
}

// 3.3.3, 3.3.5, 3.3.9 to 3.3.15.
func TestV3NamesChange(t *testing.T) {
	p := newSetting(t).mount3("tcp")
	// alone checks that a client can tell that only it has changed the root.
	was := p.stat(p.root)
	alone := func(r results3) {
		t.Helper()
		before, after := r.wcc()
		if before.Mtime != was.Mtime || after != p.stat(p.root) {
			t.Errorf("%+v, then %+v; it was %+v", before, after, was)
		}
		was = after
	}
	r := p.do(ok, mkdir3, p.root, "d", mode3(0o755))
	d := r.made()
	alone(r)
	for _, x := range [][3]string{{d, ".", d}, {d, "..", p.root}, {p.root, "..", p.root}} {
		if p.do(ok, lookup3, x[0], x[1]).text() != x[2] {
			t.Errorf("%s leads elsewhere", x[1])
		}
	}
	l := p.do(ok, symlink3, d, "l", mode3(0), "there").made()
	r = p.do(ok, readlink3, l)
	r.postOp()
	r.rest("there")
	p.do(errInval, readlink3, d)
	p.do(errNotDir, lookup3, l, "x")
	c := p.do(ok, mknod3, d, "c", 4, mode3(0o600), 1, 3).made()
	p.do(errBadType, mknod3, d, "x", 1)
	r = p.do(ok, link3, c, p.root, "again")
	if a := r.postOp(); a.Type != 4 || a.Rdev != 1<<32|3 || a.Nlink != 2 {
		t.Errorf("%+v", a)
	}
	alone(r)
	alone(p.do(ok, rename3, p.root, "again", p.root, "once more"))
	alone(p.do(ok, rename3, p.root, "once more", d, "l"))
	p.do(errIsDir, remove3, p.root, "d")
	p.do(errNotDir, rmdir3, d, "c")
	p.do(errInval, rmdir3, d, ".")
	alone(p.do(errNotEmpty, rmdir3, p.root, "d"))
	p.do(ok, remove3, d, "c")
	p.do(ok, remove3, d, "l")
	alone(p.do(ok, rmdir3, p.root, "d"))
	p.do(errStale, getattr3, d).rest()
	f := p.create("f", 0o644)
	p.do(ok, remove3, p.root, "f")
	p.write(errStale, f, unstable, "x")
}

func TestV3FailuresHaveTheResultsOfTheirProcedures(t *testing.T) {
	p := newSetting(t).dial3("tcp")
	for i, words := range []int{0, 2, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 4, 3, 1, 1, 1, 1, 1, 2} {
		p.do(errBadHandle, uint32(i+1), "none").rest(slices.Repeat([]any{false}, words))
	}
}

// 3.3.16, 3.3.17
func TestV3DirectoriesAreListedInParts(t *testing.T) {
	const most = 600
	p := newSetting(t).mount3("tcp")
	want := []string{".", ".."}
	for i := range 50 {
		want = append(want, fmt.Sprintf("f%02d", i))
		p.create(want[i+2], 0o644)
	}
	for procedure, counts := range map[uint32][]any{readdir3: {most}, readdirplus3: {most, most}} {
		var got []string
		for cookie, end := uint64(0), false; !end; {
			r := p.do(ok, procedure, p.root, cookie, uint64(0), counts)
			if len(r.Left()) > most {
				t.Errorf("%d bytes", len(r.Left()))
			}
			r.postOp()
			for r.Uint64(); r.Bool(); {
				ino := r.Uint64()
				got, cookie = append(got, r.text()), r.Uint64()
				if procedure == readdirplus3 {
					if a := r.postOp(); r.Bool() && (p.stat(r.text()) != a || a.Inode != ino) {
						t.Errorf("%s: %+v", got[len(got)-1], a)
					}
				}
			}
			end = r.Bool()
			r.rest()
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("listed: %q", got)
		}
	}
	p.do(errTooSmall, readdir3, p.root, uint64(0), uint64(0), 100)
}

// 3.3.19, 3.3.20
func TestV3LimitsAreTold(t *testing.T) {
	p := newSetting(t).mount3("udp")
	r := p.do(ok, fsinfo3, p.root)
	r.postOp()
	sizes := []any{32 << 10, 32 << 10, int(ashlar.BlockSize)}
	r.rest(sizes, sizes, 32<<10, uint64(ashlar.FileSizeMax), 0, 1, 0x1b)
	r = p.do(ok, pathconf3, p.root)
	r.postOp()
	r.rest(int(ashlar.LinkMax), 255, true, true, false, true)
}

// 3.3.4, 4.4
func TestV3PermissionsAreCheckedAtEachCall(t *testing.T) {
	s := newSetting(t)
	p := s.mount3("tcp")
	secret, program := p.create("secret", 0o600), p.create("program", 0o711)
	p.do(ok, setattr3, p.root, mode3(0o777), false)
	p.uid = 5
	p.do(errAccess, read3, secret, uint64(0), 1)
	p.write(errAccess, secret, unstable, "x")
	p.do(errAccess, setattr3, secret, size3(0), false)
	p.do(errAccess, create3, p.root, "secret", createUnchecked, size3(0))
	p.do(errPerm, setattr3, secret, mode3(0o666), false)
	p.do(ok, read3, program, uint64(0), 1)
	own := p.create("own", 0o444) // it may have been opened for writing
	p.write(ok, own, unstable, "x")
	p.do(ok, setattr3, own, size3(0), false)
	r := p.do(ok, access3, own, -1)
	r.postOp()
	r.rest(accessRead)

	p.uid = 0
	x := exportOf("main", "/", "/main")
	x.Rules = []admin.ExportRule{{To: admin.AllAddresses, ReadOnly: true, Squash: admin.SquashRoot, UID: 9, GID: 9, AnyPort: true}}
	s.export(x)
	p.do(errAccess, read3, secret, uint64(0), 1)
	p.write(errROFS, own, unstable, "x")
	p.do(errROFS, remove3, p.root, "own")
	x.Rules = []admin.ExportRule{{To: admin.AllAddresses}} // from ports of root alone
	s.export(x)
	p.do(errAccess, getattr3, own)
}

// 4.5
func TestV3ACallThatIsSentAgainHasItsFirstAnswer(t *testing.T) {
	s := newSetting(t)
	p, again := s.mount3("tcp"), s.mount3("tcp")
	p.create("f", 0o644)
	p.xid, again.xid = 7, 7
	first := p.do(ok, remove3, p.root, "f").Left()
	s.write("f", "another")
	if second := again.do(ok, remove3, p.root, "f").Left(); !slices.Equal(first, second) || read(t, s.mount, "f") != "another" {
		t.Errorf("% x, then % x", first, second)
	}
	again.do(errNoEnt, remove3, p.root, "g") // its number alone does not make it the same
}

func TestV3AChangeIsMadeOnceThroughAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		p := s.mount3("tcp")
		f := p.create("f", 0o644)
		p.create("old", 0o644)
		p.create("from", 0o644)
		d := p.do(ok, mkdir3, p.root, "d", mode3(0o755)).made()
		ctime := p.stat(f).Ctime
		calls := func(p *peer3) (made string) {
			p.xid = 7
			p.do(ok, setattr3, f, size3(0), true, ctime)
			p.do(ok, remove3, p.root, "old")
			p.do(ok, rename3, p.root, "from", p.root, "to")
			p.do(ok, link3, f, d, "link")
			p.do(ok, remove3, d, "link")
			p.do(ok, rmdir3, p.root, "d")
			return p.create("new", 0o644) + p.do(ok, symlink3, p.root, "l", mode3(0), "f").made()
		}
		first := calls(p)
		r := p.write(ok, f, fileSync, "kept")
		verifier := r.Left()[len(r.Left())-verifierBytes:]
		p = move().mount3("udp")
		s.write("old", "old")
		s.write("from", "from")
		if calls(p) != first {
			t.Error("other files were made")
		}
		if got := read(t, s.mount, "f") + read(t, s.mount, "old") + read(t, s.mount, "from"); got != "keptoldfrom" {
			t.Errorf("the files have %q", got)
		}
		if bytes.HasSuffix(p.do(ok, commit3, f, uint64(0), 0).Left(), verifier) {
			t.Error("the client does not learn that what it wrote may be lost")
		}
	})
}

// I-7
func TestV3AWriteThatWasSentBeforeAMoveDoesNotLandAfterIt(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		p := s.mount3("tcp")
		f := p.create("f", 0o644)
		p.write(ok, f, unstable, "held")
		move().mount3("tcp").write(ok, f, fileSync, "last")
		if _, err := p.try(nfs3Program, write3, f, uint64(0), 4, fileSync, "late"); err == nil {
			t.Error("it is answered")
		}
		if got := read(t, s.mount, "f"); got != "last" {
			t.Errorf("the file has %q", got)
		}
	})
}

func TestV3AccessControlListsAreSetAndKeptTo(t *testing.T) {
	p := newSetting(t).mount3("tcp")
	d := p.do(ok, mkdir3, p.root, "d", mode3(0o750)).made()
	has := func(f string, want ...any) {
		t.Helper()
		r := p.of(aclProgram, ok, 1, f, aclAll)
		r.postOp()
		r.rest(aclAll, want)
	}
	none, plain := []any{0, 0}, []any{4, 4, acl.Owner, 0, 7, acl.Group, 0, 5, acl.Mask, 0, 5, acl.Other, 0, 0}
	named := func(tag int) []any {
		return []any{5, 5, tag | acl.Owner, 0, 7, tag | acl.User, 5, 7, tag | acl.Group, 0, 5, tag | acl.Mask, 0, 7, tag | acl.Other, 0, 0}
	}
	has(d, plain, none)
	p.of(aclProgram, errInval, 2, d, aclAll, named(0), 1, 1, acl.User, 5, 7)
	has(d, plain, none)
	p.of(aclProgram, ok, 2, d, aclAll, named(0), named(tagDefault))
	has(p.do(ok, mkdir3, d, "heir", mode3(0o777)).made(), named(0), named(tagDefault))
	p.uid = 5
	p.do(ok, lookup3, d, "heir")
	p.of(aclProgram, errPerm, 2, d, aclAll, plain, none)
	p.uid = 0
	p.of(aclProgram, ok, 2, d, aclAll, plain, none)
	has(d, plain, none)
	p.uid = 5
	p.do(errAccess, lookup3, d, "heir")
}

// FuzzV3 makes any call of any program. No fuzzer finds a valid MAC, so two patterns in the arguments stand for file handles.
func FuzzV3(f *testing.F) {
	dir, file := strings.Repeat("D", handleBytes), strings.Repeat("F", handleBytes)
	seed := func(of portmap.Program, procedure uint8, args ...any) {
		f.Add(uint8(slices.Index(programs, of)), procedure, pack(args...))
	}
	seed(nfs3Program, setattr3, file, size3(9), true, 1, 2)
	seed(nfs3Program, write3, file, uint64(1), 4, fileSync, "data")
	seed(nfs3Program, create3, dir, "f", createUnchecked, size3(0))
	seed(nfs3Program, mknod3, dir, "c", 4, mode3(0o600), 1, 3)
	seed(nfs3Program, rename3, dir, "f", dir, "g")
	seed(nfs3Program, readdirplus3, dir, uint64(0), uint64(0), 999, 999)
	seed(aclProgram, 2, dir, aclAll, 3, 3, acl.Owner, 0, 7, acl.Group, 0, 5, acl.Other, 0, 0, 0, 0)
	seed(mountProgram, procMount, "/main/f")
	seed(nlmProgram, procLock, "cookie", true, true, "m", file, "o", 1, uint64(0), uint64(1), false, 3)
	seed(nlmProgram, procUnlock+asMessage, "cookie", "m", file, "o", 1, uint64(0), uint64(1))
	seed(nlmProgram, procShare, "cookie", "m", file, "o", 3, 3, false)
	seed(nsmProgram, procNotify, "m", 5)
	f.Fuzz(func(t *testing.T, program, procedure uint8, args []byte) {
		s := newSetting(t)
		p := newLockd(t, "tcp").mount(s)
		args = []byte(strings.NewReplacer(dir, p.root, file, p.create("f", 0o644)).Replace(string(args)))
		c := p.header(programs[int(program)%len(programs)], uint32(procedure))
		at := netip.MustParseAddrPort(s.addr)
		c.Conn = &oncrpc.Conn{Local: at, Remote: at}
		r, w := xdr.NewReader(args), new(xdr.Writer)
		if st := s.server.Serve(t.Context(), c, &r, w); st == oncrpc.HangUp || w.Len()%4 != 0 || w.Len() > messageMax {
			t.Errorf("status %d, and %d bytes", st, w.Len())
		}
		p.stat(p.root)
	})
}
