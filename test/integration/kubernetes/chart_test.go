//go:build integration && linux

package kubernetes

import "strings"

func testImage(s *site) {
	s.sh(`cp -al image programs; truncate -s 64M programs/ext4; truncate -s 300M programs/xfs
		unshare --root=programs --mount-proc sh -ec '
			mkfs.ext4 -q ext4 32M; e2fsck -fp ext4; resize2fs ext4; mkfs.xfs -q xfs; blkid -p ext4 xfs
			xfs_growfs -V; mount -V; nsenter -V; mount.nfs -V; test -s /etc/protocols -a -s /etc/netconfig'`,
		`TYPE="ext4"`, `TYPE="xfs"`, "nfs-utils")
}

func testChart(s *site) {
	const (
		render = "helm template other dist/csi-chart --set image=ashlar-csi:1,driverName=other.example.com"
		both   = render + " --set 'portals={127.0.0.1,[::1]:3260},nfsServers={127.0.0.1},nfsClients={127.0.0.1}'"
		check  = " | kubectl create --dry-run=server --validate=strict --warnings-as-errors -f -"
	)
	s.write("other.yaml", `
networkPolicy: {namespaces: [default, ashlar]}
imagePullSecrets: [{name: registry}]
snapshotClass: other
storageClasses:
  ashlar-block: null
  ashlar-shared: null
  secure: {default: true, mountOptions: [xprtsec=mtls], parameters: {kind: shared, volume: main}}`)
	s.sh(both+" -f other.yaml --api-versions snapshot.storage.k8s.io/v1"+check, "networkpolicy", "volumesnapshotclass", "/secure")
	s.sh(`kubectl create namespace strict; kubectl label namespace strict pod-security.kubernetes.io/warn=baseline
		` + both + " -n strict --show-only templates/controller.yaml" + check)
	blockOnly := s.sh(render+" --set 'portals={127.0.0.1}'", "ashlar-block")
	for _, unusable := range []string{"ashlar-shared", "csi-snapshotter", "VolumeSnapshotClass"} {
		if strings.Contains(blockOnly, unusable) {
			s.T.Errorf("without NFS and the snapshot API, the chart has %s", unusable)
		}
	}
	s.fails(render, "set portals")
	s.fails(render+" --set 'nfsServers={127.0.0.1}'", "set nfsClients")
	s.sh(render + " --is-upgrade --set 'nfsServers={127.0.0.1}'") // the values of 0.15.0
	// SELinux would deny an unprivileged registrar the driver's socket.
	s.sh(`test "$(kubectl -n ashlar get daemonset ashlar-node -o jsonpath='{..securityContext.privileged}')" = "true true"`)
	s.fails(both+" --set image=", "set image")
	s.fails(both+" --set networkPolicy.namespace=default", "namespace")
	s.fails(both+" --set storageClasses.ashlar-shared.parameters.mode=770", "mode")
	for _, request := range []string{"get secrets", "list pods", "delete persistentvolumeclaims"} {
		s.sh("test \"$(kubectl -n ashlar auth can-i --as=system:serviceaccount:ashlar:ashlar-controller " + request + ")\" = no")
	}
}

func testManual(s *site) {
	s.do("POST", claims, s.example("apiVersion: v1"))
	s.bound("data")
	s.T.Log("\n" + s.sh("kubectl get pvc data; ashlar image list kubernetes"))

	s.write("classes.yaml", s.example("storageClasses:"))
	s.sh("helm -n ashlar upgrade ashlar dist/csi-chart --reset-then-reuse-values -f classes.yaml")
	s.claim("database", "database", "")
	s.claim("team", "team", "")
	database := s.bound("database")
	if fs := database.Spec.CSI.FSType; fs != "xfs" {
		s.T.Errorf("the file system is %q, want xfs", fs)
	}
	s.sh("ashlar image info -json "+stored(database), `"iops": 5000`)
	s.sh("ashlar fs stat "+stored(s.bound("team"))+"/data", "2000")
	s.sh("kubectl get pv "+database.Metadata.Name, "Retain")
	s.sh("kubectl patch pv " + database.Metadata.Name + " -p 'spec: {persistentVolumeReclaimPolicy: Delete}'")
	s.deleteAll()
}

func testBadParameter(s *site) {
	s.do("POST", "/apis/storage.k8s.io/v1/storageclasses",
		"{metadata: {name: bad}, provisioner: csi.ashlarfs.github.io, parameters: {kind: block, pool: kubernetes, iops: many}}")
	s.claim("bad", "bad", "")
	event := s.await("/api/v1/namespaces/default/events", "fieldSelector=involvedObject.name=bad,type=Warning", func(o object) bool {
		return strings.Contains(o.Message, "InvalidArgument")
	})
	if !strings.Contains(event.Message, `"iops"`) {
		s.T.Errorf("the claim's event does not name the parameter: %s", event.Message)
	}
	s.deleteAll()
}
