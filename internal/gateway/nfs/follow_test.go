package nfs

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// recordedGateway is a gateway whose exports come from records. main:/ is writable, and main:/dept/hr is read-only.
type recordedGateway struct {
	*setting
	docs documenttest.Memory
}

func newRecordedGateway(t *testing.T) *recordedGateway {
	f := &recordedGateway{setting: newSetting(t)}
	f.mkdir(f.mkdir(filetest.Root, "dept"), "hr")
	inner := exportOf("main", "/dept/hr", "")
	inner.Rules[0].ReadOnly = true
	f.add(exportOf("main", "/", "/main"), inner)
	return f
}

func (f *recordedGateway) add(list ...admin.Export) {
	f.t.Helper()
	if err := admin.AddExports(f.t.Context(), &f.docs, list...); err != nil {
		f.t.Fatal(err)
	}
	f.reload()
}

// reload starts another gateway, which knows only the records. It returns them as "PATH at MOUNT".
func (f *recordedGateway) reload() (records []string) {
	f.t.Helper()
	f.setting = f.another()
	list, _, err := (&service{Config: Config{Documents: &f.docs}, server: f.server}).readExports(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	if err := f.server.Export(f.t.Context(), list, 1); err != nil && !follow.Gone(err) {
		f.t.Fatal(err)
	}
	for _, e := range list {
		records = append(records, e.Path+" at "+e.Mount)
	}
	return records
}

func (f *recordedGateway) wantRecords(want ...string) {
	f.t.Helper()
	if got := f.reload(); !slices.Equal(got, append([]string{"/ at /main"}, want...)) {
		f.t.Fatalf("the exports are %q, want main:/ and %q", got, want)
	}
}

func (f *recordedGateway) at(dir string) (*peer, []byte) {
	p := f.client("one", 0)
	return p, p.at(strings.FieldsFunc(dir, func(r rune) bool { return r == '/' })...)
}

func (f *recordedGateway) rename(dir, from, to string) {
	f.t.Helper()
	p, handle := f.at(dir)
	p.do(putFH(handle), saveFH, func(w *xdr.Writer) { w.Uint32(29); w.Text(from); w.Text(to) }).want(22, ok).want(32, ok).want(29, ok)
}

func (f *recordedGateway) wantMkdir(dir, name string, want status) {
	f.t.Helper()
	p, handle := f.at(dir)
	p.do(putFH(handle), mkdir(name, 0o755)).want(22, ok).want(6, want)
}

func TestAnInnerExportFollowsItsDirectory(t *testing.T) {
	f := newRecordedGateway(t)
	f.rename("dept", "hr", "people")
	f.wantRecords("/dept/people at /main/dept/hr")
	f.wantMkdir("dept/people", "new", errROFS)

	f.rename("", "dept", "org")
	f.wantRecords("/org/people at /main/dept/hr")
	f.wantMkdir("org/people", "new", errROFS)
	p := f.dial3("tcp")
	for _, mount := range []string{"/main/org/people", "/main/dept/hr"} {
		file := p.of(mountProgram, ok, procMount, mount).text()
		p.do(errROFS, 12, file, "any") // REMOVE
	}

	f.rename("org", "people", "hr")
	f.rename("", "org", "dept")
	f.wantRecords("/dept/hr at /main/dept/hr")
	f.wantMkdir("dept/hr", "new", errROFS)
}

func TestANewDirectoryAtTheOldPathGetsTheInnerRuleToo(t *testing.T) {
	f := newRecordedGateway(t)
	f.rename("dept", "hr", "old")
	f.reload()
	f.wantMkdir("dept", "hr", ok)
	p, dept := f.at("dept")
	p.do(putFH(dept), lookup("hr")).want(22, ok).want(15, errAccess)
	f.wantRecords("/dept/hr at /main/dept/hr", "/dept/old at /main/dept/old")
	f.wantMkdir("dept/hr", "new", errROFS)
	f.wantMkdir("dept/old", "new", errROFS)
}

func TestADirectoryDoesNotGetTheRuleOfTheExportWhosePathItTakes(t *testing.T) {
	f := newRecordedGateway(t)
	f.wantMkdir("dept", "open", ok)
	f.add(exportOf("main", "/dept/open", ""))
	f.rename("dept", "open", "spare")
	f.rename("dept", "hr", "open")
	f.wantRecords("/dept/open at /main/dept/hr", "/dept/spare at /main/dept/open")
	f.wantMkdir("dept/open", "new", errROFS)

	f.rename("dept", "open", "spare") // this deletes the directory of the other export
	f.wantRecords("/dept/open at /main/dept/hr", "/dept/spare at /main/dept/open")
	f.wantMkdir("dept/spare", "new", errROFS)
}

func TestAnInnerExportFollowsToAPathThatItsRecordCannotHold(t *testing.T) {
	f := newRecordedGateway(t)
	long := strings.Repeat("x", ashlar.NameMax)
	f.rename("dept", "hr", long)
	f.rename("", "dept", long)
	f.reload()
	f.wantMkdir(long+"/"+long, "new", errROFS)
}

func TestAnOutermostExportStaysWithItsPath(t *testing.T) {
	s, docs := newSetting(t), new(documenttest.Memory)
	f := &recordedGateway{setting: s}
	s.mkdir(filetest.Root, "site")
	ctx := t.Context()
	if err := errors.Join(admin.AddExports(ctx, docs, exportOf("main", "/site", "")), follow.Exports(ctx, docs, s.server.volume)); err != nil {
		t.Fatal(err)
	}
	f.rename("", "site", "archive")
	successor := s.mkdir(filetest.Root, "site")
	err := follow.Exports(ctx, docs, s.server.volume)
	if all, _, _ := admin.ReadExports(ctx, docs); err != nil || len(all) != 1 || all[0].Path != "/site" || all[0].Directory.Inode != successor {
		t.Errorf("got %+v, %v", all, err)
	}
}
