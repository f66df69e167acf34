//go:build integration

package s3

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// key is the output of `ashlar key create --s3 -json`.
type key struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
}

// site is three gateways with one floating address, and a client machine with a key for all buckets.
type site struct {
	*testing.T
	*address.Machines
	addr netip.Addr
	env  []string // of scripts
}

// startSite starts a site. See address.StartMachines for own.
func startSite(t *testing.T, own map[string]string) *site {
	t.Helper()
	m := address.StartMachines(t, own)
	s := &site{T: t, Machines: m, addr: m.Floating(100)}
	ca := filepath.Join(m.Client.Dir, "ca.pem")
	for _, v := range m.Client.Command(t.Context()).Env {
		if name, _, _ := strings.Cut(v, "="); name == "PATH" || name == "ASHLAR_CLUSTER" { // The user's AWS settings and proxies must not apply.
			s.env = append(s.env, v)
		}
	}
	s.env = append(s.env, "LC_ALL=C.UTF-8", "ADDRESS="+s.addr.String(), "CA="+ca, "AWS_EC2_METADATA_DISABLED=true", "AWS_DEFAULT_REGION=us-east-1")
	s.eventually("ashlar volume create main")
	s.sh(`ashlar address add $ADDRESS/24 --interface eth0; ashlar trust authority >$CA`)
	var k key
	s.check(json.Unmarshal([]byte(s.sh("ashlar key create clients --s3 --bucket '*' --configure -json 2>/dev/null")), &k))
	s.env = append(s.env, "AWS_ACCESS_KEY_ID="+k.AccessKey, "AWS_SECRET_ACCESS_KEY="+k.SecretKey)
	s.awaitRecovery()
	return s
}

// with returns the site for a subtest, with further environment variables.
func (s *site) with(t *testing.T, env ...string) *site {
	return &site{T: t, Machines: s.Machines, addr: s.addr, env: slices.Concat(s.env, env)}
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// tool returns the path of an S3 client, or skips the test.
func (s *site) tool(program string) string {
	s.Helper()
	path, err := harness.FindTool("s3-clients", program)
	if err != nil {
		s.Skipf("%s is not installed: install micromamba, and run scripts/deps.sh s3", program)
	}
	return path
}

// run runs a script on the client machine. It returns the output, which the error contains too.
func (s *site) run(script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.Context(), harness.HangTimeout)
	defer cancel()
	cmd := s.Client.Command(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.Client.Dir, append([]string{"HOME=" + s.Client.Dir}, s.env...), time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w:\n%s", script, err, out[max(0, len(out)-6000):])
	}
	return string(out), err
}

// sh runs a script that must succeed.
func (s *site) sh(script string) string {
	s.Helper()
	out, err := s.run(script)
	s.check(err)
	return out
}

// eventually repeats a script until it succeeds.
func (s *site) eventually(script string) {
	s.Helper()
	harness.EventuallySucceeds(s, "the script succeeds", func() error {
		_, err := s.run(script)
		return err
	})
}

// awaitRecovery waits until every gateway serves S3 with a certificate for the floating address,
// and the cluster can lose a node.
func (s *site) awaitRecovery() {
	s.Helper()
	script := "ashlar status --wait\n[ $(ashlar gateway list | grep -c serves) = 3 ]\n"
	for _, at := range []netip.Addr{s.Nodes[0].Addr, s.Nodes[1].Addr, s.Nodes[2].Addr, s.addr} {
		script += fmt.Sprintf("curl -q -sS --max-time 5 --cacert $CA --connect-to ::%s: https://$ADDRESS:9443/\n", at)
	}
	s.eventually(script)
}

// mount mounts the volume on the client machine until the test ends, and returns the mount point.
func (s *site) mount() string {
	s.Helper()
	harness.Require(s, harness.FUSE)
	dir := filepath.Join(s.Client.Dir, "mounted")
	s.check(os.Mkdir(dir, 0o755))
	cmd := exec.CommandContext(s.Context(), harness.Binary(), "mount", "main", dir)
	cmd.Env = s.env
	s.check(s.Client.Inside(cmd.Run)) // A script's mounts are invisible to other scripts.
	s.Cleanup(func() { s.check(harness.ExecLines("umount " + dir)) })
	return dir
}
