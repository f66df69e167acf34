//go:build integration && linux

package kubernetes

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

// nodeTimeout is how long an emulated node may take for one step, such as starting a pod.
const nodeTimeout = 10 * time.Minute

// fleet is a site with two nodes. Each is a guest with a kubelet and containerd. The controller runs on node1.
type fleet struct {
	*site
	owner *testing.T // the guests end with this test
	nodes map[string]*guests.Guest
}

func startFleet(t *testing.T) *fleet {
	image, err := guests.Image(guests.Options{Kubernetes: true})
	if err == nil {
		err = guests.Bridge.Create("stp_state 0 forward_delay 0", guests.Host+"/24")
	}
	if err != nil {
		t.Fatalf("cannot prepare the guests: %v; run `scripts/guest.sh kubernetes` first, because the tests have no network", err)
	}
	f := &fleet{newSite(harness.NewFixture(t), guests.Host, ",attachdetach,root-ca-cert-publisher,nodelifecycle,taint-eviction-controller,podgc"), t, map[string]*guests.Guest{}}
	// The controller's pod could not reach a local cluster, which listens on loopback.
	f.Ashlar("install", "--name", "n1", "--masters", "n1="+guests.Host+":9500", "--portal", guests.Host+":3260", "--disk", f.path("disk"), "--data", f.path("data"), "--dir", f.Dir)
	f.start(f.Binary, "serve --config "+f.path("ashlar.toml"))
	f.until("Ashlar is ready", "ashlar volume create main")
	f.start("kube-scheduler", "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
	kubelet, err := harness.FindTool("kubernetes", "kubelet")
	f.Check(err)
	script, err := filepath.Abs("testdata/disk.sh")
	f.Check(err)
	f.sh(fmt.Sprintf("unshare --mount --pid --fork --kill-child %s %s %s %s; rm -r build; cp node.img node1.img; mv node.img node2.img", script, image, *tools, kubelet))
	f.boot("node1")
	f.boot("node2")
	f.installChart(" --set 'controller.replicas=1,controller.nodeSelector.kubernetes\\.io/hostname=node1'")
	for name := range f.nodes {
		f.until("the driver registers on "+name, "kubectl get csinode "+name+" -o yaml | grep ashlarfs.github.io")
	}
	return f
}

// boot starts a node from its disk. It gets a new address each time.
func (f *fleet) boot(name string) {
	g := guests.Boot(f.owner, name, guests.Options{Kubernetes: true, MemoryMiB: 2048, Drives: []string{f.path(name + ".img")}})
	f.nodes[name] = g
	g.For(f.T).Start("mount /dev/vdb /var/lib && /var/lib/node/node.sh %s %s", g.Address, guests.Host).Wait(nodeTimeout)
}

// cutPower stops a node without a shutdown.
func (f *fleet) cutPower(name string) {
	f.on(name, "sync -f /var/lib") // only the node's own disk
	f.nodes[name].Kill()
	delete(f.nodes, name)
}

// on runs a command on a node.
func (f *fleet) on(node, command string) string { return f.nodes[node].For(f.T).Run("%s", command) }

// until repeats a script until it succeeds.
func (f *fleet) until(description, script string) {
	f.T.Helper()
	began := time.Now()
	err := harness.Poll(f.Ctx, nodeTimeout, func() error {
		out, err := f.try(script)
		if err != nil {
			harness.Elapse(f.Ctx, 2*time.Second) // kubectl would take the nodes' CPU time
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if err != nil {
		state, _ := f.try("kubectl get -A nodes,pods,pvc,volumeattachments; kubectl events -A --types=Warning | tail -30")
		for name := range f.nodes {
			state += "\n" + f.on(name, "grep -i volume /var/lib/node/kubelet.log | tail; tail /var/log/pods/ashlar_*/driver/*.log; true")
		}
		f.T.Fatalf("waiting until %s failed: %v\n%s", description, err, state)
	}
	f.T.Logf("%s after %v", description, time.Since(began).Round(time.Second))
}

// startPod starts a pod that runs as root. It has each volume at /NAME. A volume is a claim's name, or NAME=SOURCE.
func (f *fleet) startPod(name, node string, volumes ...string) {
	f.T.Helper()
	var sources, mounts []string
	for _, v := range volumes {
		v, source, ok := strings.Cut(v, "=")
		if !ok {
			source = "persistentVolumeClaim: {claimName: " + v + "}"
		}
		sources, mounts = append(sources, "{name: "+v+", "+source+"}"), append(mounts, "{name: "+v+", mountPath: /"+v+"}")
	}
	f.do("POST", pods, fmt.Sprintf(`
metadata: {name: %s}
spec:
  nodeName: %s
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  volumes: [%s]
  containers: [{name: main, image: "registry.example.com/pod:1", volumeMounts: [%s]}]`, name, node, strings.Join(sources, ", "), strings.Join(mounts, ", ")))
	f.until("the pod "+name+" runs", "kubectl wait --timeout=30s --for=condition=Ready pod/"+name)
}

// inPod returns a script that runs a command in a pod.
func inPod(pod, command string) string { return "kubectl exec " + pod + " -- sh -ec '" + command + "'" }

// awaitReleased waits until no volume is attached to a node, and checks that nothing of them is left there.
func (f *fleet) awaitReleased(node string) {
	f.T.Helper()
	f.until(node+" has released its volumes", `all=$(kubectl get volumeattachments); [[ $all != *`+node+`* ]]`)
	left := f.on(node, "grep kubernetes.io.csi /proc/mounts; ls /sys/class/iscsi_session; find /etc/iscsi -name '*ashlar*'")
	if published := f.sh("ashlar export published list; ashlar target published list"); left != "" || strings.Contains(published, node) {
		f.T.Errorf("%s still has:\n%s\n%s", node, left, published)
	}
}
