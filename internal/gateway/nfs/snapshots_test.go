package nfs

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The directories in /.snapshots have other inodes than the export's root, as in a scheduled clone,
// or in a snapshot of a directory that was later deleted and restored.
func TestAnInnerExportCoversItsPathInSnapshots(t *testing.T) {
	s := newSetting(t)
	inner := exportOf("main", "/hr", "/hr")
	inner.Rules[0].ReadOnly = true
	exports := []admin.Export{exportOf("main", "/", "/main"), inner}
	s.mkdir(filetest.Root, "hr")
	snapshot := s.mkdir(s.mkdir(filetest.Root, wire.SnapshotsDir), "monday")
	s.mkdir(s.mkdir(snapshot, "hr"), "pay")
	s.mkdir(s.mkdir(snapshot, "other"), "hr")
	s.export(exports...)

	p := s.client("one", 0)
	monday, pay := p.at(wire.SnapshotsDir, "monday"), p.at(wire.SnapshotsDir, "monday", "hr", "pay")
	create, up := mkdir("new", 0o755), simple(16)
	p.do(putFH(pay), create).want(22, ok).want(6, errROFS)
	p.do(putFH(pay), up, create).want(22, ok).want(16, ok).want(6, errROFS)
	p.do(putFH(p.at(wire.SnapshotsDir, "monday", "other", "hr")), create).want(22, ok).want(6, ok)

	// While the export has no directory, the outer rule does not take over.
	p.do(putFH(p.at()), remove("hr")).want(22, ok).want(28, ok)
	if err := s.server.Export(t.Context(), exports, 1); !errors.Is(err, ashlar.NotExist) {
		t.Fatalf("export of a deleted directory: %v", err)
	}
	p.do(putFH(monday), lookup("hr")).want(22, ok).want(15, errAccess)
	p.do(putFH(pay)).want(22, errStale)
	s.mkdir(filetest.Root, "hr")
	p.do(putFH(p.at()), lookup("hr")).want(22, ok).want(15, errAccess)

	s.export(exports...)
	p.do(putFH(monday), lookup("hr"), create).want(22, ok).want(15, ok).want(6, errROFS)
}

func TestAnInnerExportGrantsNothingInAnotherDirectoryWithItsPath(t *testing.T) {
	s := newSetting(t)
	outer, inner := exportOf("main", "/", "/main"), exportOf("main", "/hr", "/hr")
	outer.Rules[0].ReadOnly = true
	s.mkdir(filetest.Root, "hr")
	s.mkdir(s.mkdir(s.mkdir(filetest.Root, wire.SnapshotsDir), "monday"), "hr")
	s.export(outer, inner)
	p := s.client("one", 0)
	monday := p.at(wire.SnapshotsDir, "monday")
	p.do(putFH(monday), lookup("hr"), mkdir("new", 0o755)).want(22, ok).want(15, ok).want(6, errROFS)

	inner = exportOf("main", "/hr", "/hr")
	inner.Rules[0].Squash = admin.SquashAll // now each rule allows something that the other forbids
	s.export(outer, inner)
	p.do(putFH(monday), lookup("hr")).want(22, ok).want(15, errAccess)
}
