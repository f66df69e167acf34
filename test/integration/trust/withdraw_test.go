//go:build integration

package trust

import (
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestARemovedNodeKeepsNoAccess(t *testing.T) {
	t.Parallel()
	n1, _, n3 := found(t)
	n1.until("ashlar trust status | grep 'secret *retired'")
	web, n4, n5 := n1.keyFor("web", "--volume main"), newMachine(t, "n4"), newMachine(t, "n5")
	n4.sh(n4.install("--join " + n1.sh("ashlar node token")))
	n4.start()
	n4.serves()
	n1.until("ashlar node drain n4 --wait")
	n4.stop(syscall.SIGTERM)
	n4.until("ashlar node remove n4 >out")
	n4.sh("grep 'revoked the certificate of n4' out; grep 'cannot list the keys that were created on n4' out")
	n4.fails(useFiles, "certificate of node n4 was revoked")
	n4.fails("rm -r data; "+useFiles, "secret was retired")

	n5.sh(n5.install("--join " + n1.sh("ashlar node token"))) // and never starts
	n1.sh("ashlar node remove n5")
	n5.fails(useFiles, "certificate of node n5 was revoked")
	n1.fails("ashlar node remove n5", "n5")

	// A client remembers that n3 is revoked, although n3 itself does not know.
	n1.until("ashlar key revoke node:n3 --force")
	web.sh(useFiles)
	web.sh(`sed -i 's/^masters.*/masters = ["` + n3.addr + `"]/' etc/client.toml`)
	web.fails("XDG_CACHE_HOME=$PWD/empty ashlar status --timeout 2s", "certificate of node n3 was revoked")
}

func TestAMachineIsReinstalledWithoutALeader(t *testing.T) {
	t.Parallel()
	n1, n2, n3 := found(t)
	ops := n1.keyFor("ops", "--admin")
	n1.until("ashlar trust status | grep 'secret *retired'")
	oldDisk := copyOf(n2)
	for _, m := range []*machine{n2, n3} {
		m.stop(syscall.SIGKILL)
		m.sh("rm -r data etc/*")
	}
	n2.fails("mkdir kept; cp -p "+n1.dir+"/etc/client.toml "+n1.dir+"/etc/secret kept; "+n2.install("--join kept/client.toml"), "this works without a leader")
	n1.until("! ashlar volume list")
	n2.fails(n2.install("--join "+ops.sh("ashlar node token")), "create the token as root on a node")
	n1.fails("ashlar node token | ashlar node join --config etc/ashlar.toml -", "a node with this name is running")
	n2.sh(n2.install("--join " + n1.sh("ashlar node token")))
	provisional := copyOf(n2)
	n2.start()
	n1.until("ashlar node force-quorum n1 >out || true; grep 'masters to remove' out; ! grep -w silent.*n2 out")
	n1.sh("ashlar node force-quorum n1 --accept-data-loss")
	n2.serves()
	n2.until("! grep VOUCHER data/trust; ashlar trust status | grep 'secret *retired'; " + useFiles)
	oldDisk.fails(useFiles, "certificate of node n2 was revoked")
	n1.sh("ashlar key revoke node:n2 --force")
	provisional.fails("ashlar volume list", "certificate of node n2 was revoked")
}

func TestStatusReportsASecretThatAClientKeepsInUse(t *testing.T) {
	t.Parallel()
	n1, _, _ := found(t, "--keep-secret")
	laptop := newMachine(t, "laptop")
	laptop.sh("cp -p " + n1.dir + "/etc/client.toml " + n1.dir + "/etc/secret etc")
	c, err := client.Dial(t.Context(), laptop.dir+"/etc/client.toml")
	if err != nil {
		t.Fatal(err)
	}
	n1.sh("sed -i /keep_secret/d etc/ashlar.toml")
	restart(n1)
	a := n1.admin()
	p := a.Problem(wire.ProblemSecretAccepted, "give a key to each client that uses the secret")
	if err := c.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	n1.until("! ashlar trust status | grep 'in use by'")
	a.Follow(p.Next)
	a.Healthy()
	laptop.fails(useFiles, "secret was retired")
}

func TestRetiringTheSecretByHandEndsTheEarlyTokens(t *testing.T) {
	t.Parallel()
	n1, n2, n3, n4 := newMachine(t, "n1"), newMachine(t, "n2"), newMachine(t, "n3"), newMachine(t, "n4")
	n1.sh(n1.install("--masters n1=" + n1.addr + ",n2=" + n2.addr + ",n3=" + n3.addr))
	n1.start()
	forN2, forN3, spare := n1.sh("ashlar node token"), n1.sh("ashlar node token"), n1.sh("ashlar node token")
	for m, token := range map[*machine]string{n2: forN2, n3: forN3} {
		m.sh(m.install("--join " + token))
		m.start()
	}
	n1.until("ashlar trust status | grep 'secret *retired'")
	n1.sh("ashlar trust retire-secret")
	n4.fails(n4.install("--join "+spare), "no longer authorized")
}
