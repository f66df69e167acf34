//go:build integration && linux

package kubernetes

import (
	"fmt"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	claims    = "/api/v1/namespaces/default/persistentvolumeclaims"
	volumes   = "/api/v1/persistentvolumes"
	snapshots = "/apis/snapshot.storage.k8s.io/v1/namespaces/default/volumesnapshots"
	contents  = "/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents"
)

var (
	kinds      = []string{"block", "shared"}
	capability = &spec.VolumeCapability{
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}},
		AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
	}
)

// claim requests 1 GiB. The source is empty, or a dataSource in YAML.
func (s *site) claim(name, class, source string) {
	s.T.Helper()
	mode := "ReadWriteOnce"
	if class == "ashlar-shared" {
		mode = "ReadWriteMany"
	}
	s.do("POST", claims, fmt.Sprintf(`
metadata: {name: %s}
spec:
  storageClassName: %s
  accessModes: [%s]
  resources: {requests: {storage: 1Gi}}
  dataSource: %s`, name, class, mode, source))
}

// bound waits until a claim is bound, and returns its PersistentVolume.
func (s *site) bound(name string) object {
	s.T.Helper()
	claim := s.await(claims, named(name), func(o object) bool { return o.Status.Phase == "Bound" })
	return s.get(volumes + "/" + claim.Spec.VolumeName)
}

// stored returns the image or directory of a PersistentVolume.
func stored(volume object) string {
	return strings.NewReplacer("block/", "", "shared/kubernetes/", "kubernetes:/csi/").Replace(volume.Spec.CSI.VolumeHandle)
}

// deleteAll deletes all claims and snapshots. Nothing of them may remain outside the trash.
func (s *site) deleteAll() {
	s.T.Helper()
	s.do("DELETE", snapshots, "")
	s.do("DELETE", claims, "")
	for _, collection := range []string{snapshots, contents, claims, volumes} {
		s.Eventually(collection+" is empty", func() bool { return len(s.get(collection+"?limit=1").Items) == 0 })
	}
	left := s.sh(`ashlar image list kubernetes; ashlar quota list kubernetes; ashlar config export
		for dir in csi csi/.incomplete csi/.deleted; do ashlar fs ls kubernetes:/$dir || test $? = 3; done`)
	if strings.Contains(left, "pvc-") || strings.Contains(left, "csisnap") {
		s.T.Errorf("deleted claims have left data or settings:\n%s", left)
	}
}

// attachment is the publish context of a volume on a node.
type attachment struct {
	node    string
	context map[string]string
}

// tryAttach makes the call that the attacher would make.
func (s *site) tryAttach(volume object, node int) (attachment, error) {
	reply, err := s.driver.ControllerPublishVolume(s.Ctx, &spec.ControllerPublishVolumeRequest{
		VolumeId: volume.Spec.CSI.VolumeHandle, VolumeContext: volume.Spec.CSI.VolumeAttributes, NodeId: s.nodeIDs[node], VolumeCapability: capability,
	})
	return attachment{s.nodeIDs[node], reply.GetPublishContext()}, err
}

// attached calls use while a volume is attached to a node.
func (s *site) attached(volume object, node int, use func(attachment)) attachment {
	s.T.Helper()
	a, err := s.tryAttach(volume, node)
	s.Check(err)
	if a.context["target"] == "" {
		s.Eventually("the gateway serves the volume", func() bool {
			_, err := s.try("nfs-ls " + a.url())
			return err == nil
		})
	}
	use(a)
	_, err = s.driver.ControllerUnpublishVolume(s.Ctx, &spec.ControllerUnpublishVolumeRequest{VolumeId: volume.Spec.CSI.VolumeHandle, NodeId: a.node})
	s.Check(err)
	return a
}

func (a attachment) qemuIO(command string) string {
	c := a.context
	return fmt.Sprintf("qemu-io -c '%s' --object secret,id=chap,data=%s --image-opts "+
		"driver=iscsi,transport=tcp,portal=%s,target=%s,lun=0,initiator-name=%s,user=%s,password-secret=chap",
		command, c["chapSecret"], c["portal"], c["target"], a.node, c["chapUser"])
}

func (a attachment) url() string {
	return "nfs://" + strings.TrimSuffix(a.context["server"], ":2049") + a.context["path"]
}

// write returns a script that stores a version of the data over iSCSI or NFS.
func (a attachment) write(version int) string {
	if a.context["target"] != "" {
		return a.qemuIO(fmt.Sprintf("write -P %d 0 1M", version))
	}
	return fmt.Sprintf("echo %[1]d >file; nfs-cp file %[2]s/v%[1]d", version, a.url())
}

// verify returns a script that succeeds if a version is the newest in the volume.
func (a attachment) verify(version int) string {
	if a.context["target"] != "" {
		return a.qemuIO(fmt.Sprintf("read -P %d 0 1M", version))
	}
	return fmt.Sprintf(`nfs-cat %[2]s/$(nfs-ls %[2]s | grep -o 'v[0-9]$' | sort | tail -1) | grep -x %[1]d`, version, a.url())
}

func testLifecycle(s *site, kind string) {
	class := "ashlar-" + kind
	s.claim(kind, class, "")
	volume := s.bound(kind)
	old := s.attached(volume, 0, func(a attachment) {
		s.sh(a.write(1))
		s.do("POST", snapshots, fmt.Sprintf(
			"{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %[1]s}, spec: {source: {persistentVolumeClaimName: %[1]s}}}", kind))
		s.await(snapshots, named(kind), func(o object) bool { return o.Status.ReadyToUse })
		s.sh(a.write(2))
		s.claim(kind+"-clone", class, "{kind: PersistentVolumeClaim, name: "+kind+"}")
		s.bound(kind + "-clone")
		s.sh(a.write(3))

		s.sh("kubectl patch pvc " + kind + " -p 'spec: {resources: {requests: {storage: 2Gi}}}'")
		s.await(volumes, named(volume.Metadata.Name), func(o object) bool { return o.Spec.Capacity.Storage == "2Gi" })
		if kind == "shared" {
			s.await(claims, named(kind), func(o object) bool { return o.Status.Capacity.Storage == "2Gi" })
			s.sh("ashlar quota list kubernetes -json", "2147483648")
			return
		}
		s.sh("kubectl wait --for=condition=FileSystemResizePending pvc/" + kind)
		s.sh(a.qemuIO("length"), "2 GiB")
		if _, err := s.tryAttach(volume, 1); status.Code(err) != codes.FailedPrecondition {
			s.T.Errorf("attaching to a second node returned %v, want FailedPrecondition", err)
		}
	})
	s.attached(volume, 1, func(a attachment) {
		if kind == "block" {
			s.fails(old.write(4), "Failed to log in")
		} else {
			s.fails(old.write(4), "MNT3ERR_NOENT")
		}
		s.sh(a.verify(3))
	})

	s.sh("kubectl delete pvc " + kind + "; kubectl wait --timeout=3m --for=delete pv/" + volume.Metadata.Name)
	s.claim(kind+"-restored", class, "{apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: "+kind+"}")
	s.attached(s.bound(kind+"-restored"), 0, func(a attachment) { s.sh(a.verify(1)) })
	s.attached(s.bound(kind+"-clone"), 0, func(a attachment) { s.sh(a.verify(2)) })
	s.deleteAll()
}
