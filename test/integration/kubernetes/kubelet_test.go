//go:build integration && linux

package kubernetes

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/integration/guests"
)

const pods = "/api/v1/namespaces/default/pods"

// appClaims are the claims of the pod that the test moves between the nodes.
var appClaims = []string{"disk", "one", "two"}

// TestKubelet follows one application through its life, so each step needs the previous ones.
func TestKubelet(t *testing.T) {
	f := startFleet(t)
	for _, step := range []struct {
		name string
		run  func(*fleet)
	}{
		{"APodUsesBothKindsOfClaims", testPod},
		{"APodCannotReachTheClaimsOfOthers", testIsolation},
		{"AReadOnlyClaimIsReadOnly", testReadOnly},
		{"APodMovesAndItsOldNodeReleasesAllClaims", testMove},
		{"APodGetsItsClaimsBackAfterAReboot", testReboot},
		{"APodLeavesAFailedNode", testFailedNode},
		{"ClaimsAreDeletedAfterTheirPod", testDeletion},
	} {
		finished := false
		t.Run(step.name, func(t *testing.T) {
			step.run(&fleet{f.in(t), f.owner, f.nodes})
			finished = true
		})
		if !finished {
			return
		}
	}
	f.checkPermissions()
}

// record checks that each claim of the application has its own name and the expected line last, and appends a line.
func (f *fleet) record(last, next string) {
	f.T.Helper()
	f.sh(inPod("app", `for c in `+strings.Join(appClaims, " ")+`; do
		cat /$c/log; test "$(tail -n 1 /$c/log)" = "$c `+last+`"; echo $c `+next+` >>/$c/log; sync /$c/log; done`))
}

// secretPath returns the path by which a node has mounted a shared claim.
func (f *fleet) secretPath(claim string) string {
	return f.sh("kubectl get volumeattachments -o jsonpath='{.items[?(@.spec.source.persistentVolumeName==\"" + f.bound(claim).Metadata.Name + "\")].status.attachmentMetadata.path}'")
}

func nfsList(path string) string { return inPod("stranger", "nfs-ls nfs://"+guests.Host+path) }

func testPod(f *fleet) {
	f.claim("disk", "ashlar-block", "")
	f.claim("one", "ashlar-shared", "")
	f.claim("two", "ashlar-shared", "")
	f.until("the claims are bound", "kubectl wait --timeout=30s --for=jsonpath={.status.phase}=Bound pvc --all")
	f.startPod("app", "node1", appClaims...)
	f.sh(inPod("app", `for c in disk one two; do echo $c created >/$c/log; done; cat /proc/mounts`), "/disk ext4 rw,nosuid,nodev", "/one nfs4 rw,nosuid,nodev")
	f.sh("ashlar fs cat "+stored(f.bound("two"))+"/data/log", "two created")
	f.sh("kubectl patch pvc disk -p 'spec: {resources: {requests: {storage: 2Gi}}}'") // testMove checks the result
}

func testIsolation(f *fleet) {
	f.startPod("stranger", "node1")
	// With the secret, the pod gets in. So its address and its port are as good as the node's.
	f.sh(nfsList(f.secretPath("one")), "log")
	_, dir, _ := strings.Cut(stored(f.bound("two")), ":")
	one, _, _ := strings.Cut(f.secretPath("one"), "/csi/")
	for _, guess := range []string{"/kubernetes", "/kubernetes" + dir + "/data", dir + "/data", one + dir + "/data"} {
		f.fails(nfsList(guess), "MNT3ERR_NOENT")
	}
	f.fails(inPod("stranger", "nfs-ls -D nfs://"+guests.Host), "Failed to get exports") // the list is empty
}

func testReadOnly(f *fleet) {
	f.do("POST", claims, `
metadata: {name: copy}
spec:
  storageClassName: ashlar-shared
  accessModes: [ReadOnlyMany]
  resources: {requests: {storage: 1Gi}}
  dataSource: {kind: PersistentVolumeClaim, name: one}`)
	f.startPod("reader", "node2", "copy", "two=persistentVolumeClaim: {claimName: two, readOnly: true}")
	f.sh(inPod("reader", "cat /copy/log /two/log /proc/mounts"), "one created", "two created", "/copy nfs4 ro,nosuid,nodev", "/two nfs4 ro,")
	for _, claim := range []string{"copy", "two"} {
		f.fails(inPod("reader", "touch /"+claim+"/new"), "Read-only file system")
	}
	// The gateway also refuses writes that bypass the pod's mount.
	f.sh("echo data >file")
	f.fails("nfs-cp file nfs://"+guests.Host+f.secretPath("copy")+"/new", "ROFS")
	f.sh("kubectl delete pod reader --wait=false")
	f.awaitReleased("node2")
}

func testMove(f *fleet) {
	// This pod keeps copies of the node's mounts, as agents for logs and metrics do.
	f.startPod("agent", "node1", "host=hostPath: {path: /var/lib}")
	f.sh(inPod("agent", "cat /proc/mounts"), "globalmount ext4")
	f.until("the mounted disk has grown", "kubectl wait --timeout=30s --for=jsonpath={.status.capacity.storage}=2Gi pvc/disk")
	f.sh(inPod("app", `test $(df -m /disk | awk "END {print \$2}") -gt 1900`))
	old := f.secretPath("one")
	f.sh("kubectl delete pod app")
	f.startPod("app", "node2", appClaims...)
	f.record("created", "moved")
	f.awaitReleased("node1")
	f.fails(nfsList(old), "MNT3ERR_NOENT")
	f.sh("kubectl delete pod agent stranger --wait=false")
}

func testReboot(f *fleet) {
	f.cutPower("node2")
	f.boot("node2")
	f.until("the pod runs again", `kubectl wait --timeout=30s --for='jsonpath={.status.containerStatuses[0].restartCount}=1' pod/app; `+inPod("app", "true"))
	f.record("moved", "rebooted")
}

func testFailedNode(f *fleet) {
	f.cutPower("node2")
	f.sh(strings.Replace(f.example("kubectl taint"), "NODE", "node2", 1))
	f.until("Kubernetes has deleted the pod", "kubectl wait --timeout=30s --for=delete pod/app")
	f.startPod("app", "node1", appClaims...)
	f.record("rebooted", "rescued")
}

func testDeletion(f *fleet) {
	f.sh("kubectl delete pod app --wait=false")
	f.awaitReleased("node1")
	f.deleteAll()
}
