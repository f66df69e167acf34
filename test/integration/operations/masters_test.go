//go:build integration

package operations

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// awaitText waits until a file on a machine contains a text, and returns the line with that text.
func awaitText(t *testing.T, m *harness.Machine, file, text string) (line string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%s on %s contains %q", file, m.Name, text), func() bool {
		b, _ := os.ReadFile(m.Path(file))
		for line = range strings.Lines(string(b)) {
			if strings.Contains(line, text) {
				return true
			}
		}
		return false
	})
	return line
}

func TestAClusterGrownFromOneMachineOutlivesThatMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{nodes: 1})
	client := c.addClient("c", "10.0.0.9/24")
	client.Sh("echo '# mine' >>/etc/ashlar/client.toml; echo before >%s/f; sync %[1]s/f", mountDir)
	for _, addr := range []string{"10.0.0.2:9500", "10.0.0.3:9500"} {
		c.join(c.addMachine(), "--addr "+addr)
	}
	a := c.n(1).Admin()
	a.Follow(a.Problem(wire.ProblemMastersCount, "node add n3").Next)
	a.Healthy()
	awaitText(t, client, "/etc/ashlar/client.toml", "n3=10.0.0.3:9500")
	awaitText(t, c.n(2), "/var/lib/ashlar/masters.toml", "n3=10.0.0.3:9500")

	c.n(1).PowerOff()
	client.Sh("echo after >%s/g; sync %[1]s/g; umount %[1]s; grep -q '# mine' /etc/ashlar/client.toml", mountDir)
	for _, m := range c.nodes[1:] { // their configuration files name only n1
		m.Stop()
		m.Serve()
	}
	c.n(2).Admin().Problem(wire.ProblemMasterDown, "master n1")
	mount(client)
	if got := client.Sh("cat %s/f %[1]s/g", mountDir); strings.TrimSpace(got) != "before\nafter" {
		t.Errorf("the files contain %q", got)
	}
}

func TestAReinstalledMasterRejoinsWithItsDisk(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{})
	c.n(1).Sh("echo data >/run/f; ashlar fs cp /run/f main:/")
	c.n(3).Reinstall()
	c.join(c.n(3), "")
	a := c.n(1).Admin()
	a.Problem(wire.ProblemMasterRepaired, "master n3")
	a.Healthy(wire.ProblemMasterRepaired)
	if disks := c.n(3).Sh("ashlar disk list"); strings.Count(disks, diskDir) != 3 {
		t.Errorf("the disk of n3 was not recognized:\n%s", disks)
	}

	c.n(3).Reinstall()
	c.n(3).SetAddress("10.0.0.33/24")
	c.join(c.n(3), "--addr 10.0.0.33:9500")
	a.Follow(awaitText(t, c.n(3), "/var/log/ashlar.log", "if this node replaces that master"))
	a.Healthy()
}

func TestNewAddressesReachStatusKeysAndTokens(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{})
	c.n(1).Sh("echo data >/run/f; ashlar fs cp /run/f main:/")
	wantAddresses := func(want ...string) {
		t.Helper()
		c.n(1).Admin().Healthy()
		for _, command := range []string{
			"ashlar node list",
			"ashlar key create k$$ --all-volumes --output -",
			"d=$(mktemp -d); ashlar node token | ashlar install --name x$$ --addr 10.9.9.9:9500 --gateway --dir $d --data $d --join -; cat $d/ashlar.toml",
		} {
			out := c.n(1).Sh("%s", command)
			for _, addr := range want {
				if !strings.Contains(out, addr+":9500") {
					t.Errorf("the output of %s lacks %s:\n%s", command, addr, out)
				}
			}
		}
		c.n(2).Sh("ashlar fs cat main:/f | grep data")
	}
	move := func(m *harness.Machine, address, edit string) {
		m.SetAddress(address + "/24")
		m.Sh("sed -i '%s' /etc/ashlar/ashlar.toml", edit)
		m.Serve()
	}
	c.n(3).Stop()
	move(c.n(3), "10.0.0.33", `s/10\.0\.0\.3:/10.0.0.33:/g`)
	wantAddresses("10.0.0.1", "10.0.0.2", "10.0.0.33")

	for _, m := range c.nodes {
		m.Stop()
	}
	for _, m := range c.nodes {
		move(m, strings.Replace(m.IP(), "10.0.0.", "10.7.0.", 1), `s/10\.0\.0\./10.7.0./g`)
	}
	wantAddresses("10.7.0.1", "10.7.0.2", "10.7.0.33")
}

func TestANodeGivesUpRolesAndKeepsRunning(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{install: "--replicas 2"})
	a := c.n(1).Admin()
	c.n(3).Stop()
	c.n(3).Sh(`sed -i 's/, "chunkserver"//; /^\[\[disk/d; /^path/d' /etc/ashlar/ashlar.toml`)
	c.n(3).Serve()
	a.Follow(a.Problem(wire.ProblemNodeDown, "given up the chunkserver role").Next, "node drain")
	a.Healthy()

	c.n(1).Sh("ashlar node remove n2 --role master --force")
	awaitText(t, c.n(2), "/var/log/ashlar.log", "this node is no longer a master")
	a.Follow(a.Problem(wire.ProblemMastersCount, "node add n2").Next)
	a.Healthy()
}
