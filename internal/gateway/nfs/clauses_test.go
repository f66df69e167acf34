package nfs

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RFC 8881, 18.35.3; RFC 7862, 14.1.
func TestAClientAsksForFencingOnlyInMinorVersion2(t *testing.T) {
	p := newSetting(t).dial(0)
	p.ask(exchange("one", "boot", 4)).want(42, ok)
	p.minor = 1
	p.ask(exchange("one", "boot", 4)).want(42, errInval)
}

// RFC 8881, 18.33 and 18.34.3.
func TestConnectionsAreBoundAsIsAsked(t *testing.T) {
	p := newSetting(t).client("one", 0)
	bind := func(direction uint32) op {
		return func(w *xdr.Writer) { w.Uint32(41); w.Fixed(p.session); numbers(direction, 0)(w) }
	}
	for asked, want := range map[uint32]uint32{1: 1, 2: 2, 3: 3, 7: 3} {
		r := p.ask(bind(asked)).want(41, ok)
		if r.Fixed(16); r.Uint32() != want {
			t.Errorf("direction %d is not answered by %d", asked, want)
		}
	}
	p.ask(bind(4)).want(41, errBadXDR)
	p.do(bind(1)).want(41, errNotOnlyOp)
	p.do(numbers(40, 0x40000000, 1, 0)).want(40, ok)
}

func TestOperationsOnNamesAreRefusedByClause(t *testing.T) {
	p := newSetting(t).client("one", 0)
	dir := p.at()
	p.try("15.1.16.4: nothing was saved", errNoFileHandle, dir, restoreFH)
	p.try("18.9.3: a link to a directory", errIsDir, dir, mkdir("d", 0o755), saveFH, putFH(dir), named(11, "l"))
	p.try("18.16.3: a time beside a verifier", errInval, dir,
		opOf(18, 0, 3, 0, uint64(0), "o", 1, createExclusive41, uint64(1), bitsOf(attrSetModified), xdrOf(0), claimNull, "f"))
	p.try("18.23.3: no room for an empty list", errTooSmall, p.at("d"), listOp(15))
}

// Linux looks a name up by OPEN if a program opens it, and by LOOKUP after NFS4ERR_ISDIR (fs/nfs/dir.c, nfs_atomic_open).
func TestAnOpenFindsWhatALookupDoes(t *testing.T) {
	s := newSetting(t)
	s.setVolume(&wire.SetVolume{Name: "home"})
	s.export(exportOf("main", "/", "/main"), exportOf("home", "/", "/main/home"))
	p := s.client("one", 0)
	top, dir := p.do(root, getFH).want(24, ok).want(10, ok).Opaque(128), p.at()
	p.try("a pipe", errSymlink, dir, opOf(6, 7, "pipe", bitmap{}, ""), putFH(dir), openOp("pipe", "o", 3, createUnchecked))
	p.try("an export", errIsDir, top, openOp("main", "o", 1, -1))
	p.try("nothing", errNoEnt, top, openOp("f", "o", 1, -1))
	p.try("a new file above exports", errROFS, top, openOp("f", "o", 3, createUnchecked))
	p.try("an export in another", errIsDir, dir, openOp("home", "o", 1, -1))
	p.try("a new file in its place", errExist, dir, openOp("home", "o", 3, createGuarded))
}

func TestAFileWithoutANameIsUsedButNotOpenedAnew(t *testing.T) {
	s := newSetting(t)
	p, q := s.client("one", 0), s.client("two", 0)
	id, f := p.open(p.at(), "f", "o")
	if _, err := s.mount.Remove(t.Context(), superuser, filetest.Root, "f", false); err != nil {
		t.Fatal(err)
	}
	q.try("another client", errStale, f, openFH(claimFH, 3))
	p.try("who has it open", errStale, f, openFH(claimFH, 3))
	p.try("by what it has", ok, f, writeOp(id, 0, fileSync, "x"), closeOp(id))
}

// RFC 8881, 18.16.3: to say that resources are short would have the client hope for one later.
func TestNoFileIsOneForWriteDelegations(t *testing.T) {
	p := newSetting(t).client("one", 0)
	r := p.on(p.at(), openOp("f", "o", 0x203, createUnchecked), ok)
	r.Fixed(16 + 20 + 4)
	if readBitmap(&r.Reader); !bytes.Equal(r.Left(), xdrOf(delegateNoneBecause, 3)) {
		t.Errorf("the client is told %x", r.Left())
	}
}

func listOp(most int, which ...int) op {
	return opOf(26, uint64(0), uint64(0), most, most, bitsOf(which...))
}

// A file handle is all that it takes to use a file.
func TestWhoMayOnlyListADirectoryGetsNoHandles(t *testing.T) {
	s := newSetting(t)
	p, q := s.client("one", 0), s.client("two", 7)
	p.try("mkdir", ok, p.at(), mkdir("d", 0o744))
	d := p.at("d")
	p.open(d, "f", "o")
	q.try("handles", errAccess, d, listOp(1000, attrHandle))
	q.try("names", ok, d, listOp(1000, attrType, attrFileID))
	r := q.on(d, listOp(1000, attrType, attrSize, attrError, attrHandle), ok)
	if r.Fixed(8 + 4 + 8); !bytes.Equal(r.Left(), xdrOf("f", bitsOf(attrType, attrError), xdrOf(1, int(errAccess)), 0, 1)) {
		t.Errorf("the client is told %x", r.Left())
	}
}

// RFC 8881, 2.10.6.4 and 18.23.3.
func TestAListIsNoLongerThanItsSessionTakes(t *testing.T) {
	s := newSetting(t)
	for i := range 20 {
		s.write(fmt.Sprint("file", i), "")
	}
	p := s.introduced("one", 0)
	p.agree(0, channel{request: 400, answer: 400, cached: 300, operations: 8, slots: 4}, widest, ok)
	dir := p.at()
	if r := p.on(dir, listOp(4096, attrSize), ok); len(r.raw) > 300 || !bytes.HasSuffix(r.raw, xdrOf(0, 0)) {
		t.Errorf("the client is told %x", r.raw)
	}
}

func TestTheLogSaysThatAClientIsRefusedForItsPort(t *testing.T) {
	strict := exportOf("main", "/", "/main")
	strict.Rules[0].AnyPort = false
	said := make(lines, 1)
	s := newSetting(t).another(func(s *setting) { s.server.refusals = socket.NewLog(slog.New(slog.NewTextHandler(said, nil))) })
	s.export(strict)
	s.dial(0).ask(exchange("one", "boot", 0)).want(42, errAccess)
	if len(said) == 0 || !strings.Contains(<-said, "--any-port") {
		t.Error("it does not")
	}
}

// lines gets what is logged.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}
