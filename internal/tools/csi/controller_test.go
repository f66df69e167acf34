package csi

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	mib         = 1 << 20
	blockClass  = "kind=block iops=500"
	sharedClass = "kind=shared volume=main gid=2000"
)

// site is a cluster, and a controller process that has a provisioning key.
type site struct {
	harness.Fixture
	*controllerProcess
	admin *client.Client
	main  *client.Volume
}

type controllerProcess struct {
	spec.ControllerClient
	process *harness.Process
	conn    *grpc.ClientConn
}

func (p *controllerProcess) kill() {
	if p.process.Stop(syscall.SIGKILL); p.conn != nil {
		p.conn.Close()
	}
}

func (s *site) restart(flags ...string) {
	s.kill()
	endpoint := "unix://" + filepath.Join(s.Dir, "csi.sock")
	cmd := exec.Command(s.Binary, "csi", "controller", "--cluster", filepath.Join(s.Dir, "csi.toml"), "--endpoint", endpoint, "--portal", "127.0.0.1", "--nfs-server", "127.0.0.1")
	cmd.Args = append(cmd.Args, flags...)
	var err error
	s.process, err = harness.StartProcess(cmd, filepath.Join(s.Dir, "csi.log"))
	s.Check(err)
	s.conn, err = grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.Check(err)
	s.ControllerClient = spec.NewControllerClient(s.conn)
	harness.EventuallySucceeds(s.T, "the controller answers", func() error {
		s.Check(s.process.Failure())
		s.conn.ResetConnectBackoff()
		_, err := s.ControllerGetCapabilities(s.Ctx, nil)
		return err
	})
}

func (s *site) create(r *spec.CreateVolumeRequest) string {
	s.T.Helper()
	reply, err := s.CreateVolume(s.Ctx, r)
	s.Check(err)
	if reply.Volume.CapacityBytes != r.CapacityRange.RequiredBytes {
		s.T.Errorf("created %v for %v", reply, r.CapacityRange)
	}
	return reply.Volume.VolumeId
}

func (s *site) remove(id string) error {
	_, err := s.DeleteVolume(s.Ctx, &spec.DeleteVolumeRequest{VolumeId: id})
	return err
}

func (s *site) wantEntries(dir string, n int) {
	s.T.Helper()
	if entries, err := s.main.ReadDir(dir); len(entries) != n || err != nil {
		s.T.Errorf("%s has %d entries, want %d: %v", dir, len(entries), n, err)
	}
}

func cloneOf(id string, r *spec.CreateVolumeRequest) *spec.CreateVolumeRequest {
	r.VolumeContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: id}}}
	if h, _ := parseHandle(id); h.isSnapshot() {
		r.VolumeContentSource.Type = &spec.VolumeContentSource_Snapshot{Snapshot: &spec.VolumeContentSource_SnapshotSource{SnapshotId: id}}
	}
	return r
}

func TestTheControllerOnACluster(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up()
	f.Ashlar("key", "create", "csi", "--provision", "--images", "default", "--volume", "main", "-o", filepath.Join(f.Dir, "csi.toml"))
	c, err := client.Dial(f.Ctx, f.ClientFile())
	f.Check(err)
	defer c.Close(context.Background())
	v, err := c.Volume(f.Ctx, "main")
	f.Check(err)
	s := site{*f, new(controllerProcess), c, v.WithCred(ashlar.Cred{})}
	defer s.kill()
	s.restart()
	for name, test := range map[string]func(*testing.T, *site){
		"snapshots outlive their source":                snapshotsOutliveTheirSource,
		"a retry completes an image clone":              aRetryCompletesAnImageClone,
		"a killed controller leaves no half clone":      aKilledControllerLeavesNoHalfClone,
		"deletion removes only the named volume":        deletionRemovesOnlyTheNamedVolume,
		"an image has one node":                         anImageHasOneNode,
		"each node has its own path to a shared volume": eachNodeHasItsOwnPathToASharedVolume,
		"the key limits the classes":                    theKeyLimitsTheClasses,
	} {
		t.Run(name, func(t *testing.T) {
			s.T = t
			test(t, &s)
		})
	}
}

func snapshotsOutliveTheirSource(t *testing.T, s *site) {
	for _, class := range []string{blockClass, sharedClass} {
		source := s.create(claim("source", class, 32*mib))
		request := &spec.CreateSnapshotRequest{Name: "source", SourceVolumeId: source}
		first, err := s.CreateSnapshot(s.Ctx, request)
		s.Check(err)
		id := first.Snapshot.SnapshotId
		s.Check(s.remove(source))
		s.Check(s.remove(id)) // it is not a volume, so it stays
		if again, err := s.CreateSnapshot(s.Ctx, request); again.String() != first.String() {
			t.Errorf("a retry returned %v, %v instead of %v", again, err, first)
		}
		for range 2 {
			s.create(cloneOf(id, claim("restored", class, 64*mib)))
			_, err = s.DeleteSnapshot(s.Ctx, &spec.DeleteSnapshotRequest{SnapshotId: id})
			s.Check(err)
		}
		_, err = s.CreateVolume(s.Ctx, cloneOf(id, claim("late", class, 64*mib)))
		wantError(t, err, codes.NotFound, "csisnap-source")
		_, err = s.CreateVolume(s.Ctx, claim("restored", class, 64*mib))
		wantError(t, err, codes.AlreadyExists, "source")
	}
	if info, err := s.main.Stat("csi/csi-restored/data"); err != nil || info.Mode() != fs.ModeDir|fs.ModeSetgid|0o770 {
		t.Errorf("the restored directory is %v, %v", info, err)
	}
	for _, size := range []int64{128 * mib, 96 * mib} {
		for _, id := range []string{"block/default/csi-restored", "shared/main/csi-restored"} {
			reply, err := s.ControllerExpandVolume(s.Ctx, &spec.ControllerExpandVolumeRequest{VolumeId: id, CapacityRange: &spec.CapacityRange{RequiredBytes: size}})
			if reply.GetCapacityBytes() != 128*mib {
				t.Errorf("expanding %s to %d bytes returned %v, %v", id, size, reply, err)
			}
		}
	}
}

func aRetryCompletesAnImageClone(t *testing.T, s *site) {
	source := s.create(claim("golden", blockClass, 32*mib))
	_, err := s.admin.CloneImage(s.Ctx, "csi-golden", "csi-half")
	s.Check(err)
	s.create(cloneOf(source, claim("half", blockClass, 64*mib)))
	if i, err := s.admin.Image(s.Ctx, "csi-half"); err != nil || i.Size != 64*mib || i.Limits.IOPS != 500 {
		t.Errorf("the clone is %+v, %v", i, err)
	}
	_, err = s.CreateVolume(s.Ctx, cloneOf(source, claim("other", "kind=block blockSize=4096", 64*mib)))
	wantError(t, err, codes.InvalidArgument, "blockSize")
	_, err = s.CreateVolume(s.Ctx, cloneOf(source, claim("other", sharedClass, 64*mib)))
	wantError(t, err, codes.InvalidArgument, "kind")
}

func aKilledControllerLeavesNoHalfClone(t *testing.T, s *site) {
	const entries = 100
	request := cloneOf(s.create(claim("tree", sharedClass, mib)), claim("copy", sharedClass, mib))
	for i := range entries {
		s.Check(s.main.Mkdir(fmt.Sprint("csi/csi-tree/data/", i), 0o755))
	}
	ended := make(chan error, 1)
	go func() {
		_, err := s.CreateVolume(s.Ctx, request)
		ended <- err
	}()
	s.Eventually("the clone has begun", func() bool {
		begun, _ := fs.Glob(s.main, incompleteDir+"/*/*/*")
		return len(begun)+len(ended) > 0
	})
	s.kill()
	t.Logf("the interrupted call returned %v", <-ended)
	s.restart()
	s.create(request)
	s.wantEntries("csi/csi-copy/data", entries)
	s.wantEntries(incompleteDir, 0)
}

func deletionRemovesOnlyTheNamedVolume(t *testing.T, s *site) {
	s.Ashlar("image", "create", "vm-100-disk-0", "--size", "1MiB")
	wantError(t, s.remove("block/default/vm-100-disk-0"), codes.FailedPrecondition, "has not created")
	s.Ashlar("image", "delete", "vm-100-disk-0")
	s.Check(s.main.MkdirAll("csi/csi-foreign/data", 0o755))
	wantError(t, s.remove("shared/main/csi-foreign"), codes.FailedPrecondition, recordXattr)
	_, err := s.CreateVolume(s.Ctx, claim("foreign", sharedClass, mib))
	wantError(t, err, codes.FailedPrecondition, recordXattr)

	id := s.create(claim("doomed", sharedClass, mib))
	s.Check(s.main.Symlink("/csi/csi-foreign", "csi/csi-doomed/data/link"))
	s.Check(s.main.MkdirAll(deletedDir, 0o700))
	s.Check(s.main.Rename("csi/csi-doomed", deletedDir+"/csi-doomed")) // as an interrupted deletion does
	for _, id := range []string{id, id, "shared/main/.", "shared/main/..", "shared/main/"} {
		s.Check(s.remove(id))
	}
	s.wantEntries(deletedDir, 0)
	s.wantEntries("csi/csi-foreign", 1)

	id = s.create(claim("regretted", sharedClass, mib))
	s.Check(s.main.WriteFile("csi/csi-regretted/data/file", []byte("data"), 0o644))
	s.Check(s.remove(id))
	s.create(claim("rescue", sharedClass, mib))
	s.Ashlar("trash", "restore", "main:/csi/.deleted/csi-regretted/data", "--to", "/csi/csi-rescue/data/restored")
	s.wantEntries("csi/csi-rescue/data/restored", 1)
}

func anImageHasOneNode(t *testing.T, s *site) {
	id := s.create(claim("disk", blockClass, 32*mib))
	publish := func(node string) (map[string]string, error) {
		reply, err := s.ControllerPublishVolume(s.Ctx, &spec.ControllerPublishVolumeRequest{VolumeId: id, NodeId: nodePrefix + node, VolumeCapability: capability("")})
		return reply.GetPublishContext(), err
	}
	unpublish := func(node string) {
		_, err := s.ControllerUnpublishVolume(s.Ctx, &spec.ControllerUnpublishVolumeRequest{VolumeId: id, NodeId: nodePrefix + node})
		s.Check(err)
	}
	first, err := publish("a")
	s.Check(err)
	s.restart()
	unpublish("b")
	_, err = publish("b")
	wantError(t, err, codes.FailedPrecondition, nodePrefix+"a")
	wantError(t, s.remove(id), codes.FailedPrecondition, "csi-disk")
	if again, err := publish("a"); !maps.Equal(again, first) {
		t.Errorf("a retry returned %v, %v instead of %v", again, err, first)
	}
	unpublish("a")
	if next, err := publish("a"); err != nil || next[keySecret] == first[keySecret] {
		t.Errorf("the next attachment has no new secret: %v", err)
	}
	for range 2 {
		unpublish("a")
		s.Check(s.remove(id))
	}
}

func theKeyLimitsTheClasses(t *testing.T, s *site) {
	s.Ashlar("volume", "create", "private")
	s.Ashlar("pool", "create", "private")
	for class, name := range map[string]string{"kind=block pool=private": `"pool"`, "kind=shared volume=private": `"volume"`} {
		_, err := s.CreateVolume(s.Ctx, claim("a", class, mib))
		wantError(t, err, codes.PermissionDenied, name)
	}
}
