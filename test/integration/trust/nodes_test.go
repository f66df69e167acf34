//go:build integration

package trust

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestATokenLetsOneNodeIn(t *testing.T) {
	n1, _, _ := found(t)
	n4, n5 := newMachine(t, "n4"), newMachine(t, "n5")
	ops := n1.keyFor("ops", "--admin")
	ops.sh(`sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' etc/client.toml`) // as Notepad saves it
	ops.sh(`tail -c +4 etc/client.toml | iconv -f UTF-8 -t UTF-16 >etc/wide.toml; chmod 600 etc/wide.toml; ashlar key list --cluster etc/wide.toml`)
	n1.keyFor("web", "--all-volumes").fails("ashlar node token", "not an administrator key")
	n1.until("ashlar trust retire-secret")

	token, spare := ops.sh("ashlar node token"), ops.sh("ashlar node token")
	n4.fails(n4.install("--join "+token[:len(token)-3]), "truncated or mistyped")
	n4.fails(n4.install("--addr nowhere --join "+token), "--addr") // which does not use it up
	n4.fails(n4.install("--disk faults/disk --join "+token), "not a directory")
	n4.sh("printf '%s\\r\\n' " + strings.ToUpper(token) + " | " + n4.install("--join -"))
	n4.start()
	n4.serves()
	n4.sh(useFiles)

	n5.fails(n5.install("--join "+token), "token was already used by n4")
	n5.fails(n5.install("--join "+n1.sh("ashlar node token --valid 1ns")), "the join token has expired")
	n5.fails(n5.install("--join "+ops.dir+"/etc/client.toml"), "contains a client key")
	ops.fails("ashlar key revoke ops", "this command is authenticated with it")
	n1.sh("ashlar key revoke ops | grep 'it was used to create node:n4, which is still valid'")
	n5.fails(n5.install("--join "+spare), "created by ops, which is no longer authorized")
	n1.until(`ashlar events --key ops | grep 'token.*created.*ashlar node token'; ashlar events --key token | grep 'used for node n4'
		ashlar events --key node:n1 | grep 'ops.*revoked.*ashlar key revoke ops'; ashlar events --kind trust | grep 'secret.*retired'`)
	n5.sh(`test -z "$(ls etc)"`)
}

func TestTheMajorityOfMastersIsNotRevoked(t *testing.T) {
	n1, _, _ := found(t)
	n1.until("ashlar key revoke node:n3 --force")
	n1.until("ashlar key revoke node:n2 --force 2>&1 | grep 'would have no quorum'")
	n1.until("ashlar key list | grep ^node:n2")
}

func TestANodeKeepsOrRegainsItsCertificate(t *testing.T) {
	ours, theirs := newMachine(t, "ours"), newMachine(t, "theirs")
	for _, m := range []*machine{ours, theirs} {
		m.sh(m.install("--masters " + m.name + "=" + m.addr))
		m.start()
		m.serves()
	}
	ours.until("ashlar trust retire-secret")
	ours.fails(ours.install("--dir other --join "+theirs.sh("ashlar node token")), "choose a different directory with --data")
	ours.fails("ashlar node token | ashlar node join --config etc/ashlar.toml -", "a node with this name is running")
	ours.sh("ashlar volume list")

	ours.stop(syscall.SIGTERM)
	ours.fails("echo damaged | tee data/trust >data/trust.mirror; ashlar serve --config etc/ashlar.toml", "only master, remove the file")
	ours.sh("rm data/trust")
	ours.start()
	ours.serves()
	ours.until("ashlar volume list")
}

func TestARetiredSecretOpensNothing(t *testing.T) {
	n1, n2, n3 := found(t, "--keep-secret")
	laptop := newMachine(t, "laptop")
	laptop.sh("cp -p " + n1.dir + "/etc/client.toml " + n1.dir + "/etc/secret etc; " + useFiles)
	laptop.fails("ashlar trust retire-secret", "this command is itself authenticated with the secret")
	token := laptop.sh("ashlar node token")
	n2.until("ashlar trust retire-secret")
	for _, m := range []*machine{n1, n2, n3} {
		m.stop(syscall.SIGKILL)
		m.start()
		m.serves()
		laptop.fails("ashlar volume list", "secret was retired")
	}
	laptop.fails(laptop.install("--dir other --join "+token), "token")
	n3.sh(useFiles)

	// What a key seals, a node opens: both directions must not have one secret, and that is seen.
	ops := n1.keyFor("ops", "--admin")
	ops.sh("echo twelve-letters | ashlar target account add in")
	n1.sh(`echo twelve-letters | ashlar target account add out; ashlar target create iqn.2026-01.com.example:a
		ashlar target account bind in 1; ashlar target account bind --outgoing out 1 2>&1 | grep 'has the same secret as account in'`)
}

func TestANodeIsPutBackFromAnOldImage(t *testing.T) {
	n1, _, n3 := found(t, "--keep-secret")
	n4, laptop := newMachine(t, "n4"), n1.keyFor("laptop", "--admin")
	n4.sh("cp -p " + n1.dir + "/etc/client.toml " + n1.dir + "/etc/secret etc; " + n4.install("--join etc/client.toml"))
	n4.start()
	n4.serves()
	for _, m := range []*machine{n3, n4} {
		m.stop(syscall.SIGTERM)
		m.sh("mkdir image; cp -a data disk image")
		m.start()
		m.serves()
	}
	putBack := func(m *machine, line string) {
		m.stop(syscall.SIGKILL)
		m.sh(line)
		m.start()
	}
	const all = "rm -r data disk; cp -a image/* ."
	n1.sh("ashlar key revoke laptop")
	n1.until("ashlar trust retire-secret")

	// It is let in, and learns who no longer is.
	putBack(n4, all)
	putBack(n3, "cp image/data/trust data")
	for _, m := range []*machine{n3, n4} {
		m.serves()
		m.until("! cmp -s data/trust image/data/trust")
		laptop.sh(`sed -i 's/^masters.*/masters = ["` + m.addr + `"]/' etc/client.toml`)
		laptop.fails("ashlar node token", "key laptop was revoked")
	}
	n1.sh("ashlar status --wait --timeout 1m")

	putBack(n4, "rm data/trust") // as in an image of a release without certificates
	n4.until("grep 'secret was retired.*ashlar node token' log")

	n1.fails("ashlar key revoke node:n4", "still a member of the cluster")
	n1.sh("ashlar key revoke node:n4 --force")
	putBack(n4, all)
	n4.until("grep 'certificate of node n4 was revoked' log")
	n4.fails("ashlar volume list", "revoked")

	putBack(n4, "ashlar node join --config etc/ashlar.toml "+n1.sh("ashlar node token"))
	n4.serves()
	n4.sh("ashlar status --wait --timeout 1m; " + useFiles)
}

// renewedFor waits until a node has a certificate for a time.
func (m *machine) renewedFor(at time.Time) {
	m.t.Helper()
	harness.Eventually(m.t, m.name+" renews its certificate", func() bool {
		text, _ := os.ReadFile(m.dir + "/data/trust")
		c, _, err := trust.Parse(text)
		return err == nil && c.Serves(at, []string{m.name})
	})
}

func TestClocksTenYearsOffShutNobodyOut(t *testing.T) {
	const decade = 10 * 365 * 24 * time.Hour
	n1, n2 := newMachine(t, "n1"), newMachine(t, "n2")
	n1.sh(n1.install("--masters n1=" + n1.addr))
	var keys []*machine
	for i, off := range []time.Duration{decade, -decade, 0} {
		n1.stop(syscall.SIGTERM)
		n1.sh("echo clock " + off.String() + " >faults")
		n2.sh("echo clock " + (-off).String() + " >faults")
		n1.start()
		n1.serves()
		if i == 0 {
			n2.sh(n2.install("--join " + n1.sh("ashlar node token")))
			n2.start()
			n2.serves()
			n2.until("ashlar trust retire-secret")
			n2.sh("ashlar status --wait --timeout 1m; ashlar volume create main; echo kept >file; ashlar fs cp file main:/file")
		}
		lost := n2.keyFor("lost", "--all-volumes")
		n2.sh("ashlar key revoke lost")
		lost.fails(useFiles, "key lost was revoked")
		keys = append(keys, n2.keyFor("key"+string(rune('a'+i)), "--volume main"))
		for _, m := range []*machine{n1, n2} {
			m.renewedFor(time.Now().Add(off))
		}
		for _, m := range keys {
			m.sh(useFiles)
		}
	}
}
