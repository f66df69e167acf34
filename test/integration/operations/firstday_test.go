//go:build integration

package operations

import (
	"os"
	"regexp"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// expectOutput checks that the output of a command matches all patterns.
func expectOutput(t *testing.T, output string, patterns ...string) {
	t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile("(?m)" + p).MatchString(output) {
			t.Errorf("the output does not match %q:\n%s", p, output)
		}
	}
}

// The system disk of a test machine is a tmpfs, so doctor always finds an error on a node.
func doctor(m *harness.Machine, flags string) string {
	return m.Sh("ashlar doctor %s || [ $? = 8 ]", flags)
}

func TestFirstDayMistakesGetAWarningOrARefusal(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{})
	n1, n4 := c.n(1), c.addMachine()

	join := token(n1)
	for _, name := range []string{"n1", "n2"} {
		expectOutput(t, n4.Refused("ashlar install --name %s --disk %s --join %s", name, diskDir, join), "a node with this name is running at 10.0.0."+name[1:])
	}
	n1.Sh("until ashlar trust status | grep -q retired; do sleep 0.1; done; cp -a /etc/ashlar %s/copied", harness.SharedDir)
	expectOutput(t, n4.Refused("ashlar install --name n3 --disk %s --join %s/copied/client.toml", diskDir, harness.SharedDir), "the cluster secret was retired", "ashlar node token")

	expectOutput(t, doctor(n4, "--disk /srv/ashalr --disk "+diskDir), "^error .*/srv/ashalr does not exist", "^ok .*"+diskDir+" is on ext4", "^ok .*cluster port :9500 is free")
	// The refusals have not used up the token.
	expectOutput(t, n4.Sh("ashlar install --name n4 --addr 10.0.0.44:9500 --disk /srv/ashalr --join %s 2>&1", join),
		"created the disk directory /srv/ashalr, which did not exist", "warning: .* 10.0.0.44, but this machine does not have that address")

	n4.Sh(`rm -r /etc/ashlar; printf '127.0.1.1 n4\n' >/etc/hosts`)
	expectOutput(t, doctor(n4, ""), "^note .*maps this machine's name n4 to the loopback address 127.0.1.1")
	const loopback = "the host name n4 resolves to the loopback address 127.0.1.1"
	expectOutput(t, n4.Sh("ashlar install --name n4 --masters n4=n4:9500 --data /var/lib/other 2>&1"), "warning: "+loopback)
	expectOutput(t, doctor(n4, ""), "^error .*"+loopback, "this node at n4:9500 does not respond")

	expectOutput(t, n1.Sh("ashlar export add main:/ --to 10.0.0.0/24 2>&1"), "warning: NFS is not served yet, because no node has the gateway role")
	expectOutput(t, n1.Sh("ashlar target create iqn.2026-01.test:a --allow ALL 2>&1"), "warning: iSCSI is not served yet")
	expectOutput(t, n1.Sh("ashlar share add projects main:/ 2>&1"), "warning: SMB is not served yet")
	n1.Admin().Problem(wire.ProblemGatewayMissing, `NFS exports and SMB shares and iSCSI targets\n.*add "gateway" to roles`)
	for _, m := range c.nodes[1:3] {
		m.Sh(`sed -i '/^roles/s/]/, "gateway"]/' /etc/ashlar/ashlar.toml`)
		m.Stop()
		m.Serve()
		n1.Sh("ashlar status --wait --timeout 2m")
	}
	n1.Admin().Healthy()
	harness.Eventually(t, "both gateways have published their addresses", func() bool {
		return n1.Sh("ashlar gateway list -json | grep -c ':3260' || true") == "2"
	})
	expectOutput(t, doctor(c.n(2), ""), "^ok .*iSCSI port :3260 is open in ashlar", "^ok .*the master at 10.0.0.1:9500 responds")
}

// smartctl reports the serial number SERIAL-HOST, and the state in /etc/passed.
const smartctl = `#!/bin/sh
echo '{"model_name": "Test Drive", "serial_number": "SERIAL-'$(hostname)'", "smart_status": {"passed": '$(cat /etc/passed)'}}'`

func TestAFailingDriveIsNamedAlsoAfterItsNodeHasDied(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{install: "--replicas 2", prepare: func(m *harness.Machine) {
		if err := os.WriteFile(m.Path("/usr/sbin/smartctl"), []byte(smartctl), 0o755); err != nil {
			t.Fatal(err)
		}
		m.Sh("echo %t >/etc/passed", m.Name != "n3")
	}})
	n1, n3, admin := c.n(1), c.n(3), c.n(1).Admin()
	failing := admin.Problem(wire.ProblemDiskSMART, `drive /dev/loop\d+ \(Test Drive, serial number SERIAL-n3\)`)
	expectOutput(t, doctor(n3, ""), "^error +drives .*SERIAL-n3.* failing")

	n3.PowerOff()
	admin.Problem(wire.ProblemNodeDown, "n3")
	expectOutput(t, n1.Sh("ashlar disk list"), `^/dev/loop\d+ +\d +n3 +Test Drive +SERIAL-n3 +failing`, `SERIAL-n1 +ok`)
	expectOutput(t, n1.Sh("ashlar disk list -json"), `"serial": "SERIAL-n3"`)
	status, _ := n1.Try("ashlar status")
	expectOutput(t, status, `\Ahealth: at risk\n  warning: node n3 has been down`)
	if regexp.MustCompile("node remove").MatchString(status) {
		t.Errorf("the status advises to remove a node that has just gone down:\n%s", status)
	}

	n3.PowerOn()
	n3.Serve()
	n1.Sh("ashlar status --wait --timeout 2m")
	expectOutput(t, n1.Sh("ashlar events --kind disk"), "SMART state failing on drive .*SERIAL-n3")
	admin.Follow(failing.Next)
	admin.Healthy()
}
