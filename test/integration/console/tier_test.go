//go:build integration

package console

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

// startTier starts a cluster whose file main:/file is encoded with the code 2+1, and returns the file's contents.
func startTier(t *testing.T) (*cluster, string) {
	c := start(t, "--replicas", "2")
	v, data := c.volume(), make([]byte, 24<<20)
	rand.Read(data)
	c.Check(v.WriteFile("file", data, 0o644))
	c.Check(v.Sync())
	c.Ashlar("tier", "set", "default", "--code", "2+1")
	c.Ashlar("tier", "flush", "default", "--wait")
	c.AwaitRedundancy()
	return c, string(data)
}

func (c *cluster) readsFile(want string) {
	c.T.Helper()
	if c.Ashlar("fs", "cat", "main:/file") != want {
		c.T.Error("main:/file has changed")
	}
}

// webhook adds a receiver. The result lists the alerts that it has been told to begin.
func (c *cluster) webhook() func() []alert.Item {
	var mu sync.Mutex
	var items []alert.Item
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m alert.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			c.T.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		items = append(items, slices.DeleteFunc(m.Alerts, func(i alert.Item) bool { return i.Change != alert.Begins })...)
	}))
	c.T.Cleanup(hook.Close)
	c.Ashlar("alert", "add", "webhook", hook.URL)
	return func() []alert.Item {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(items)
	}
}

// incidents returns the kinds of the problems that the open overview lists on their own, without warnings about the test's machine.
func (u *user) incidents() string {
	return u.Eval(`[...document.querySelectorAll("li.problem")].map(e => e.dataset.kind).filter(k => !/slow|filling|exposed/.test(k)).join(" ")`)
}

func TestAStoppedNodeOfAColdTierIsOneProblemAndOneAlert(t *testing.T) {
	c, data := startTier(t)
	c.Ashlar("alert", "set", "--after", "3s", "--warn-after", "3s", "--flapping", "0")
	told := c.webhook()
	keys := func() (all []string) {
		for _, i := range told() {
			if !strings.Contains(i.Key, "slow") && !strings.Contains(i.Key, "filling") && !strings.Contains(i.Key, "exposed") {
				all = append(all, i.Key)
			}
		}
		return all
	}
	leader, others := c.leader()
	node, u := others[0], c.user(t, leader)
	u.Open(u.base + "/run/alert/silence?arg1=" + node + "&arg2=1h")
	u.submit()
	c.Dev("kill", node)
	u.Open(u.base)
	u.Sees("[data-kind=node_down] [data-kind=shards_degraded]", "are missing shards")
	if got := u.incidents(); got != "node_down" || strings.Contains(u.Eval(`document.querySelector("#verdict").innerText`), "disk add") {
		t.Errorf("the overview lists %s:\n%s", got, u.Eval(`document.querySelector("#verdict").innerText`))
	}
	u.inspect("overview/tier-node-down")
	c.readsFile(data)

	c.Ashlar("repair", "pause") // its alert is due later than any alert about the node
	c.Eventually("the webhook is told of the pause", func() bool { return slices.Contains(keys(), "repair_paused/default") })
	if got := keys(); len(got) != 1 {
		t.Errorf("despite the silence, the webhook is told of %q", got)
	}
	c.Ashlar("alert", "unsilence", node)
	c.Eventually("the webhook is told of the node", func() bool { return slices.Contains(keys(), "node/"+node) })
	all := told()
	problems := all[slices.IndexFunc(all, func(i alert.Item) bool { return i.Key == "node/"+node })].Problems
	if got := keys(); len(got) != 2 || problems[0].Node != node || !slices.ContainsFunc(problems, func(p report.Problem) bool { return p.Kind == "shards_degraded" }) {
		t.Errorf("the webhook is told of %q, and the node's problems are %+v", got, problems)
	}
}

func TestTheOverviewShowsTheProgressOfAShardRebuildAndOfADrain(t *testing.T) {
	harness.Require(t, harness.Root)
	c, data := startTier(t)
	mount := func(dir string) { // a tmpfs stands in for the new drive
		c.Check(os.MkdirAll(dir, 0o755))
		c.Check(syscall.Mount("ashlar-test", dir, "tmpfs", 0, "size=8g"))
		c.MemoryDisks = append(c.MemoryDisks, dir)
	}
	disksOf := func(node string) (all []report.DiskStatus) {
		c.JSON(&all, "disk", "list")
		return slices.DeleteFunc(all, func(d report.DiskStatus) bool { return d.Node != node })
	}
	u := c.user(t, "n1")
	verdict := func() string { return u.Eval(`document.querySelector("#verdict").innerText`) }
	awaitProgress := func(reason string) {
		t.Helper()
		u.Open(u.base)
		u.Await(fmt.Sprintf(`/done in about.*shard sets?, [1-9][^,]* copied, about [1-9].* to go at [1-9]/s.test(document.querySelector("[data-reason=%s]")?.textContent)`, reason))
	}
	finish := func() {
		c.Ashlar("pool", "set", "default", "--repair-bandwidth", "default")
		c.Eventually("the old disk is removed", func() bool { return len(disksOf("n2"))+len(disksOf("n3")) == 2 })
		c.AwaitRedundancy()
	}

	c.Ashlar("pool", "set", "default", "--repair-bandwidth", "256KiB")
	old := disksOf("n3")[0]
	c.Check(os.Rename(old.Path, old.Path+".broken"))
	c.Check(os.Mkdir(old.Path, 0o755))
	u.Open(u.base)
	u.Sees("[data-kind=disk_failed] [data-kind=shards_degraded]", "are missing shards")
	if got := u.incidents(); got != "disk_failed" || strings.Contains(verdict(), "disk add") || !strings.Contains(verdict(), "disk replace") {
		t.Errorf("the overview lists %s:\n%s", got, verdict())
	}
	mount(old.Path)
	replace := fmt.Sprint(u.base, "/task/replace?disk=", old.ID)
	u.Open(replace)
	u.submit()
	awaitProgress("repair")
	u.inspect("overview/shard-rebuild")
	if advice := u.Eval(`document.querySelector("[data-kind=disk_failed]").innerText`); strings.Contains(advice, "mount") {
		t.Errorf("during the rebuild, the advice is %q", advice)
	}
	u.begin("replace")
	u.Sees("#task", fmt.Sprintf("Disk %d is already being replaced", old.ID))
	if u.Eval(fmt.Sprintf(`document.querySelector("#q-disk [value='%d']")`, old.ID)) != "null" {
		t.Error("the task offers the old disk")
	}
	u.Open(replace)
	u.Sees("main", "already being replaced by disk")
	if page := u.Eval(`document.querySelector("main").innerText`); strings.Contains(page, "umount") || strings.Contains(page, "mkfs") {
		t.Errorf("the task of the old disk says:\n%s", page)
	}
	finish()

	c.Ashlar("pool", "set", "default", "--repair-bandwidth", "128KiB")
	dir := filepath.Join(c.Dir, "n2", "second")
	mount(dir)
	c.Ashlar("disk", "replace", fmt.Sprint(disksOf("n2")[0].ID), dir)
	awaitProgress("drain")
	u.inspect("overview/drain")
	if page := u.Eval(`document.querySelector("main").innerText`); strings.Contains(page, "Repairing") || strings.Contains(page, "not ok") || !strings.Contains(page, "1 of 2 disks draining") {
		t.Errorf("during a drain, the overview says:\n%s", page)
	}
	finish()

	c.Dev("kill", "n1") // every read now needs the rebuilt and the moved shards
	c.readsFile(data)
}

func TestTheFormOfAPoolRefusesMoreReplicasThanNodes(t *testing.T) {
	c := start(t)
	u := c.user(t, "n1")
	for _, form := range []string{"set?arg1=default", "create?arg1=wide"} {
		u.Open(u.base + "/run/pool/" + form)
		u.fill("[name='--replicas']", "4")
		u.Follow("#run")
		u.Sees("main", "4 replicas need 4 nodes")
	}
	c.AwaitRedundancy()
	var pools []report.PoolStatus
	if c.JSON(&pools, "pool", "list"); len(pools) != 1 || pools[0].Replicas != 3 {
		t.Errorf("the pools are %+v", pools)
	}
}
