//go:build integration

package console

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/browser"
)

var (
	screenshotDir = flag.String("screenshots", "", "write the manual's screenshots to this directory")
	chartHistory  = flag.Duration("chart-history", 0, "how long to fill the charts before the screenshot of the overview")
)

// TestTheConsoleShowsTheTasksOfTheManual visits the pages that docs/operations/console.md shows.
// `make screenshots` runs it to regenerate the pictures.
func TestTheConsoleShowsTheTasksOfTheManual(t *testing.T) {
	store := harness.TempDir(t) // first, so that it is removed after the backup job has stopped
	c := start(t, "--gateways", "2")
	conf, err := client.LoadConfig(c.ClientFile())
	c.Check(err)
	conf.Name = "desk"
	session, err := client.DialConfig(c.Ctx, conf)
	c.Check(err)
	defer session.Close(c.Ctx)
	volume, err := session.Volume(c.Ctx, "main")
	c.Check(err)
	c.addSampleData(volume, store)
	stopLoad := c.startLoad(volume)
	defer stopLoad()
	chartsFilled := time.After(*chartHistory)

	u := c.user(t, "n1")
	b := u.Browser
	u.begin("disk")
	u.fill("#q-name", "web1-data", "#q-host", "10.0.0.50")
	u.submit()
	c.screenshot(b, "console-task.png", 800)

	b.Open(c.url("n1") + "/files?path=main:/projects&in=snapshot&version=main@before-cleanup")
	b.Sees("main", "budget.ods")
	c.screenshot(b, "console-files.png", 560)

	b.Follow(`nav [href="/quotas"]`)
	b.Follow(`td [aria-label^="Edit"]`)
	u.fill("[name='--bytes']", "200GiB")
	b.Sees("#text", "--bytes 200GiB")
	c.screenshot(b, "console-form.png", 720)

	<-chartsFilled
	c.Dev("kill", "n3")
	b.Open(c.url("n1") + "/?span=10m")
	b.Sees("#health", "at risk")
	b.Sees("[data-kind=node_down]", "start the node")
	b.Sees(".events", "n3 is down")
	c.screenshot(b, "console.png", 1110)
}

// addSampleData gives the volume "main" a quota, snapshots, deleted files, and backups in a directory.
func (c *cluster) addSampleData(volume *client.Volume, dir string) {
	c.T.Helper()
	key := filepath.Join(dir, "key")
	c.Ashlar("backup", "keygen", key)
	c.Check(volume.Mkdir("projects", 0o755))
	c.Ashlar("quota", "set", "main:/projects", "--bytes", "100GiB")
	for i, name := range []string{"budget.ods", "report.pdf", "slides.odp"} {
		c.Check(volume.WriteFile("projects/"+name, make([]byte, (i+1)*700<<10), 0o644))
	}
	c.Ashlar("snapshot", "create", "main@before-cleanup")
	c.Ashlar("backup", "add", "nightly", "main:", filepath.Join(dir, "store"), "--node", "n1", "--key-file", key)
	c.Ashlar("backup", "run", "nightly")
	c.Check(volume.Remove("projects/budget.ods"))
	c.Check(volume.Remove("projects/report.pdf"))
	c.Ashlar("snapshot", "create", "main@before-upgrade")
}

// startLoad reads and writes a file at a varying rate until stop is called.
func (c *cluster) startLoad(volume *client.Volume) (stop func()) {
	c.T.Helper()
	file, err := volume.Create("database")
	c.Check(err)
	ctx, cancel := context.WithCancel(c.Ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		buffer := make([]byte, 4<<20)
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			size := 1 + rand.N(len(buffer))
			offset := rand.Int64N(5) * 64 << 20 // several chunks, so that several nodes have work
			_, err := file.WriteAt(buffer[:size], offset)
			if err == nil {
				err = file.Sync()
			}
			if err == nil {
				_, err = file.ReadAt(buffer[:rand.N(size)], offset)
			}
			if err != nil {
				c.T.Error(err)
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
		c.Check(file.Close())
	}
}

// screenshot saves the open page if the flag -screenshots is set.
func (c *cluster) screenshot(b *browser.Browser, name string, height int64) {
	c.T.Helper()
	b.Await(`!document.querySelector(".error")`)
	if *screenshotDir != "" {
		b.Screen(1440, height, "light")
		c.Check(os.WriteFile(filepath.Join(*screenshotDir, name), b.Picture(), 0o644))
	}
}
