package nfs

import (
	"bytes"
	"context"
	"errors"
	"math"
	"net"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// exportWith exports a directory of the volume main at its default path, by one rule.
func exportWith(path string, edit func(*admin.ExportRule)) admin.Export {
	e := exportOf("main", path, strings.TrimSuffix("/main"+path, "/"))
	e.Rules[0].UID, e.Rules[0].GID = ashlar.Nobody, ashlar.Nobody
	if edit != nil {
		edit(&e.Rules[0])
	}
	return e
}

func readOnly(r *admin.ExportRule)   { r.ReadOnly = true }
func squashRoot(r *admin.ExportRule) { r.Squash = admin.SquashRoot }

func (s *setting) chown(ino ashlar.Inode, uid, gid uint32, mode uint16) {
	s.t.Helper()
	m := &wire.SetAttr{Inode: ino, Valid: wire.SetUID | wire.SetGID | wire.SetMode, UID: uid, GID: gid, Mode: mode}
	if _, err := s.mount.SetAttr(s.t.Context(), superuser, m); err != nil {
		s.t.Fatal(err)
	}
}

func TestANestedExportDoesNotDisturbClientsOfTheOuterOne(t *testing.T) {
	outer := exportWith("/", nil)
	s := newSetting(t, outer)
	s.mkdir(s.mkdir(filetest.Root, "team"), "a")
	p := s.client("one", 0)
	id, f := p.open(p.at("team", "a"), "db", "o")
	p.do(putFH(f), lockOp(id, "process", writeLock, 0, 1)).want(22, ok).want(12, ok)
	s.export(outer, exportWith("/team", nil), exportWith("/team/a", nil))
	if !bytes.Equal(p.at("team", "a", "db"), f) {
		t.Error("the file has another handle")
	}
	// A client may also use the handles of a mount of the inner export.
	inner := s.mount3("tcp").of(mountProgram, ok, procMount, "/main/team/a").text()
	p.do(putFH(f), saveFH, putFH([]byte(inner)), named(11, "link")).want(22, ok).want(32, ok).want(22, ok).want(11, ok)
	s.export(outer)
	p.do(putFH(f), writeOp(id, 0, fileSync, "x")).want(22, ok).want(38, ok)
}

func TestAHandleOutlivesItsExportInsideOrAroundAnother(t *testing.T) {
	outer, inner := exportWith("/", squashRoot), exportWith("/team", nil)
	for name, exports := range map[string][2][]admin.Export{
		"the inner export is removed": {{outer, inner}, {exportWith("/", nil)}},
		"the outer export is removed": {{exportWith("/", nil), inner}, {inner}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetting(t)
			s.mkdir(s.mkdir(filetest.Root, "team"), "a")
			s.export(exports[0]...)
			p := s.client("one", 0)
			dir := p.at("team", "a")
			id, f := p.open(dir, "db", "o")
			p.do(putFH(f), lockOp(id, "process", writeLock, 0, 1)).want(22, ok).want(12, ok)
			s.export(exports[1]...)
			p.do(putFH(f), writeOp(id, 0, fileSync, "x")).want(22, ok).want(38, ok)
			if got := p.do(putFH(dir), lookup("db"), getFH).want(22, ok).want(15, ok).want(10, ok).Opaque(handleBytes); !bytes.Equal(got, f) {
				t.Error("the file has another handle")
			}
			q := s.client("two", 0)
			theirs, g := q.open(q.at("team", "a"), "db", "o")
			q.do(putFH(g), lockOp(theirs, "process", writeLock, 0, 1)).want(22, ok).want(12, errDenied)
		})
	}
}

func TestAHandleGetsNoMoreThanTheRemainingExportsAllow(t *testing.T) {
	s := newSetting(t)
	private := s.mkdir(filetest.Root, "private")
	s.mkdir(private, "in")
	s.chown(private, 0, 0, 0o700)
	s.mkdir(filetest.Root, "team")
	s.export(exportWith("/", squashRoot), exportWith("/team", nil), exportWith("/private/in", nil))
	p := s.client("one", 0)
	top, team := p.at(), p.at("team")
	hidden := []byte(s.mount3("tcp").of(mountProgram, ok, procMount, "/main/private/in").text())

	s.export(exportWith("/", func(r *admin.ExportRule) { squashRoot(r); readOnly(r) }))
	p.do(putFH(team), mkdir("new", 0o755)).want(22, ok).want(6, errROFS)
	p.do(putFH(hidden)).want(22, errStale)
	s.export(exportWith("/team", nil))
	p.do(putFH(top)).want(22, errStale)
}

func TestANestedExportWithAnotherRuleStillApplies(t *testing.T) {
	s := newSetting(t)
	s.mkdir(s.mkdir(filetest.Root, "team"), "a")
	s.export(exportWith("/", nil), exportWith("/team/a", readOnly))
	p := s.client("one", 0)
	p.do(putFH(p.at("team", "a")), mkdir("new", 0o755)).want(22, ok).want(6, errROFS)
}

func TestMountFollowsLinksAndPassesDirectoriesOfUsers(t *testing.T) {
	s := newSetting(t)
	for name, owner := range map[string]uint32{"anna": 1000, "root": 0} {
		dir := s.mkdir(filetest.Root, name)
		s.mkdir(dir, "share")
		s.mkdir(dir, "exported")
		s.chown(dir, owner, 0, 0o750)
	}
	s.write("file", "")
	for name, target := range map[string]string{"relative": "anna/share", "absolute": "/main/anna/share", "loop": "loop", "out": "../other", "secret": "root/share"} {
		if _, err := s.mount.Make(t.Context(), superuser, &wire.Make{Parent: filetest.Root, Name: name, Type: ashlar.TypeSymlink, Target: target}); err != nil {
			t.Fatal(err)
		}
	}
	s.export(exportWith("/", squashRoot), exportWith("/root/exported", squashRoot))
	p := s.mount3("tcp")
	share := p.of(mountProgram, ok, procMount, "/main/anna/share").text()
	for _, path := range []string{"/main/relative", "/main/absolute/", "/main/relative/../share", "/../main/./anna//share"} {
		if p.of(mountProgram, ok, procMount, path).text() != share {
			t.Errorf("%s leads to another directory", path)
		}
	}
	for path, want := range map[string]status{
		"/main/root/exported": ok, "/main/file": ok,
		"/main/root/share": errAccess, "/main/secret": errAccess, "/main/loop": errAccess, "/main/out": errNoEnt,
	} {
		p.of(mountProgram, want, procMount, path)
	}
	s.export(exportWith("/", func(r *admin.ExportRule) { r.Squash = admin.SquashAll }))
	p.of(mountProgram, errAccess, procMount, "/main/anna/share")
}

// directoryService knows the user anna (7), who is in the group staff (5020). It cannot answer for the user 9.
type directoryService struct{}

func (d directoryService) User(ctx context.Context, name string) (*ashlar.Cred, error) {
	return d.UserByID(ctx, map[string]uint32{"anna": 7, "slow": 9}[name])
}

func (directoryService) UserByID(_ context.Context, uid uint32) (*ashlar.Cred, error) {
	if uid == 9 {
		return nil, errors.New("the directory service is down")
	}
	return map[uint32]*ashlar.Cred{7: {UID: 7, GID: 7, Groups: []uint32{5020}}}[uid], nil
}

func (directoryService) Group(_ context.Context, name string) (*ashlar.Cred, error) {
	return map[string]*ashlar.Cred{"staff": {GID: 5020}}[name], nil
}

func TestManageGIDsTakesGroupsFromTheGatewaysAccounts(t *testing.T) {
	s := newSetting(t)
	s.server.accounts = directoryService{}
	s.chown(s.mkdir(filetest.Root, "staff"), 0, 5020, 0o770)
	p := s.client("one", 7)
	dir := p.at("staff")
	p.do(putFH(dir), mkdir("a", 0o755)).want(22, ok).want(6, errAccess)
	s.export(exportWith("/", func(r *admin.ExportRule) { r.ManageGIDs = true }))
	p.do(putFH(dir), mkdir("a", 0o755)).want(22, ok).want(6, ok)
	p.uid = 8
	p.do(putFH(dir), mkdir("b", 0o755)).want(22, ok).want(6, errAccess)
	p.uid = 9
	p.do(putFH(dir)).want(22, errDelay)
}

func TestOwnersAreAcceptedByNameWithoutKerberos(t *testing.T) {
	s := newSetting(t)
	s.server.accounts = directoryService{}
	s.write("f", "")
	p := s.client("one", 0)
	f := p.at("f")
	allow := func(name string) op { return setOp(bitsOf(attrACL), 1, 0, 0, 1, name) }
	for _, c := range []struct {
		set  op
		want status
	}{
		{setOp(bitsOf(attrOwner, attrGroup), "anna@example.com", "staff@example.com"), ok},
		{setOp(bitsOf(attrOwner), "anna"), errBadOwner},
		{setOp(bitsOf(attrOwner), "staff@example.com"), errBadOwner},
		{allow("anna@example.com"), ok},
		{allow("bert@example.com"), errBadOwner},
		{allow("slow@example.com"), errDelay},
	} {
		p.do(putFH(f), c.set).want(22, ok).want(34, c.want)
	}
	if a, err := s.mount.GetAttr(t.Context(), superuser, s.inode("f")); err != nil || a.UID != 7 || a.GID != 5020 {
		t.Errorf("the file belongs to %d:%d: %v", a.UID, a.GID, err)
	}
}

func TestAClientIsListedUnderTheAddressThatHasItsNameNow(t *testing.T) {
	s := newSetting(t)
	s.client("localhost", 0)
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 12)}}
	conn, err := dialer.Dial("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	(&peer{t: t, c: conn, minor: 2}).begin("localhost", "a clone")
	var clients wire.NFSClientList
	if err := s.here.Do(t.Context(), superuser, &wire.ListNFSClients{}, &clients); err != nil || len(clients.List) != 1 || clients.List[0].Label != "nfs4 127.0.0.12" {
		t.Errorf("the clients are %+v: %v", clients.List, err)
	}
}

func TestOnlyTheReturnOfAReplacedClientTellsItFromARebootBehindNAT(t *testing.T) {
	s := newSetting(t)
	for i, boot := range []string{"first", "second", "third", "second"} {
		s.dial(0).begin("localhost", boot)
		l := s.server.records.Records()[0].State.(*client4)
		l.mu.Lock()
		if reported := !l.takeovers.reported.IsZero(); reported != (i == 3) {
			t.Errorf("after mount %d: reported is %v", i+1, reported)
		}
		l.mu.Unlock()
	}
}

func TestFileIDsOfAnOlderVolumeChangeOnlyWithIno32(t *testing.T) {
	s := newSetting(t)
	s.write("f", "")
	p := s.client("one", 0)
	fileID := func() uint64 {
		r := p.do(putFH(p.at("f")), attributes(9, attrFileID)).want(22, ok).want(9, ok)
		readBitmap(&r.Reader)
		values := xdr.NewReader(r.Opaque(8))
		return values.Uint64()
	}
	predate := func() { // The server reads the table without a lock, so replace it.
		table := s.server.exports.Load()
		x := table.find("main:/")
		older := &export{Export: x.Export, fs: x.fs, volume: x.volume, root: x.root, gen: x.gen, numbering: x.numbering}
		older.numbering.Compact = false
		s.server.exports.Store(newExports(table.revision, []*export{older}))
	}
	compact := fileID()
	if compact > math.MaxUint32 {
		t.Errorf("a file of a new volume has the number %d", compact)
	}
	if predate(); fileID() != uint64(s.inode("f")) {
		t.Errorf("a file of an older volume has the number %d", fileID())
	}
	s.export(exportWith("/", func(r *admin.ExportRule) { r.Ino32 = true }))
	if predate(); fileID() != compact {
		t.Errorf("with ino32 the file has the number %d", fileID())
	}
}
