//go:build integration

package released

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// awaitCertificates waits until all nodes of a cluster that was upgraded have theirs.
func (c *Cluster) awaitCertificates(t *testing.T) {
	t.Helper()
	if err := harness.Await(t.Context(), "all nodes have certificates", func() bool {
		out, _ := c.Run(t.Context(), "trust", "status", "-json")
		return strings.Contains(out, `"nodes_without_certificate": []`)
	}); err != nil {
		t.Fatal(err)
	}
}

// retire retires the secret of a cluster that was upgraded, as docs/operations/security.md says.
// Its mount of the old ashlar is shut out; one with a key goes on, and lists what there is then.
func (c *Cluster) retire(t *testing.T, old string) (listed string) {
	t.Helper()
	key := c.Key("ops")
	retire := []string{"--cluster", key, "trust", "retire-secret"}
	if _, err := c.Run(t.Context(), retire...); err == nil || !strings.Contains(err.Error(), "still connected with the secret") {
		t.Fatalf("with an old mount: %v", err)
	}
	c.MountDir += "-key"
	mount, err := c.As(key).Mount(t.Context(), "main", c.MountDir)
	if err != nil {
		t.Fatal(err)
	}
	defer mount.Unmount()
	c.underLoad(t, func() {
		if _, err := c.Run(t.Context(), append(retire, "--force")...); err != nil {
			t.Error(err)
		}
		if err := harness.Await(t.Context(), "the old ashlar is told why it is refused", func() bool {
			out, err := exec.Command(old, "--cluster", c.ClientFile(), "volume", "list").CombinedOutput()
			return err != nil && strings.Contains(string(out), "secret was retired")
		}); err != nil {
			t.Error(err)
		}
		if _, err := c.Run(t.Context(), "dev", "status", "--dir", c.Dir); err != nil { // which writes client.toml anew
			t.Error(err)
		}
		if err := c.restart(t.Context(), "n1"); err != nil {
			t.Error(err)
		}
	})
	return list(t, c)
}
