//go:build integration

package console

import (
	"bytes"
	"flag"
	"image/color"
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness/browser"
)

var pictures = flag.String("pictures", "", "look at every page on every screen, and keep the pictures in this directory")

// markup is what users call things in these tests. It is a name of a file, too.
const markup = `"'><img src=x id=markup>{{.}}&amp;`

const target = "iqn.2026-01.org.ashlar.dev:try"

// furnished starts a cluster that has something for the pages to show.
func furnished(t testing.TB) *cluster {
	c := start(t, "--target", "--gateways", "3")
	conf, err := client.LoadConfig(c.ClientFile())
	check(t, err)
	conf.Name = markup
	s, err := client.DialConfig(t.Context(), conf)
	check(t, err)
	t.Cleanup(func() { s.Close(t.Context()) })
	v, err := s.Volume(t.Context(), "main")
	check(t, err)
	check(t, v.Mkdir(markup, 0o755))
	check(t, v.WriteFile(markup+"/file", make([]byte, 1<<20), 0o644))
	_, err = s.Lock(t.Context(), markup, client.EX)
	check(t, err)
	c.Ashlar("quota", "set", "main:/"+markup, "--bytes", "4MiB")
	c.Ashlar("share", "add", "projects", "main:/", "--comment", markup)
	c.Ashlar("image", "snapshot", "create", "try@first")
	c.Ashlar("snapshot", "schedule", "add", "nightly", "try", "--every", "1d", "--keep", "7d")
	return c
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// browse signs in at a node, as an admin.
func (c *cluster) browse(node string) *browser.Browser {
	c.T.Helper()
	b := browser.Start(c.T)
	b.SignIn(c.Ashlar("console", "login", node))
	return b
}

type screen struct {
	name          string
	width, height int64
	scheme        string
}

var screens = []screen{{"desk", 1280, 900, "light"}, {"phone", 360, 780, "dark"}, {"dark", 1440, 900, "dark"}}

// inspect looks at the open page as a picture and as a screen reader does.
func inspect(t *testing.T, b *browser.Browser, name string, on ...screen) {
	t.Helper()
	if *pictures != "" {
		on = screens
	}
	b.Eval(`(document.querySelector("#pause input") ?? {}).checked = true`)
	defer b.Eval(`(document.querySelector("#pause input") ?? {}).checked = false`)
	for _, s := range on {
		b.Screen(s.width, s.height, s.scheme)
		for _, barrier := range b.Barriers() {
			t.Errorf("%s, %s: %s", name, s.name, barrier)
		}
		picture := b.Picture()
		if light := lightPart(t, picture); (light > 0.5) != (s.scheme == "light") || light == 0 || light == 1 {
			t.Errorf("%s, %s: %.1f%% of the picture is light", name, s.name, 100*light)
		}
		if *pictures != "" {
			keepPicture(t, name+"-"+s.name, picture)
		}
	}
}

func keepPicture(t *testing.T, name string, picture []byte) {
	check(t, os.WriteFile(filepath.Join(*pictures, strings.ReplaceAll(name, "/", "-")+".png"), picture, 0o644))
}

func lightPart(t *testing.T, picture []byte) float64 {
	m, err := png.Decode(bytes.NewReader(picture))
	check(t, err)
	var light, all float64
	for y := 0; y < m.Bounds().Dy(); y += 3 {
		for x := 0; x < m.Bounds().Dx(); x += 3 {
			if all++; color.GrayModel.Convert(m.At(x, y)).(color.Gray).Y > 128 {
				light++
			}
		}
	}
	return light / all
}

// tour is every page, with something that it shows of a furnished cluster.
var tour = [][2]string{
	{"", "Placement groups"}, {"charts", "Sync latency"}, {"events", markup},
	{"nodes", "leader"}, {"node?name=n2", "n2/disk"}, {"gateway?name=n1", "serves"}, {"disks", "n3/disk"}, {"disk?name=1", "default"},
	{"pools", "default"}, {"pool?name=default", "copies"}, {"group?name=1", "epoch"},
	{"volumes", "nightly"}, {"volume?name=main", markup}, {"schedule?name=nightly", "default/try"}, {"quotas", markup},
	{"usage", "images in pool default"}, {"usage?path=main:/", markup},
	{"tasks", "Share a folder"}, {"task/share", "Password"}, {"files?path=main:/", markup},
	{"images", "default/try"}, {"image?name=default/try", "try@first"}, {"targets", target}, {"target?name=" + target, "default/try"},
	{"shares", markup}, {"addresses", "No floating address"}, {"clients", markup}, {"locks", markup},
	{"alerts", "no alert receivers are configured"}, {"access", "127.0.0.1"}, {"commands", "undrain"}, {"run/export/add", "ashlar export add"}, {"sign-in", "Password"},
}

// samples have between them the parts that pages are made of. Inspecting one takes a second.
var samples = []string{"", "node", "task/share", "files", "quotas", "target", "run/export/add", "sign-in"}

func TestEveryPageInABrowser(t *testing.T) {
	c := furnished(t)
	b := c.browse("n1")
	for i, stop := range tour {
		b.Open(c.url("n1") + "/" + stop[0])
		b.Sees("main", stop[1])
		if got := b.Eval(`document.querySelector("#markup, .error")?.outerHTML ?? ""`); got != "" {
			t.Errorf("/%s has %s", stop[0], got)
		}
		if name, _, _ := strings.Cut(stop[0], "?"); *pictures != "" || slices.Contains(samples, name) {
			inspect(t, b, "page/"+name, screens[i%2])
		}
	}
	b.Eval(`document.querySelector("label").remove()`)
	if len(b.Barriers()) == 0 {
		t.Error("a field without a label is taken for no barrier")
	}

	b.Screen(1440, 900, "light")
	b.Open(c.url("n1") + "/charts")
	b.Point(".chart svg")
	b.Await(`document.querySelector("#reading").dataset.text.includes("written")`)
	b.Follow(`nav [href="/disks"]`)
	b.Press("[name=q]", "n2/disk")
	b.Await(`document.querySelectorAll("#disks tbody tr").length === 1 && document.activeElement.value === "n2/disk"`)
	b.Open(c.url("n1") + "/run/image/create")
	b.Press("#arg1", "vm\t1GiB")
	b.Sees("#text", "ashlar image create vm --size 1GiB")

	// A button is for the thing in its row, also if a field can not hold its name as it is.
	const odd = "main:/two\nlines\u202e"
	c.Ashlar("fs", "snapshot", "main:/"+markup, odd)
	c.Ashlar("quota", "set", odd, "--inodes", "77")
	b.Screen(360, 780, "light")
	b.Open(c.url("n1") + "/quotas?q=lines")
	b.Await(`document.querySelector(".actions a:last-child").getBoundingClientRect().right < innerWidth`)
	b.Follow(`td [aria-label^="Remove"]`)
	b.Follow("#run")
	b.Sees("#result", "Done")
	if out := c.Ashlar("quota", "list"); strings.Contains(out, "lines") {
		t.Errorf("the quotas are\n%s", out)
	}
	b.Screen(1366, 650, "light")
	b.Await(`document.querySelector(".side nav a:last-child").getBoundingClientRect().bottom < innerHeight`)

	// The rest is done without JavaScript.
	b.NoScripts()
	b.Open(c.url("n1") + "/quotas")
	b.Sees("noscript a", "Reload every")
	b.Follow(`td [aria-label^="Edit"]`)
	b.Press("[name='--bytes']", "plenty")
	b.Follow("#run")
	b.Sees("[role=alert]", "plenty")
	b.Eval(`document.querySelector("[name='--bytes']").select()`)
	b.Press("[name='--bytes']", "8MiB")
	b.Follow("[name=preview]")
	b.Sees("#text", "--bytes 8MiB")
	b.Follow("#run")
	b.Sees("#result", "Done")
	b.Follow("main .primary")
	b.Sees("#quotas", "8 MiB")
	b.Follow("[value=dark]")
	if light := lightPart(t, b.Picture()); light > 0.5 {
		t.Errorf("dark was chosen, and %.0f%% is light", 100*light)
	}
	b.Follow(`[action="/sign-out"] button`)
	b.Open(c.url("n1"))
	b.Sees("label", "Password")
}

func TestAnOpenPageShowsWhatBreaks(t *testing.T) {
	c := start(t)
	leader, others := c.leader()
	here := others[0]
	b := c.browse(here)
	b.Sees("h1", "The cluster is healthy")
	b.Eval("window.same = true")

	c.Dev("kill", leader)
	b.Sees("#health", "at risk")
	b.Sees("[data-kind=node_down]", "node "+leader+" has been down")
	b.Sees(".problem", "start the node; the other nodes cannot take all its replicas")
	b.Await(`document.querySelector(".problem").dataset.kind === "node_down" && !document.querySelector("[href^='/run/node/remove']")`)
	b.Sees(".tiles .bad", "down")
	b.Sees(".events", leader)
	inspect(t, b, "at-risk", screens[:2]...)

	c.Dev("kill", others[1])
	b.Sees("[data-kind=no_leader]", "1 of 3 masters respond, 2 are needed")
	b.Sees("#masters", "no answer")
	inspect(t, b, "no-leader", screens[0])
	late := c.visitor(here)
	late.link()
	late.expect("/disks", "may be out of date", leader+"/disk")
	late.expect("/images", "unavailable while the masters have no leader")

	c.Dev("kill", here)
	b.Sees("#lost", here+" does not respond")
	inspect(t, b, "lost", screens[1])

	for _, n := range []string{here, leader, others[1]} {
		c.Dev("start", n)
	}
	b.Sees("#health", "ok")
	b.Await(`window.same && document.querySelector("#lost").hidden`)
}
