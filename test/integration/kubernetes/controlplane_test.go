//go:build integration && linux

package kubernetes

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness"
)

// certificate is the file in which the API server stores its own certificate and CA.
const certificate = "certs/apiserver.crt"

func (s *site) apiServer() string { return "https://" + s.address + ":6443" }

// startControlPlane starts the parts of Kubernetes that need no node, and the further controllers in ",A,B".
func (s *site) startControlPlane(controllers string) {
	s.token = rand.Text()
	s.write("tokens", s.token+",admin,admin,system:masters\n")
	s.write("kubeconfig", fmt.Sprintf(`
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %s}}]
users: [{name: admin, user: {token: %q}}]`, s.apiServer(), certificate, s.token))
	s.write("audit.yaml", `
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: Metadata, userGroups: ["system:serviceaccounts"]}]`)
	s.sh("openssl ecparam -name prime256v1 -genkey -noout -out accounts.key")

	s.AddMemoryDisk("etcd", 1<<30)
	s.start("etcd", "--data-dir=etcd/disk/data --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379")
	// The estimates of list costs need a newer etcd than conda-forge's.
	server := s.start("kube-apiserver", `--etcd-servers=http://127.0.0.1:2379 --bind-address=`+s.address+` --advertise-address=`+s.address+`
		--kubelet-preferred-address-types=InternalIP
		--endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --cert-dir=certs --token-auth-file=tokens
		--feature-gates=SizeBasedListCostEstimate=false
		--authorization-mode=RBAC --allow-privileged --audit-policy-file=audit.yaml --audit-log-path=audit.json
		--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key --service-account-issuer=`+s.apiServer())
	roots := x509.NewCertPool()
	s.Eventually("the API server has a certificate", func() bool {
		s.Check(server.Failure())
		pem, _ := os.ReadFile(s.path(certificate))
		return roots.AppendCertsFromPEM(pem)
	})
	s.api = &http.Client{Timeout: harness.HangTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}
	harness.EventuallySucceeds(s.T, "the API server is ready", func() error {
		s.Check(server.Failure())
		body, err := s.request("GET", "/readyz", "")
		if err != nil {
			return err
		}
		return body.Close()
	})
	s.sh("kubectl create -f " + filepath.Join(*tools, "crd") + "; kubectl wait --for=condition=Established --all crd")
	// With its default of 20 requests a second, the test would measure the controller manager's rate limit.
	s.start("kube-controller-manager", `--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --kube-api-qps=500 --kube-api-burst=500
		--controllers=persistentvolume-binder,pvc-protection,pv-protection,serviceaccount,deployment,replicaset,daemonset`+controllers+" --root-ca-file="+certificate)
	s.start(filepath.Join(*tools, "snapshot-controller"), "--kubeconfig=kubeconfig --kube-api-qps=100")
}

// start runs a server until the test ends.
func (s *site) start(program, args string) *harness.Process {
	path, err := harness.FindTool("kubernetes", program)
	s.Check(err)
	cmd := exec.Command(path, strings.Fields(args)...)
	cmd.Dir, cmd.Env = s.Dir, []string{"GOGC=400"}
	p, err := harness.StartProcess(cmd, s.path(filepath.Base(program)+".log"))
	s.Check(err)
	s.T.Cleanup(func() { p.Stop(syscall.SIGKILL) })
	return p
}

// request calls the API server as an administrator. Starting kubectl would cost more than a claim does.
func (s *site) request(method, path, yaml string) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(s.Ctx, method, s.apiServer()+path, strings.NewReader(yaml))
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Authorization": {"Bearer " + s.token}, "Content-Type": {"application/yaml"}}
	reply, err := s.api.Do(r)
	if err != nil {
		return nil, err
	}
	if reply.StatusCode/100 != 2 {
		defer reply.Body.Close()
		text, _ := io.ReadAll(reply.Body)
		return nil, fmt.Errorf("%s %s failed: %s", method, path, text)
	}
	return reply.Body, nil
}

// object has the fields that the tests read, from several kinds of API object.
type object struct {
	Items    []object
	Metadata struct{ Name string }
	Data     map[string][]byte
	Message  string
	Spec     struct {
		podSpec
		VolumeName string
		Capacity   struct{ Storage string }
		CSI        struct {
			VolumeHandle, FSType string
			VolumeAttributes     map[string]string
		}
	}
	Status struct {
		Phase      string
		ReadyToUse bool
		Capacity   struct{ Storage string }
	}
}

// do sends a request that must succeed.
func (s *site) do(method, path, yaml string) {
	s.T.Helper()
	body, err := s.request(method, path, yaml)
	s.Check(err)
	s.Check(body.Close())
}

func (s *site) get(path string) (o object) {
	s.T.Helper()
	body, err := s.request("GET", path, "")
	s.Check(err)
	defer body.Close()
	s.Check(json.NewDecoder(body).Decode(&o))
	return o
}

// await watches a collection until a selected object meets a condition.
func (s *site) await(collection, selector string, condition func(object) bool) object {
	s.T.Helper()
	body, err := s.request("GET", collection+"?watch=1&resourceVersion=0&"+selector, "")
	s.Check(err)
	defer body.Close()
	for events := json.NewDecoder(body); ; {
		var event struct{ Object object }
		if err := events.Decode(&event); err == io.EOF { // The server ends a watch that falls behind.
			return s.await(collection, selector, condition)
		} else if err != nil {
			warnings, _ := s.try("kubectl events -A --types=Warning | tail")
			s.T.Fatalf("waiting for %s in %s failed: %v\n%s", selector, collection, err, warnings)
		}
		if condition(event.Object) {
			return event.Object
		}
	}
}

func named(name string) string { return "fieldSelector=metadata.name=" + name }

// checkPermissions reads the audit log, because a sidecar only logs some of the requests that are denied.
func (s *site) checkPermissions() {
	decisions := map[string]int{}
	for line := range strings.Lines(s.read(s.path("audit.json"))) {
		if !strings.HasSuffix(line, "\n") {
			break // The server is still writing it.
		}
		var event struct {
			Verb, RequestURI string
			Annotations      map[string]string
		}
		s.Check(json.Unmarshal([]byte(line), &event))
		decision := event.Annotations["authorization.k8s.io/decision"]
		if decisions[decision]++; decision == "forbid" {
			s.T.Fatalf("the chart does not allow a sidecar to %s %s", event.Verb, event.RequestURI)
		}
	}
	if decisions["allow"] == 0 {
		s.T.Error("the sidecars did not use the chart's service account")
	}
}
