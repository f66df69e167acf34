package nfs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A peer whose user is the sum of a principal and a flavor has its calls be so at a kerberized server. How they become
// that is package oncrpc's matter.
const (
	alice, bob, machine, localRoot, foreignRoot = 0, 1, 2, 3, 4
	byKrb5, byKrb5i, byKrb5p                    = 1000, 2000, 3000
)

var principals = []string{"alice@HERE", "bob@HERE", "host/one@HERE", "root@HERE", "root@THERE"}

type kerberized struct{ *Server }

func (s kerberized) Serve(ctx context.Context, c *oncrpc.Call, args *xdr.Reader, results *xdr.Writer) oncrpc.Status {
	if c.UID >= byKrb5 {
		name := principals[c.UID%byKrb5]
		c.Flavor, c.Service, c.Principal = oncrpc.AuthGSS, oncrpc.Service(c.UID/byKrb5), krb5.Principal{Name: name, Local: strings.HasSuffix(name, "@HERE")}
		c.UID, c.GID, c.Groups = 0, 0, nil
	}
	return s.Server.Serve(ctx, c, args, results)
}

// guarded returns another gateway, at which /main is everybody's who comes so.
func (s *setting) guarded(sec, xprtsec string, conf TLS) *setting {
	s = s.another(func(s *setting) {
		s.server.rpc, s.server.tls = oncrpc.NewServer(kerberized{s.server}, messageMax, slog.New(slog.DiscardHandler)), conf
		s.server.setKerberos(nil, []admin.Principal{{Name: "alice@HERE", UID: 21, GID: 21}, {Name: "bob@HERE", UID: 22, GID: 22}})
	})
	s.chmod(s.mount.Root(), 0o777)
	s.export(guardedExport("/", "/main", sec, xprtsec))
	return s
}

func guardedExport(path, mount, sec, xprtsec string) admin.Export {
	r := everybody
	r.Sec, r.Xprtsec, r.UID, r.GID = sec, xprtsec, 99, 99
	return admin.Export{Volume: "main", Path: path, Mount: mount, Rules: []admin.ExportRule{r}}
}

func (s *setting) chmod(ino ashlar.Inode, mode uint16) {
	if _, err := s.mount.SetAttr(s.t.Context(), superuser, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: mode}); err != nil {
		s.t.Fatal(err)
	}
}

func (p *peer) as(uid uint32) *peer { p.uid = uid; return p }

// isTakenFor makes a file, and looks whose it is.
func (p *peer) isTakenFor(owner string) {
	p.t.Helper()
	dir := p.at()
	_, f := p.open(dir, "whose", "o")
	if got := p.attrs(f, attrOwner); !bytes.Equal(got, pack(owner)) {
		p.t.Errorf("%d is taken for %q, want %s", p.uid, got, owner)
	}
	p.on(dir, remove("whose"), ok)
}

func setOne(id stateID, attr int, value any) op {
	return func(w *xdr.Writer) { w.Uint32(opSetAttr); id.put(w); bitsOf(attr).write(w); w.Opaque(pack(value)) }
}

// RFC 8881, 2.6.3.1.
func TestAWrongFlavorLearnsTheRightOnesAndNoMore(t *testing.T) {
	p := newSetting(t).guarded("krb5p:krb5i", "", TLS{}).client("one", alice+byKrb5p)
	dir, want := p.at(), pack(2, oncrpc.AuthGSS, krb5.OID, 0, 3, oncrpc.AuthGSS, krb5.OID, 0, 2)
	p.open(dir, "there", "o")
	for _, p.uid = range []uint32{0, alice + byKrb5} {
		p.do(root, lookup("main")).want(24, ok).want(15, errWrongSec)
		p.do(putFH(dir)).want(22, ok)
		p.do(putFH(dir), getFH).want(22, errWrongSec)
		p.on(dir, attributes(9, 10), ok)
		p.on(dir, simple(opLookupParent), ok)
		for _, o := range []op{lookup("there"), lookup("not there"), openOp("there", "o", 1, -1)} {
			p.on(dir, o, errWrongSec)
		}
		for _, r := range []*answer{p.do(root, named(33, "main")).want(24, ok).want(33, ok), p.on(dir, numbers(52, 0), ok), p.on(dir, named(33, "not there"), ok)} {
			if !bytes.Equal(r.Left(), want) {
				t.Errorf("the flavors are %x", r.Left())
			}
		}
		for n, o := range operations {
			switch n {
			case opLookup, opLookupParent, opPutFH, opPutPubFH, opPutRootFH, opRestoreFH, opSecInfo, opSecInfoNoName, opSequence:
			default:
				if o.do != nil && !o.alone {
					p.try(strconv.Itoa(n), errWrongSec, dir, attributes(9, 10), simple(uint32(n)))
				}
			}
		}
	}
}

func TestAnExportWithinAnotherKeepsItsFlavors(t *testing.T) {
	s := newSetting(t).guarded("", "", TLS{})
	p := s.client("one", 0)
	p.on(p.at(), mkdir("d", 0o777), ok)
	s.export(guardedExport("/", "/main", "", ""), guardedExport("/d", "/elsewhere", "krb5p", ""))
	p.on(p.at(), lookup("d"), errWrongSec)
	p.on(p.at(), numbers(26, 0, 0, 0, 0, 1000, 1000, 0), ok)
	s.export(guardedExport("/", "/main", "", ""), guardedExport("/d", "/main/d", "", "tls"))
	p.on(p.at(), lookup("d"), errAccess)
	p.on(p.at(), numbers(26, 0, 0, 0, 0, 1000, 1000, 0), ok)
}

// RFC 2623, 2.3.2 and 2.7.
func TestVersion3MountsWithoutATicket(t *testing.T) {
	p := newSetting(t).guarded("krb5p:krb5", "", TLS{}).mount3("tcp")
	p.of(mountProgram, ok, procMount, "/main").rest(p.root, 2, 390005, 390003)
	p.uid = alice + byKrb5p
	f := p.create("f", 0o666)
	p.uid = 0
	p.do(ok, fsinfo3, p.root)
	p.stat(p.root)
	p.do(errAccess, getattr3, f)
	p.do(errAccess, lookup3, p.root, "f")
	p.write(errAccess, f, fileSync, "data")
	p.of(mountProgram, errAccess, procMount, "/main/f")
	p.of(mountProgram, errAccess, procMount, "/main/none")
}

func TestPrincipalsAreUsers(t *testing.T) {
	p := newSetting(t).guarded("krb5p", "", TLS{}).client("one", machine+byKrb5i)
	for who, owner := range map[uint32]string{alice: "21", machine: "99", localRoot: "0", foreignRoot: "99"} {
		p.as(who + byKrb5p).isTakenFor(owner)
	}
	id, f := p.as(alice+byKrb5p).open(p.at(), "f", "o")
	p.on(f, readOp(id, 0, 1), ok)
	for _, p.uid = range []uint32{0, alice + byKrb5, bob + byKrb5p} { // her answer is kept
		p.ask(p.sequence(0, p.seq[0], true), putFH(f), readOp(id, 0, 1)).want(opSequence, errFalseRetry)
	}
	p.on(f, readOp(id, 0, 1), errAccess)
	p.on(f, writeOp(id, 0, unstable, "his"), errAccess)
	p.as(localRoot+byKrb5p).on(f, setOne(anonymous, attrOwner, "nobody-at-all@here"), errBadOwner)
	p.on(f, setOne(anonymous, attrGroup, "root@here"), ok)
	p.on(f, setOne(anonymous, attrOwner, "bob@here"), ok)
	p.as(bob+byKrb5p).on(f, readOp(id, 0, 1), ok)
}

// RFC 8881, 2.10.8.3 and 18.35.3.
func TestAMachinesStateIsProtectedAtEveryGateway(t *testing.T) {
	s := newSetting(t).guarded("krb5p", "", TLS{})
	protect := func(w *xdr.Writer) {
		w.Raw(pack(42, uint64(1), "one", 0, protectMachine))
		machineOnly.write(w)
		bitsOf(4, 38).write(w)
		w.Uint32(0)
	}
	p := s.dial(machine + byKrb5)
	p.ask(protect).want(42, errInval)
	r := p.as(machine+byKrb5i).ask(protect).want(42, ok)
	p.clientID = r.Uint64()
	r.Fixed(12)
	enforced, _ := readBitmap(&r.Reader)
	if allowed, _ := readBitmap(&r.Reader); enforced != machineOnly || allowed != bitsOf(4) {
		t.Errorf("%x are enforced and %x allowed", enforced, allowed)
	}
	p.agree(0, widest, widest, ok)
	p.do(reclaimComplete)
	id, f := p.as(alice+byKrb5p).open(p.at(), "f", "o")
	lock := p.on(f, lockOp(id, "process", writeLock, 0, 1), ok).stateID()

	s = s.guarded("krb5p", "", TLS{})
	p.c = s.dial(0).c
	p.as(machine+byKrb5i).agree(0, widest, widest, ok)
	p.c = s.dial(0).c
	bind := func(w *xdr.Writer) { w.Uint32(41); w.Fixed(p.session); numbers(1, 0)(w) }
	for _, p.uid = range []uint32{0, machine + byKrb5, bob + byKrb5p} {
		p.ask(exchange("one", "restart", 0)).want(42, errClidInUse)
		p.agree(0, widest, widest, errWrongCred)
		p.ask(bind).want(41, errWrongCred)
		p.ask(func(w *xdr.Writer) { w.Uint32(44); w.Fixed(p.session) }).want(44, errWrongCred)
		p.ask(func(w *xdr.Writer) { w.Uint32(57); w.Uint64(p.clientID) }).want(57, errWrongCred)
		p.ask(p.sequence(0, 1, false)).want(opSequence, errConnNotBound)
	}
	p.as(machine+byKrb5i).ask(bind).want(41, ok)
	p.as(bob+byKrb5i).try("another unlocks", errWrongSec, f, unlockOp(lock, 0, 1))
	p.as(machine+byKrb5i).try("the machine reads", errWrongSec, f, readOp(id, 0, 1))
	p.on(f, unlockOp(lock, 0, 1), ok)
	r = p.do(putFH(f), attributes(9, attrSize), closeOp(id)).want(22, ok).want(9, ok)
	if told, _ := readBitmap(&r.Reader); told != (bitmap{}) || r.status != ok {
		t.Errorf("the machine closes with status %d, and is told %x", r.status, told)
	}
}

// dialTLS connects to a server that the authority of another ring vouches for, with a key or without.
func (s *setting) dialTLS(server, key *trust.KeyRing) *peer {
	s.t.Helper()
	p := s.dial(0)
	if _, err := oncrpc.NewClient(p.c).Do(s.t.Context(), &oncrpc.Call{Program: program, Version: version, Flavor: 7}, nil); err != nil {
		s.t.Fatal(err)
	}
	conf := &tls.Config{ServerName: "nas", RootCAs: x509.NewCertPool()}
	conf.RootCAs.AppendCertsFromPEM(trust.CertificateText(server.Trust().Authority))
	if key != nil {
		conf.Certificates = []tls.Certificate{*key.Certificate()}
	}
	p.c = tls.Client(p.c, conf)
	return p
}

func TestConnectionsAreAsExportsWantThem(t *testing.T) {
	keys := trusttest.New(t, nil)
	node := keys.Node("n1", "nas")
	s := newSetting(t).guarded("", "", TLS{KeyRing: node})
	peers := []*peer{s.dial(0), s.dialTLS(node, nil), s.dialTLS(node, keys.Key("a", wire.Rights{})), s.dialTLS(node, keys.Key("b", wire.Rights{}))}
	for i, p := range peers {
		p.begin("all have one name", strconv.Itoa(i))
		for _, other := range peers[:i] {
			other.ask(p.sequence(1, 1, false)).want(opSequence, errBadSession)
		}
	}
	dir := peers[0].at()
	for xprtsec, want := range map[string][]status{"": {ok, ok, ok}, "none": {ok, errAccess, errAccess}, "tls": {errAccess, ok, ok}, "mtls": {errAccess, errAccess, ok}} {
		s.export(guardedExport("/", "/main", "", xprtsec))
		for i, st := range want {
			peers[i].try(xprtsec, st, dir, getFH)
		}
		for _, network := range []string{"tcp", "udp"} {
			s.mount3(network).do(want[0], getattr3, string(dir))
		}
	}
}

func TestAKeysRulesHoldOnTopOfTheExports(t *testing.T) {
	keys := trusttest.New(t, nil)
	node := keys.Node("n1", "nas")
	s := newSetting(t).guarded("", "mtls", TLS{KeyRing: node})
	with := func(r wire.Rights) *peer { return s.dialTLS(node, keys.Key("k", r)) }
	begun := func(p *peer) *peer { p.begin("one", "boot"); return p }
	volume := s.mount.Volume().ID
	begun(with(wire.Rights{Volumes: []ashlar.VolumeID{volume}, From: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})).isTakenFor("0")
	begun(with(wire.Rights{Squash: true})).isTakenFor("65534")
	p := begun(with(wire.Rights{ReadOnly: true}))
	dir := p.at()
	p.on(dir, mkdir("d", 0o777), errROFS)
	p = with(wire.Rights{Volumes: []ashlar.VolumeID{volume + 1}})
	p.ask(exchange("one", "boot", 0)).want(42, errAccess)
	old := func(p *peer) *peer3 { return &peer3{t: t, rpc: oncrpc.NewClient(p.c)} }
	old(p).do(errAccess, getattr3, string(dir))

	lost := keys.Key("laptop", wire.Rights{})
	p = begun(s.dialTLS(node, lost))
	keys.Revoke(lost)
	for what, p := range map[string]*peer{
		"revoked": p, "back again": s.dialTLS(node, lost), "elsewhere": with(wire.Rights{From: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}),
	} {
		if _, err := old(p).try(programs[0], procCompound, "", 2, 0); !errors.Is(err, oncrpc.ErrRefused) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := old(s.dialTLS(node, trusttest.New(t, nil).Key("k", wire.Rights{}))).try(nfs3Program, procNull); err == nil {
		t.Error("a key of another cluster is let in")
	}
}

func TestAPredecessorsKeyHasItsRecordedRightsUntilItIsRevoked(t *testing.T) {
	keys, old := trusttest.New(t, nil), trusttest.New(t, nil).Key("web", wire.Rights{})
	node, recorded := keys.Node("n1", "nas"), old.Credential().Principal
	recorded.Squash, recorded.Authority = true, nil // a record names no CA
	s := newSetting(t).guarded("", "mtls", TLS{KeyRing: node, IdentifyPredecessorKey: func([]byte) (wire.Principal, error) { return recorded, nil }})
	p := s.dialTLS(node, old)
	p.begin("one", "boot")
	p.isTakenFor("65534")
	keys.Revoke(old)
	if _, err := (&peer3{t: t, rpc: oncrpc.NewClient(p.c)}).try(programs[0], procCompound, "", 2, 0); !errors.Is(err, oncrpc.ErrRefused) {
		t.Errorf("after the revocation: %v", err)
	}
}

func TestAConfiguredCertificateIsRenewedWithoutARestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "nfs.pem")
	s := newSetting(t).guarded("", "tls", TLS{KeyRing: trusttest.New(t, nil).Node("n1"), CertificateFile: file, KeyFile: file})
	for _, name := range []string{"first", "second"} {
		bought := trusttest.New(t, nil).Node(name, "nas")
		text, err := bought.Credential().Text(nil)
		if err = errors.Join(err, os.WriteFile(file, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		s.dialTLS(bought, nil).begin(name, "boot")
	}
}

// The gateway does not look at the mode of a file that is open: who refuses is the masters.
func TestMastersCheckWhoIsSquashed(t *testing.T) {
	s, e := newSetting(t).guarded("", "", TLS{}), guardedExport("/", "/main", "", "")
	e.Rules[0].Squash = admin.SquashRoot
	s.export(e)
	p := s.client("one", 5)
	id, f := p.open(p.at(), "hers", "o")
	p.as(6).on(f, setOne(id, attrSize, uint64(1)), ok)
	p.as(0).on(f, setOne(id, attrSize, uint64(2)), errAccess)
	p.on(f, setOne(id, attrMode, 0o777), errPerm)
	p.on(f, setOne(id, attrOwner, "99"), errPerm)
	id, f = p.open(p.at(), "his", "o")
	s.chmod(inodeOf(f), 0o444)
	p.on(f, setOne(id, attrSize, uint64(2)), ok)
}

func TestWhoHasLittleOpensWhenOthersHaveAll(t *testing.T) {
	s := newSetting(t).another(func(s *setting) { s.server.census.most = statesMin })
	p := s.client("many", 0)
	dir := p.at()
	for n := range statesMin {
		p.open(dir, "f", strconv.Itoa(n))
	}
	s.server.count()
	p.on(dir, openOp("f", "one more", 1, -1), errDelay)
	s.client("few", 0).open(dir, "f", "o")
}

func TestOnlyWhoHasShownWhatIsAskedIsWelcome(t *testing.T) {
	s := newSetting(t)
	for _, x := range []struct {
		sec, xprtsec string
		flavor       uint32
		tls, want    bool
	}{{"", "", authSys, false, true}, {"krb5", "", authSys, false, false}, {"krb5p", "", oncrpc.AuthGSS, false, true}, {"", "tls", authSys, true, true}, {"", "mtls", authSys, true, false}} {
		s.export(guardedExport("/", "/main", x.sec, x.xprtsec))
		if s.server.Welcomes(&oncrpc.Call{Flavor: x.flavor, Conn: &oncrpc.Conn{TLS: x.tls}}) != x.want {
			t.Errorf("not so: %+v", x)
		}
	}
}
