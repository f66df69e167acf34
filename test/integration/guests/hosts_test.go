//go:build integration

package guests

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// recommended returns a configuration file as a page of docs/operations shows it:
// what is recommended is what is tested.
func recommended(t *testing.T, page, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("../../../docs/operations", page))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(b), "   # "+file+"\n")
	text, _, ended := strings.Cut(rest, "   ```")
	if !found || !ended {
		t.Fatalf("%s shows no %s", page, file)
	}
	return strings.ReplaceAll("\n"+text, "\n   ", "\n")
}

// attach has a guest log in to the target through all gateways, as `ashlar target
// client-config` recommends, and waits for its disks, which are /dev/mapper/ALIAS.
func (c *cluster) attach(g *Guest, aliases ...string) {
	c.T.Helper()
	var conf map[string]string
	c.JSON(&conf, "target", "client-config", targetName)
	initiate(g, chap()+conf["iscsid.conf"])
	g.Run("modprobe -a dm_multipath dm_service_time dm_round_robin scsi_dh_alua")
	g.multipath(conf["multipath.conf"])
	found := g.Run("iscsiadm -m discovery -t sendtargets -p %s", c.gateways[0].portal)
	for _, gw := range c.gateways {
		if !strings.Contains(found, gw.portal+",") {
			c.T.Fatalf("%s is not among the portals discovered:\n%s", gw.portal, found)
		}
	}
	g.Start("iscsiadm -m node --login").Wait(slow)
	for _, a := range aliases {
		g.Until(slow, "test -b /dev/mapper/%s", a)
	}
	g.paths("active", len(aliases)*len(c.gateways))
}

// multipath starts multipathd, anew if it runs.
func (g *Guest) multipath(conf string) {
	g.t.Helper()
	g.Run(`if pidof multipathd; then multipathd shutdown; while pidof multipathd; do sleep 0.1; done; fi
cat >/etc/multipath.conf <<'END'
%s
END
multipathd`, conf)
	g.Until(slow, "multipathd show status")
}

// paths waits until as many paths are in a state: active or failed.
func (g *Guest) paths(state string, n int) {
	g.t.Helper()
	g.Until(slow, "test $(multipathd show paths raw format %%t | grep -cw %s) = %d", state, n)
}
