//go:build integration && linux

package kubernetes

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/ashlarfs/ashlar/test/harness"
)

// site is an Ashlar cluster and a Kubernetes control plane in which the chart is installed.
type site struct {
	*harness.Fixture
	address string // of the API server and the gateway
	api     *http.Client
	token   string // of the Kubernetes administrator

	controller *pod
	driver     spec.ControllerClient
	nodeIDs    [2]string
}

// newSite starts the control plane at the address of a cluster's gateway. See startControlPlane for controllers.
func newSite(cluster *harness.Fixture, address, controllers string) *site {
	s := &site{Fixture: cluster, address: address}
	s.startControlPlane(controllers)
	s.Check(os.Symlink(*dist, s.path("dist")))
	return s
}

// installChart follows the manual, with further flags for Helm.
func (s *site) installChart(flags string) {
	ours := strings.NewReplacer("10.0.0.100", s.address, "10.0.1.0/24", s.address+"/24")
	s.T.Log(s.sh(strings.TrimSpace(ours.Replace(s.example("ashlar pool create"))) + flags))
}

// install returns a site without a kubelet, on which the test runs the chart's pods.
func install(t *testing.T) *site {
	s := newSite(harness.StartFixture(t, "--portal", "127.0.0.1:3260"), "127.0.0.1", "")
	s.sh("umoci raw unpack --image dist/csi-image:latest image")
	s.installChart("")
	s.AwaitRedundancy()
	s.controller = s.startPod("controller", "")
	s.driver = spec.NewControllerClient(s.connect(s.controller))
	for i, name := range []string{"node1", "node2"} {
		s.do("POST", "/api/v1/nodes", "metadata: {name: "+name+", labels: {kubernetes.io/os: linux}}")
		info, err := spec.NewNodeClient(s.connect(s.startPod("node", name))).NodeGetInfo(s.Ctx, &spec.NodeGetInfoRequest{})
		s.Check(err)
		s.nodeIDs[i] = info.NodeId
	}
	return s
}

// in returns a view of the site for a subtest.
func (s *site) in(t *testing.T) *site {
	view, fixture := *s, *s.Fixture
	view.Fixture, fixture.T = &fixture, t
	return &view
}

// example returns the code block of the manual that begins with a text.
func (s *site) example(start string) string {
	_, rest, ok := strings.Cut(s.read(filepath.Join(repository, "docs/operations/kubernetes.md")), "\n"+start)
	if !ok {
		s.T.Fatalf("the manual has no example that begins with %q", start)
	}
	block, _, _ := strings.Cut(rest, "```")
	return start + block
}

func (s *site) path(name string) string { return filepath.Join(s.Dir, name) }

func (s *site) read(path string) string {
	b, err := os.ReadFile(path)
	s.Check(err)
	return string(b)
}

func (s *site) write(name, text string) { s.Check(os.WriteFile(s.path(name), []byte(text), 0o600)) }

// try runs a script in the site's directory. No inherited variable can point kubectl or Helm at another cluster.
func (s *site) try(script string) (string, error) {
	helm, err := harness.FindTool("kubernetes", "helm")
	s.Check(err)
	cmd := exec.CommandContext(s.Ctx, "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = s.Dir
	cmd.Env = []string{
		"HOME=" + s.Dir, "KUBECONFIG=" + s.path("kubeconfig"), "ASHLAR_CLUSTER=" + s.ClientFile(),
		"PATH=" + filepath.Dir(s.Binary) + ":" + filepath.Dir(helm) + ":" + os.Getenv("PATH"),
	}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// sh runs a script that must succeed and print all the given texts.
func (s *site) sh(script string, want ...string) string {
	s.T.Helper()
	out, err := s.try(script)
	if err != nil {
		s.T.Fatalf("%s: %v\n%s", script, err, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			s.T.Errorf("%s did not print %q:\n%s", script, text, out)
		}
	}
	return out
}

// fails runs a script that must fail with a message.
func (s *site) fails(script, want string) {
	s.T.Helper()
	if out, err := s.try(script); err == nil || !strings.Contains(out, want) {
		s.T.Errorf("%s did not fail with %q: %v\n%s", script, want, err, out)
	}
}
