//go:build integration

package operations

import (
	"encoding/json"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// addGateway adds a node that is only a gateway.
func (d *drill) addGateway(name, ip string) *harness.Machine {
	m := d.NewMachine(name, ip+"/24")
	m.Sh("ashlar install --name %s --addr %s:9500 --gateway --join %s", name, ip, token(d.n(1)))
	m.Serve()
	harness.Eventually(d.Site.T, name+" is in service", func() bool {
		_, err := d.n(1).Try("ashlar gateway info %s | grep -x 'state: serves'", name)
		return err == nil
	})
	return m
}

func TestAdviceForGatewaysLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	d := newDrill(t, layout{})
	n1 := d.n(1)
	var g1 *harness.Machine

	d.step("there is a bucket, but no gateway", func() {
		n1.Sh("ashlar bucket create photos main:/data")
		d.Problem(wire.ProblemS3, "add the gateway role to a node")
		g1 = d.addGateway("g1", "10.0.0.11")
		d.Healthy()
	})
	d.step("another program uses the S3 port", func() {
		g1.Stop()
		d.Follow(d.Problem(wire.ProblemGatewaysNone, "start node g1").Next)
		var other net.Listener
		if err := g1.Namespace.Inside(func() (err error) {
			other, err = net.Listen("tcp", ":9000")
			return err
		}); err != nil {
			t.Fatal(err)
		}
		g1.Serve()
		d.Problem(wire.ProblemS3, "address already in use.*\n.*retries automatically")
		other.Close()
		d.Healthy()
	})
	d.step("a health check fails", func() {
		g1.Stop()
		g1.Sh(`mkdir /etc/ashlar/checks.d; cd /etc/ashlar/checks.d; echo -e '#!/bin/sh\ntest -e /run/router' >router; chmod 755 router`)
		g1.Serve()
		_, _ = n1.Try("ashlar address add 10.0.0.100/24 --interface eth0") // It fails, because no gateway takes the address yet.
		d.Follow(d.Problem(wire.ProblemAddressHomeless, "10.0.0.100").Next)
		d.Problem(wire.ProblemGatewayCheck, "router.*\nfix the cause")
		g1.Sh("touch /run/router")
		d.Healthy()
	})
	d.step("the directory of a share is missing", func() {
		harness.Require(t, harness.FUSE, "ctdbd", "smbd")
		g1.Sh("mkdir /var/log/samba")
		n1.Sh("mkdir office; ashlar fs cp -r office main:/; ashlar share add office main:/office; ashlar fs rm -r main:/office; ashlar smb enable")
		problem := d.Problem(wire.ProblemSMB, "cannot serve share office")
		d.Follow(problem.Next)
		n1.Sh("ashlar fs cp -r office main:/moved")
		d.Follow(problem.What, "VOLUME=main", "PATH=moved")
		d.Healthy()
		n1.Sh("ashlar smb disable")
	})
	d.step("one of two gateways is drained, and then killed", func() {
		g2 := d.addGateway("g2", "10.0.0.12")
		n1.Sh("ashlar gateway drain g2")
		d.Follow(d.Problem(wire.ProblemGatewaysNoSpare, "only g1").Next)
		d.Healthy()
		g2.Node.Stop(syscall.SIGKILL)
		d.Problem(wire.ProblemGatewaySilent, "g2 .*\nstart the node")
		g2.Serve()
		d.Healthy()
	})
}

func TestAdviceForSchedulesAlertsAndLifecycleRulesLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	f := harness.StartFixture(t, "--s3")
	a := f.Admin()

	f.Ashlar("fs", "cp", "doc.go", "main:/file")
	f.Ashlar("snapshot", "schedule", "add", "often", "main:/file", "--every", "1s", "--keep", "2s")
	f.Ashlar("fs", "rm", "main:/file")
	a.Follow(a.Problem(wire.ProblemSchedule, "does not exist.*\nthe schedule retries automatically").Next)

	// The failing schedule causes an alert, and the receiver's program is not installed yet.
	f.Ashlar("alert", "set", "--after", "1s", "--warn-after", "1s")
	f.Ashlar("alert", "add", "program", "sms")
	undelivered := a.Problem(wire.ProblemAlertUndelivered, "fix or remove the receiver")
	f.Check(harness.ExecLines("install -D -m 755 /bin/true " + f.Dir + "/n1/alert.d/sms"))
	a.Follow(undelivered.Next)
	f.Ashlar("fs", "cp", "doc.go", "main:/file")
	a.Healthy()

	// The rules are applied once an hour, so the test writes the record of a pass that has failed.
	conn, err := admin.Connect(f.ClientFile())
	f.Check(err)
	defer conn.Close()
	recordFailedPass := func(ended time.Time) {
		const name = "s3lifecycle"
		docs, _, err := conn.Documents(f.Ctx, name)
		f.Check(err)
		doc := append(docs, ashlar.Document{Name: name})[0]
		doc.Value, err = json.Marshal(map[string]any{"updated": ended, "last_gateway": "n1", "last_failure": "bucket demo: timeout"})
		f.Check(err)
		f.Check(conn.PutDocuments(f.Ctx, doc))
		f.Dev("kill", "n1") // A gateway reads the record when it starts.
		f.Dev("start", "n1")
	}
	recordFailedPass(time.Now())
	a.Problem(wire.ProblemS3Lifecycle, "the gateway retries automatically")
	recordFailedPass(time.Now().Add(-time.Hour))
	a.Healthy()
}
