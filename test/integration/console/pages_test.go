//go:build integration

package console

import (
	"regexp"
	"strings"
	"testing"
)

func TestTablesFitALaptopScreen(t *testing.T) {
	c := start(t, "--nodes", "1", "--target")
	public := regexp.MustCompile(`age1\w+`).FindString(c.Ashlar("backup", "keygen", t.TempDir()+"/key"))
	const folder = "main:/departments/engineering/projects-2027"
	for _, command := range []string{
		"fs mkdir --parents " + folder, "share add engineering-projects " + folder + " --guest --comment Drawings_and_specifications --to 10.20.0.0/16,192.168.100.0/24",
		"export add " + folder + " --to 192.168.100.0/24 --read-only", "quota set " + folder + " --bytes 1537GiB --inodes 1000000",
		"bucket create engineering-archive-2027 main:/departments/archive --versioning", "disk set 1 --labels nvme,fast",
		"key create build-server-pipeline --s3 --bucket engineering-archive-2027 --owner platform-team@example.com --expires 90d",
		"key create workstation-of-alice --volume main --from 192.168.100.0/24 --expires 90d --output " + t.TempDir() + "/client.toml",
		"backup add engineering-nightly main: " + t.TempDir() + " --node n1 --every 1d --keep 30d --public-key " + public, "backup run engineering-nightly",
		"snapshot schedule add engineering-hourly main:/ --every 1h --keep 7d", "snapshot create main@before-the-migration",
	} {
		c.Ashlar(strings.Fields(command)...)
	}
	u := c.user(t, "n1")
	u.Screen(1280, 900, "light")
	pages := strings.Split(u.Eval(`[...document.querySelectorAll(".side nav a")].map(a => a.pathname)`), ",")
	for _, page := range append(pages, "/backup?name=engineering-nightly", "/volume?name=main", "/target?name="+target, "/node?name=n1", "/files?path=main:/") {
		u.Open(u.base + page)
		u.Await(`!document.querySelector("main").textContent.includes("Waiting for the cluster")`)
		for _, table := range u.CutOff() {
			t.Errorf("%s: %s", page, table)
		}
		if name, _, _ := strings.Cut(page, "?"); *pictures != "" {
			keepPicture(t, "laptop"+name, u.Picture())
		}
	}

	u.Open(u.base + "/access")
	u.Follow(`#keys tr:has([aria-label="Edit build-server-pipeline"]) [aria-label^="Revoke"]`)
	u.Sees("#now", "platform-team@example.com")
	u.Await(`document.querySelector("#arg1").selectedOptions[0].text.includes("build-server-pipeline")`)
}

func TestPagesFollowTheStateOfTheCluster(t *testing.T) {
	c := start(t, "--s3")
	u := c.user(t, "n1")
	for _, page := range strings.Fields("node gateway disk pool group volume schedule backup image target bucket") {
		name := map[string]string{"disk": "99", "group": "9999", "target": target}[page]
		if name == "" {
			name = "gone"
		}
		u.Open(u.base + "/" + page + "?name=" + name)
		u.Sees("main", "does not exist. It may have been deleted")
		u.Await(`!document.querySelector("main .button")`)
	}
	c.Ashlar("image", "create", "vm", "--size", "1GiB")
	u.Open(u.base + "/image?name=default/vm")
	u.Sees("main .button", "Resize")
	c.Ashlar("image", "delete", "vm")
	u.Await(`!document.querySelector("main .button")`)

	u.begin("bucket")
	u.fill("#q-name", "photos")
	u.submit()
	u.Open(u.Eval("location.href"))
	c.Dev("kill", "n3")
	u.Sees("#banner", "n3")
	u.Sees("#result", "Secret key")
	c.Eventually("status lists the missing master under its cause", func() bool {
		out, _ := c.Try("status") // it fails while the cluster is at risk
		return strings.Contains(out, "\n    as a result, at risk: 2 of 3 masters are up")
	})
	c.Dev("start", "n3")
	u.Await(`!document.querySelector("#banner").textContent.includes("n3")`)
}

func TestFormsKeepAnswersAndExplainErrorsInTheirOwnWords(t *testing.T) {
	c := start(t, "--nodes", "1", "--s3")
	c.Ashlar("fs", "cp", "doc.go", "main:/file")
	u := c.user(t, "n1")
	plain := func(want string) {
		t.Helper()
		u.Follow("#run")
		u.Sees("[role=alert]", want)
		if said := u.Eval(`document.querySelector("main [role=alert]").textContent`); regexp.MustCompile(`--\w|strconv|Lstat|time: |Main`).MatchString(said) {
			t.Errorf("the error is %q", said)
		}
	}
	u.form("pool set", "arg1=default", "--replicas=two")
	plain(`invalid replicas "two": must be a whole number`)
	u.form("volume create", "arg1=other", "--uid=alice")
	plain(`invalid uid "alice"`)
	u.form("bucket create", "arg1=locked", "arg2=main:/locked", "--retention=governance:1d")
	plain("retention requires object-lock")
	u.inspect("form/error")
	u.begin("bucket")
	u.Press("summary", "\r")
	u.fill("#q-name", "photos", "#q-folder", "file/below")
	plain("main:/file/below")

	u.begin("share")
	u.fill("#q-folder", "team/plans")
	u.Follow(`.choice [href*="variant=nfs"]`)
	u.fill("#q-clients", "10.0.0.0/8")
	u.Follow(`.choice a:first-child`)
	u.Follow(`.choice [href*="variant=nfs"]`)
	u.Await(`document.querySelector("#q-folder").value === "team/plans" && document.querySelector("#q-clients").value === "10.0.0.0/8"`)
}
