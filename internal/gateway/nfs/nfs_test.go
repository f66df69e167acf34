package nfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var superuser = ashlar.Cred{Checked: true}

// RFC 8881, 18.35.4 and 18.36.4.
func TestClientsSayWhoTheyAre(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	first := p.clientID
	r := p.ask(exchange("one", "first boot", 0)).want(42, ok)
	if id, _, flags := r.Uint64(), r.Uint32(), r.Uint32(); id != first || flags&flagConfirmed == 0 {
		t.Errorf("who asks anew is client %x with flags %x, and was %x", id, flags, first)
	}
	if r.Uint32(); r.Uint64() != 0 || string(r.Opaque(100)) != "01000000-0000-0000-0000-000000000000/127.0.0.1" || string(r.Opaque(100)) != "01000000-0000-0000-0000-000000000000" {
		t.Error("the server has another name")
	}
	p.ask(exchange("one", "first boot", flagUpdate)).want(42, ok)
	p.ask(exchange("one", "another", flagUpdate)).want(42, errNotSame)
	p.ask(exchange("two", "first boot", flagUpdate)).want(42, errNoEnt)
	p.ask(exchange("one", "first boot", 0x80)).want(42, errInval)
	p.ask(createSession(first, 1)).want(43, ok) // the answer that was given
	p.ask(createSession(first, 3)).want(43, errSeqMisordered)
	p.ask(createSession(99, 1)).want(43, errStaleClientID)

	id, _ := p.open(p.at(), "f", "o")
	other := s.dial(5)
	other.ask(exchange("one", "theft", 0)).want(42, errClidInUse)

	// A new incarnation of the client ends the first when it creates a session.
	again := s.dial(0)
	again.ask(exchange("one", "second boot", 0)).want(42, ok)
	p.do(root).want(24, ok)
	again.begin("one", "second boot")
	p.ask(p.sequence(0, 9, false)).want(opSequence, errBadSession)
	again.do(putFH(again.at("f")), readOp(id, 0, 1)).want(22, ok).want(25, errBadStateID)

	again.ask(func(w *xdr.Writer) { w.Uint32(57); w.Uint64(again.clientID) }).want(57, errClientIDBusy)
	again.ask(func(w *xdr.Writer) { w.Uint32(44); w.Fixed(again.session) }).want(44, ok)
	again.ask(func(w *xdr.Writer) { w.Uint32(57); w.Uint64(again.clientID) }).want(57, ok)
}

// RFC 8881, 2.10.6.1.
func TestACallThatIsSentAgainTakesEffectOnce(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	make1 := []op{p.sequence(1, 1, true), putFH(dir), mkdir("d", 0o755)}
	first := p.ask(make1...)
	if first.status != ok {
		t.Fatalf("status %d", first.status)
	}
	if again := p.ask(make1...); !bytes.Equal(again.raw, first.raw) {
		t.Errorf("sent again it is told\n%x, first\n%x", again.raw, first.raw)
	}
	p.ask(p.sequence(1, 1, true), putFH(dir), mkdir("e", 0o755)).want(opSequence, errFalseRetry)
	p.ask(p.sequence(1, 3, true)).want(opSequence, errSeqMisordered)
	p.ask(p.sequence(4, 1, true)).want(opSequence, errBadSlot)

	make2 := []op{p.sequence(1, 2, false), putFH(dir), mkdir("f", 0o755)}
	if first, again := p.ask(make2...), p.ask(make2...); !bytes.Equal(again.raw, first.raw) {
		t.Error("the answer to a change is kept only if the client asks for that")
	}
	look := []op{p.sequence(1, 3, false), putFH(dir), lookup("f")}
	p.ask(look...)
	r := p.ask(look...)
	r.want(opSequence, ok)
	r.Fixed(36)
	r.want(22, errRetryUncached)

	p.ask(root).want(24, errNotInSession)
	p.ask(exchange("x", "x", 0), root).want(42, errNotOnlyOp)
	p.do(p.sequence(2, 1, false)).want(opSequence, errSequencePos)
	p.do(simple(4711)).want(opIllegal, errOpIllegal)
	p.do(simple(70)).want(70, errNotSupp)
	if p.minor = 1; p.do(simple(71)).want(opIllegal, errOpIllegal).status != errOpIllegal {
		t.Error("the call does not fail")
	}
	if p.minor = 0; p.ask(root).status != errMinorVersion {
		t.Error("minor version 0 is answered")
	}
}

func TestFilesAreReadAndWritten(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	id, f := p.open(dir, "f", "o")
	r := p.do(putFH(f), writeOp(id, 0, unstable, "hello"), attributes(9, 3, attrSize), commitOp, readOp(id, 1, 100)).want(22, ok).want(38, ok)
	if n, how := r.Uint32(), r.Uint32(); n != 5 || how != unstable {
		t.Errorf("%d bytes are written, %d", n, how)
	}
	verifier := r.Fixed(8)
	r.want(9, ok)
	readBitmap(&r.Reader)
	r.Uint32()
	if change, size := r.Uint64(), r.Uint64(); change == 0 || size != 5 {
		t.Errorf("change %d, size %d", change, size)
	}
	if got := r.want(5, ok).Fixed(8); !bytes.Equal(got, verifier) {
		t.Errorf("the verifier is %x, and was %x", got, verifier)
	}
	if eof, data := r.want(25, ok).Bool(), r.Opaque(100); !eof || string(data) != "ello" {
		t.Errorf("read %q, end %v", data, eof)
	}
	if got := read(t, s.mount, "f"); got != "hello" {
		t.Errorf("a mount reads %q", got)
	}

	// A mount removes it: who has it open goes on.
	if _, err := s.mount.Remove(t.Context(), superuser, filetest.Root, "f", false); err != nil {
		t.Fatal(err)
	}
	r = p.do(putFH(f), writeOp(id, 5, fileSync, "!"), readOp(id, 0, 100)).want(22, ok).want(38, ok)
	r.Fixed(16)
	if r.want(25, ok).Bool(); string(r.Opaque(100)) != "hello!" {
		t.Error("what was removed is not what it was")
	}
	p.do(putFH(f), closeOp(id)).want(22, ok).want(4, ok)
	p.do(putFH(f), readOp(id, 0, 1)).want(22, ok).want(25, errBadStateID)
	for end := time.Now().Add(time.Minute); p.do(putFH(f), attributes(9, attrSize)).status != errStale; { // the masters are told a little later
		if time.Now().After(end) {
			t.Fatal("what was removed and closed is still there")
		}
	}

	// What is not open, and what is open otherwise.
	s.write("g", "there")
	g := p.at("g")
	r = p.do(putFH(g), readOp(anonymous, 0, 3)).want(22, ok).want(25, ok)
	if eof, data := r.Bool(), r.Opaque(9); eof || string(data) != "the" {
		t.Errorf("read %q, end %v", data, eof)
	}
	r = p.do(putFH(dir), openOp("g", "o", 1, -1), writeOp(currentState, 0, unstable, "x")).want(22, ok).want(18, ok)
	r.Fixed(16 + 20 + 4 + 4 + 4)
	r.want(38, errOpenMode)
	p.do(putFH(g), readOp(currentState, 0, 1)).want(22, ok).want(25, errBadStateID)
}

func (s *setting) write(name, data string) {
	s.t.Helper()
	h, _, err := s.mount.Create(s.t.Context(), superuser, &wire.Make{Parent: filetest.Root, Name: name, Mode: 0o644}, file.Read|file.Write)
	if err == nil {
		err = errors.Join(h.WriteAt(s.t.Context(), []byte(data), 0), h.Close(s.t.Context()))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func read(t *testing.T, fs *file.FS, name string) string {
	t.Helper()
	a, err := fs.Lookup(t.Context(), superuser, filetest.Root, name)
	if err != nil {
		t.Fatal(err)
	}
	h, err := fs.Open(t.Context(), superuser, a.Inode, file.Read)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close(t.Context())
	b := make([]byte, a.Size+1)
	n, err := h.ReadAt(t.Context(), b, 0)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}

// RFC 8881, 18.16.3: how a file is made.
func TestFilesAreMadeOnce(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	for _, how := range []int{createExclusive41, createExclusive41} { // the answer may have been lost
		r := p.do(putFH(dir), openOp("x", "o", 2, how)).want(22, ok).want(18, ok)
		r.Fixed(16 + 20 + 4)
		if set, _ := readBitmap(&r.Reader); set.has(attrAccessed) || set.has(attrModified) {
			t.Errorf("the client is told to set times: %x", set)
		}
	}
	p.do(putFH(dir), openOp("x", "o", 2, createGuarded)).want(22, ok).want(18, errExist)
	s.write("y", "data")
	p.do(putFH(dir), openOp("y", "o", 2, createExclusive41)).want(22, ok).want(18, errExist)
	p.do(putFH(dir), openOp("y", "o", 2, createUnchecked)).want(22, ok).want(18, ok)
	if got := read(t, s.mount, "y"); got != "data" {
		t.Errorf("it holds %q", got)
	}
	p.do(putFH(dir), openOp("no", "o", 1, -1)).want(22, ok).want(18, errNoEnt)
	p.do(putFH(dir), mkdir("d", 0o700), putFH(dir), openOp("d", "o", 1, -1)).want(22, ok).want(6, ok)
}

func TestNamesChange(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	p.do(putFH(dir), mkdir("d", 0o755)).want(22, ok).want(6, ok)
	s.write("f", "data")
	move := func(w *xdr.Writer) { w.Uint32(29); w.Text("f"); w.Text("g") }
	r := p.do(putFH(dir), saveFH, putFH(p.at("d")), move).want(22, ok).want(32, ok).want(22, ok).want(29, ok)
	if atomic, before, after := r.Bool(), r.Uint64(), r.Uint64(); !atomic || after <= before {
		t.Errorf("the directory was %d and is %d, atomic %v", before, after, atomic)
	}
	p.do(putFH(p.at("d", "g")), saveFH, putFH(dir), named(11, "link")).want(22, ok).want(32, ok).want(22, ok).want(11, ok)
	if got := read(t, s.mount, "link"); got != "data" {
		t.Errorf("the link leads to %q", got)
	}
	p.do(putFH(dir), remove("d")).want(22, ok).want(28, errNotEmpty)
	p.do(putFH(dir), lookup("d"), remove("g")).want(22, ok).want(15, ok).want(28, ok)
	p.do(putFH(dir), remove("d"), remove("link"), remove("no")).want(22, ok).want(28, ok).passChange()
	for name, st := range map[string]status{"": errInval, "..": errBadName, "a/b": errBadName, string(make([]byte, 256)): errNameTooLong} {
		p.do(putFH(dir), lookup(name)).want(22, ok).want(15, st)
	}
	p.do(putFH(dir), simple(16), simple(16), getFH).want(22, ok).want(16, ok).want(16, errNoEnt)
}

// RFC 8881, 18.23.
func TestDirectoriesAreListedInParts(t *testing.T) {
	s := newSetting(t)
	for i := range 100 {
		s.write(fmt.Sprintf("file%02d", i), "")
	}
	p := s.client("one", 0)
	dir := p.at()
	seen, cookie, parts := map[string]bool{}, uint64(0), 0
	for eof := false; !eof; parts++ {
		r := p.do(putFH(dir), func(w *xdr.Writer) {
			w.Uint32(26)
			w.Uint64(cookie)
			w.Uint64(0)
			w.Uint32(1000)
			w.Uint32(1000)
			bitsOf(attrSize, 20).write(w)
		}).want(22, ok).want(26, ok)
		before := len(r.Left())
		for r.Uint64(); r.Bool(); {
			cookie = r.Uint64()
			seen[string(r.Opaque(255))] = true
			readBitmap(&r.Reader)
			if size, ino := r.Opaque(16), 0; len(size) != 16 || cookie < firstCookie {
				t.Fatal(size, ino, cookie)
			}
		}
		if eof = r.Bool(); r.Err() != nil || before-len(r.Left()) > 1000 {
			t.Fatalf("%d bytes: %v", before-len(r.Left()), r.Err())
		}
		if parts == 1 { // names keep their positions
			if _, err := s.mount.Remove(t.Context(), superuser, filetest.Root, "file00", false); err != nil {
				t.Fatal(err)
			}
		}
	}
	if len(seen) != 100 || parts < 3 {
		t.Errorf("%d names in %d parts", len(seen), parts)
	}
}

func TestAttributesAreSetAndCompared(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	f := p.at("f")
	set := func(id stateID, which bitmap, put func(*xdr.Writer)) op {
		return func(w *xdr.Writer) {
			w.Uint32(34)
			id.put(w)
			which.write(w)
			var v xdr.Writer
			put(&v)
			w.Opaque(v.Bytes())
		}
	}
	r := p.do(putFH(f), set(anonymous, bitsOf(attrSize, attrMode, attrOwner, attrSetModified), func(w *xdr.Writer) {
		w.Uint64(2)
		w.Uint32(0o4751)
		w.Text("12")
		w.Uint32(1)
		w.Uint64(1000)
		w.Uint32(5)
	})).want(22, ok).want(34, ok)
	if got, _ := readBitmap(&r.Reader); got != bitsOf(attrSize, attrMode, attrOwner, attrSetModified) {
		t.Errorf("set are %x", got)
	}
	a, err := s.mount.Lookup(t.Context(), superuser, filetest.Root, "f")
	if err != nil || a.Size != 2 || a.Mode != 0o4751 || a.UID != 12 || a.Mtime != 1000*int64(time.Second)+5 {
		t.Errorf("%+v, %v", a, err)
	}
	p.do(putFH(f), set(anonymous, bitsOf(attrOwner), func(w *xdr.Writer) { w.Text("anna@example.com") })).want(22, ok).want(34, errBadOwner)
	p.do(putFH(f), set(anonymous, bitsOf(1), func(w *xdr.Writer) { w.Uint32(1) })).want(22, ok).want(34, errInval)
	p.do(putFH(f), set(anonymous, bitsOf(14), func(w *xdr.Writer) { w.Uint32(0) })).want(22, ok).want(34, errAttrNotSupp)
	compare := func(n uint32, size uint64) op {
		return func(w *xdr.Writer) { w.Uint32(n); bitsOf(attrSize).write(w); w.Uint32(8); w.Uint64(size) }
	}
	p.do(putFH(f), compare(37, 2), compare(17, 3), compare(37, 3)).want(22, ok).want(37, ok).want(17, ok).want(37, errNotSame)
	p.do(putFH(f), compare(17, 2)).want(22, ok).want(17, errSame)

	// Whoever writes takes setuid away, unless he is root.
	s.client("two", 12).do(putFH(f), writeOp(anonymous, 0, fileSync, "x")).want(22, ok).want(38, ok)
	if a, err := s.mount.Lookup(t.Context(), superuser, filetest.Root, "f"); err != nil || a.Mode != 0o751 {
		t.Errorf("the mode is %o, %v", a.Mode, err)
	}
}

func TestExportsSayWhoMayDoWhat(t *testing.T) {
	s := newSetting(t)
	for name, mode := range map[string]uint16{"open": 0o777, "closed": 0o700} {
		if _, err := s.mount.Make(t.Context(), superuser, &wire.Make{Parent: filetest.Root, Name: name, Type: ashlar.TypeDir, Mode: mode, Exclusive: true}); err != nil {
			t.Fatal(err)
		}
	}
	squashed := admin.ExportRule{To: "127.0.0.0/8", Squash: admin.SquashRoot, UID: 1234, GID: 1235, AnyPort: true}
	readOnly := everybody
	readOnly.ReadOnly = true
	s.export(
		admin.Export{Volume: "main", Path: "/open", Mount: "/srv/open", Rules: []admin.ExportRule{squashed}},
		admin.Export{Volume: "main", Path: "/closed", Mount: "/srv/deep/read", Rules: []admin.ExportRule{readOnly}},
		admin.Export{Volume: "main", Path: "/", Mount: "/others", Rules: []admin.ExportRule{{To: "10.0.0.0/8", AnyPort: true}}},
	)
	p := s.client("one", 0)
	r := p.do(root, lookup("srv"), lookup("open"), mkdir("d", 0o755), attributes(9, attrOwner, attrGroup)).want(24, ok).want(15, ok).want(15, ok).want(6, ok)
	r.passChange()
	readBitmap(&r.Reader)
	r.want(9, ok)
	readBitmap(&r.Reader)
	if r.Uint32(); string(r.Opaque(9)) != "1234" || string(r.Opaque(9)) != "1235" {
		t.Error("root is believed")
	}
	p.do(root, lookup("srv"), lookup("deep"), lookup("read"), mkdir("d", 0o755)).want(24, ok).want(15, ok).want(15, ok).want(15, ok).want(6, errROFS)
	p.do(root, lookup("others")).want(24, ok).want(15, errAccess)
	p.do(root, lookup("nowhere")).want(24, ok).want(15, errNoEnt)
	p.do(root, mkdir("d", 0o755)).want(24, ok).want(6, errROFS)
	outsider := s.client("two", 55)
	outsider.do(root, lookup("srv"), lookup("deep"), lookup("read"), lookup("x")).want(24, ok).want(15, ok).want(15, ok).want(15, ok).want(15, errAccess)

	// Nobody makes a handle of what he was not given one.
	h := p.do(root, lookup("srv"), lookup("open"), getFH).want(24, ok).want(15, ok).want(15, ok).want(10, ok).Opaque(128)
	for i := range h {
		forged := bytes.Clone(h)
		forged[i] ^= 1
		p.do(putFH(forged), attributes(9, attrSize)).want(22, errBadHandle)
	}
	// What is not exported any more is closed.
	id, f := p.open(h, "f", "o")
	p.do(putFH(f), lockOp(id, "process", writeLock, 0, 1)).want(22, ok).want(12, ok)
	s.export()
	p.do(putFH(h)).want(22, errStale)
	if x := s.records()[0]; x.Opens+x.Locked > 0 {
		t.Errorf("%d files and %d locks are left", x.Opens, x.Locked)
	}

	rule := everybody
	rule.AnyPort = false
	s.export(admin.Export{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{rule}})
	p.do(root, lookup("main")).want(24, ok).want(15, errAccess)
	s.dial(0).ask(exchange("stranger", "", 0)).want(42, errAccess)
}

// Locks are one world with mounts.
func TestLocksExcludeMounts(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	r := p.do(putFH(f), lockOp(id, "process", writeLock, 10, 10)).want(22, ok).want(12, ok)
	lock := r.stateID()
	a, err := s.mount.Lookup(t.Context(), superuser, filetest.Root, "f")
	if err != nil {
		t.Fatal(err)
	}
	h, err := s.mount.Open(t.Context(), superuser, a.Inode, file.Read|file.Write)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close(context.Background())
	mine := func(start, end uint64, kind wire.LockType) wire.Lock {
		return wire.Lock{Class: wire.LockPOSIX, Type: kind, Owner: 1, Start: start, End: end}
	}
	if got, err := h.SetLock(t.Context(), mine(0, 10, wire.Exclusive)); got || err != nil {
		t.Errorf("a mount gets a lock that a client has: %v", err)
	}
	if got, err := h.SetLock(t.Context(), mine(0, 9, wire.Exclusive)); !got || err != nil {
		t.Errorf("a mount does not get a lock that nobody has: %v", err)
	}
	r = p.do(putFH(f), lockOp(lock, "", readLock, 5, ^uint64(0))).want(22, ok).want(12, errDenied)
	if off, n, kind := r.Uint64(), r.Uint64(), r.Uint32(); off != 0 || n != 10 || kind != writeLock {
		t.Errorf("in the way is %d+%d, %d", off, n, kind)
	}
	test := func(w *xdr.Writer) {
		w.Uint32(13)
		w.Uint32(1)
		w.Uint64(0)
		w.Uint64(1)
		w.Uint64(0)
		w.Text("other")
	}
	p.do(putFH(f), test).want(22, ok).want(13, errDenied)

	// It is granted as soon as it is free.
	waits := s.here.c.Count("WaitLock")
	p.seq[1]++
	p.send(p.sequence(1, p.seq[1], true), putFH(f), lockOp(lock, "", writeLockWait, 0, 1))
	s.eventually("the request waits", func() bool { return s.here.c.Count("WaitLock") > waits })
	if _, err := h.SetLock(t.Context(), mine(0, 9, wire.Unlocked)); err != nil {
		t.Fatal(err)
	}
	r = p.hear()
	r.want(opSequence, ok).Fixed(36)
	lock = r.want(22, ok).want(12, ok).stateID()

	free := func(id stateID) op { return func(w *xdr.Writer) { w.Uint32(45); id.put(w) } }
	p.do(free(lock)).want(45, errLocksHeld)
	r = p.do(putFH(f), unlockOp(lock, 0, 15)).want(22, ok).want(14, ok)
	lock = r.stateID()
	if got, err := h.SetLock(t.Context(), mine(0, 14, wire.Exclusive)); !got || err != nil {
		t.Errorf("what was given back is not free: %v", err)
	}
	p.do(putFH(f), unlockOp(lock, 0, ^uint64(0)), free(currentState)).want(22, ok).want(14, ok)
	p.do(putFH(f), lockOp(id, "process", 1, 100, 0)).want(22, ok).want(12, errInval)

	// An unresponsive client loses a lock when another client requests it.
	p.do(putFH(f), lockOp(id, "second", writeLock, 20, 1)).want(22, ok).want(12, ok)
	for range clientstate.Ticks {
		s.server.records.Tick()
	}
	p.do(root).want(24, ok)
	s.expire()
	if got, err := h.SetLock(t.Context(), mine(0, wire.LockEnd, wire.Exclusive)); !got || err != nil {
		t.Errorf("locks outlive their client: %v", err)
	}
	p.ask(p.sequence(0, 99, false)).want(opSequence, errBadSession)
}

// RFC 7862: holes, and copies that do not pass through the client.
func TestHolesAndCopies(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	id, f := p.open(dir, "f", "o")
	to, g := p.open(dir, "g", "o")
	seek := func(off uint64, what uint32) op {
		return func(w *xdr.Writer) { w.Uint32(69); id.put(w); w.Uint64(off); w.Uint32(what) }
	}
	r := p.do(putFH(f), writeOp(id, 0, unstable, string(bytes.Repeat([]byte("x"), 3*ashlar.BlockSize))), rangeOp(62, id, ashlar.BlockSize, ashlar.BlockSize), rangeOp(59, id, 0, 5*ashlar.BlockSize),
		seek(0, 1), seek(ashlar.BlockSize, 0), seek(3*ashlar.BlockSize, 0), seek(5*ashlar.BlockSize, 0)).want(22, ok).want(38, ok)
	r.Fixed(16)
	r.want(62, ok).want(59, ok)
	for _, want := range []uint64{ashlar.BlockSize, 2 * ashlar.BlockSize, 5 * ashlar.BlockSize} {
		if eof, at := r.want(69, ok).Bool(), r.Uint64(); at != want || eof != (at == 5*ashlar.BlockSize) {
			t.Errorf("found at %d, end %v, want %d", at, eof, want)
		}
	}
	r.want(69, errNXIO)
	r = p.do(putFH(f), saveFH, putFH(g), copyOp(id, to, 0, 1, 100)).want(22, ok).want(32, ok).want(22, ok).want(60, ok)
	if r.Uint32(); r.Uint64() != 100 {
		t.Error("not all is copied")
	}
	if got := read(t, s.mount, "g"); got != "\x00"+string(bytes.Repeat([]byte("x"), 100)) {
		t.Errorf("the copy is %q", got)
	}

	// What a client punches is durable when it is answered.
	r = p.do(putFH(f), writeOp(id, 0, fileSync, string(bytes.Repeat([]byte("x"), ashlar.BlockSize))), rangeOp(62, id, 0, ashlar.BlockSize)).want(22, ok).want(38, ok)
	r.Fixed(16)
	r.want(62, ok)
	s.here.c.PowerLoss()
	if got := read(t, s.mount, "f")[:ashlar.BlockSize]; got != string(make([]byte, len(got))) {
		t.Errorf("a hole has %q after a loss of power", got)
	}
}

// Whatever a client says, sums do not wrap.
func TestOffsetsAreBounded(t *testing.T) {
	s := newSetting(t)
	s.here.c.SetQuota(100)
	p := s.client("one", 0)
	dir := p.at()
	id, f := p.open(dir, "f", "o")
	to, g := p.open(dir, "g", "o")
	const most = ashlar.FileSizeMax
	for _, x := range []struct {
		off  uint64
		data string
		want status
	}{{most, "", ok}, {most, "x", errFBig}, {most + 1, "", errFBig}, {^uint64(0), "", errFBig}, {^uint64(0), "xy", errFBig}} {
		p.do(putFH(f), writeOp(id, x.off, unstable, x.data)).want(22, ok).want(38, x.want)
	}
	if r := p.do(putFH(f), writeOp(id, 0, unstable, "data"), saveFH, putFH(g), copyOp(id, to, 2, 0, ^uint64(0))); r.status != errInval {
		t.Errorf("a copy of more than there is has status %d", r.status)
	}
}

// RFC 8276.
func TestExtendedAttributesAreThoseOfMounts(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	f := p.at("f")
	set := func(how uint32, name, value string) op {
		return func(w *xdr.Writer) { w.Uint32(73); w.Uint32(how); w.Text(name); w.Text(value) }
	}
	list := func(cookie uint64, most uint32) op {
		return func(w *xdr.Writer) { w.Uint32(74); w.Uint64(cookie); w.Uint32(most) }
	}
	for _, step := range []struct {
		value   string
		changes bool
	}{{"green", true}, {"green", false}, {"red", true}} {
		r := p.do(putFH(f), set(0, "colour", step.value)).want(22, ok).want(73, ok)
		r.Bool()
		if before, after := r.Uint64(), r.Uint64(); (before != after) != step.changes {
			t.Errorf("%+v: the change attribute was %d and is %d", step, before, after)
		}
	}
	p.do(putFH(f), set(1, "colour", "blue")).want(22, ok).want(73, errExist)
	p.do(putFH(f), set(2, "size", "big")).want(22, ok).want(73, errNoXattr)
	a, err := s.mount.Lookup(t.Context(), superuser, filetest.Root, "f")
	if err != nil {
		t.Fatal(err)
	}
	if v, err := s.mount.GetXattr(t.Context(), superuser, a.Inode, "user.colour"); err != nil || string(v) != "red" {
		t.Errorf("a mount has %q, %v", v, err)
	}
	for _, name := range []string{"user.size", "trusted.secret"} {
		if err := s.mount.SetXattr(t.Context(), superuser, a.Inode, name, []byte("x"), 0); err != nil {
			t.Fatal(err)
		}
	}
	r := p.do(putFH(f), list(0, 1000)).want(22, ok).want(74, ok)
	if r.Uint64() != 2 || r.Uint32() != 2 || string(r.Opaque(99)) != "colour" || string(r.Opaque(99)) != "size" || !r.Bool() {
		t.Error("not all are listed")
	}
	r = p.do(putFH(f), list(0, 28)).want(22, ok).want(74, ok)
	if cookie, n := r.Uint64(), r.Uint32(); cookie != 1 || n != 1 {
		t.Errorf("%d fit, and then comes %d", n, cookie)
	}
	p.do(putFH(f), list(0, 10)).want(22, ok).want(74, errTooSmall)
	p.do(putFH(f), named(75, "colour"), named(72, "size"), named(72, "colour")).want(22, ok).want(75, ok).passChange()
	p.do(putFH(f), named(72, "colour")).want(22, ok).want(72, errNoXattr)
}

// FuzzCompound gives the server whatever a client with a session may say.
func FuzzCompound(f *testing.F) {
	for _, ops := range [][]op{
		{root, lookup("main"), getFH, attributes(9, attrSupported, attrSize, 42), mkdir("d", 0o755)},
		{root, lookup("main"), openOp("f", "o", 3, createExclusive41), writeOp(currentState, 0, unstable, "data"), commitOp, readOp(currentState, 0, 10), closeOp(currentState)},
		{root, lookup("main"), openOp("f", "o", 3, createUnchecked), lockOp(currentState, "p", writeLock, 0, 1), unlockOp(currentState, 0, 1)},
		{root, lookup("main"), openOp("f", "o", 3, createUnchecked), writeOp(currentState, 1<<63, 0, ""), saveFH, copyOp(currentState, currentState, 1, 1<<63, 1<<63)},
		{exchange("a", "b", 0), createSession(1, 1), remove("x"), saveFH, restoreFH},
	} {
		var w xdr.Writer
		for _, o := range ops {
			o(&w)
		}
		f.Add(uint32(len(ops)), w.Bytes())
	}
	f.Fuzz(func(t *testing.T, n uint32, ops []byte) {
		here := newMemory(t, filetest.New())
		s, err := NewServer(here, []byte("secret"), slog.New(slog.DiscardHandler))
		if err == nil {
			err = s.Export(t.Context(), []admin.Export{{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{everybody}}}, 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close(context.Background())
		ask := func(n uint32, first op, rest []byte) *answer {
			var args, results xdr.Writer
			args.Text("")
			args.Uint32(2)
			args.Uint32(n)
			first(&args)
			args.Raw(rest)
			r := xdr.NewReader(args.Bytes())
			at := netip.MustParseAddrPort("192.0.2.1:700")
			call := &oncrpc.Call{Program: program, Version: version, Procedure: procCompound, Flavor: authSys, Conn: &oncrpc.Conn{Local: at, Remote: at}}
			if st := s.Serve(t.Context(), call, &r, &results); st != oncrpc.Success {
				t.Fatalf("status %d", st)
			}
			if results.Len()%4 != 0 || results.Len() < 12 {
				t.Fatalf("an answer of %d bytes", results.Len())
			}
			return &answer{Reader: xdr.NewReader(results.Bytes()[12:]), t: t}
		}
		id := ask(1, exchange("fuzz", "boot", 0), nil).want(42, ok).Uint64()
		p := &peer{session: ask(1, createSession(id, 1), nil).want(43, ok).Fixed(16)}
		ask(2, func(w *xdr.Writer) { p.sequence(3, 1, false)(w); reclaimComplete(w) }, nil)
		for _, seq := range []uint32{1, 1, 2} {
			ask(n%16+1, p.sequence(0, seq, true), ops)
		}
	})
}

func TestANameIsRemovedThatPassesFromADirectoryToAFile(t *testing.T) {
	tries := 0
	s := newSetting(t).another(func(s *setting) {
		s.here.SetFault(func(op string) (err error) {
			if op != "Remove" {
				return nil
			}
			if tries++; tries == 2 {
				_, _, err = s.mount.Rename(t.Context(), superuser, &wire.Rename{
					OldParent: filetest.Root, OldName: "a", NewParent: filetest.Root, NewName: "b", Flags: wire.RenameExchange,
				})
			}
			return err
		})
	})
	s.mkdir(filetest.Root, "a")
	s.write("b", "")
	p := s.client("c", 0)
	p.do(putFH(p.at()), remove("a")).want(22, ok).want(28, ok)
	p.do(putFH(p.at("b")), lookup("a")).want(22, ok).want(15, errNoEnt) // which is a directory now
}
