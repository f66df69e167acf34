//go:build integration

package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/monitor/alert/alerttest"
)

func TestEditButtonsShowTheCurrentValuesAndSaveOnlyChanges(t *testing.T) {
	c := start(t, "--nodes", "1", "--target")
	for _, command := range []string{
		"share add team main:/ --users alice,bob --comment Plans --encrypt --to 10.0.0.0/8", "export add main:/ --to 10.0.0.0/8 --read-only",
		"quota set main:/ --bytes 1537MiB", "quota set main:/ --user 7 --inodes 50", "bucket create photos main:/photos --versioning", "key create app --s3 --bucket photos --uid 5 --gid 6",
		"snapshot schedule add nightly main:/ --every 1d --at 22:30 --keep 7d", "disk set 1 --labels ssd", "target lun set 1 1 --iops 500",
		"alert add program sms --critical", "export principal add alice@EXAMPLE.COM 2001:100,27",
	} {
		c.Ashlar(strings.Fields(command)...)
	}
	c.addUser("carol", "correct horse")
	u := c.user(t, "n1")
	field := func(name string) string { return fmt.Sprintf(`[name="%s"]:not([type=checkbox])`, name) }
	for _, x := range []struct{ page, command, field, was, typed, want string }{
		{"shares", "share/set", "--comment", "Plans", "Budgets", "share set team --comment Budgets"},
		{"shares", "export/set", "--uid", "65534", "99", "export set main:/ --to 10.0.0.0/8 --uid 99"},
		{"quotas", "quota/set", "--bytes", "1537MiB", "2GiB", "quota set main:/ --bytes 2GiB"},
		{"quotas?q=50", "quota/set", "--inodes", "50", "60", "quota set main:/ --inodes 60 --user 7"},
		{"buckets", "bucket/set", "--versioning", "enabled", "suspended", "bucket set photos --versioning suspended"},
		{"buckets", "bucket/retention/set", "arg1", "36525d", "90d", "bucket retention set 90d"},
		{"buckets", "bucket/proxy/set", "arg1", "none", "10.0.0.5", "bucket proxy set 10.0.0.5"},
		{"access", "key/set", "--expires", "never", "90d", "key set app --expires 90d"},
		{"access", "console/user/set", "--role", "viewer", "operator", "console user set carol --role operator"},
		{"volumes", "volume/set", "--rename", "main", "", ""},
		{"volumes", "snapshot/schedule/add", "--keep", "7d", "2w", "snapshot schedule add nightly main:/ --at 22:30 --every 1d --keep 2w --replace --time-zone UTC"},
		{"trash", "trash/set", "--keep", "1d", "3d", "trash set main --keep 3d"},
		{"pools", "pool/set", "--repair-bandwidth", "200MiB", "50MiB", "pool set default --repair-bandwidth 50MiB"},
		{"disks", "scrub/set", "--every", "30d", "2w", "scrub set --every 2w"},
		{"disks", "encryption/recovery-key", "arg1", "none", "none", "encryption recovery-key none"},
		{"disk?name=1", "disk/set", "--labels", "", "fast", "disk set 1 --labels ssd --labels fast"},
		{"metadata", "metadata/set", "--keep", "6", "9", "metadata set --keep 9"},
		{"alerts", "alert/set", "--name", "", "berlin", "alert set --name berlin"},
		{"alerts", "alert/edit", "--program", "sms", "pager", "alert edit program --program pager"},
		{"shares", "export/principal/set", "arg2", "2001:100,27", "2001:100", "export principal set alice@EXAMPLE.COM 2001:100"},
		{"targets", "target/set", "--sessions", "", "4", "target set " + target + " --sessions 4"},
		{"target?name=" + target, "target/lun/set", "--iops", "500", "600", "target lun set " + target + " 1 --iops 600"},
		{"image?name=default/try", "image/resize", "arg2", "1GiB", "20GiB", "image resize default/try 20GiB"},
	} {
		u.Open(u.base + "/" + x.page)
		u.Follow(`main [href^="/run/` + x.command + `?"]:is(td *, :not([aria-label^="New"], [aria-label^="Set a"]))`)
		if got := u.Eval("document.querySelector(`" + field(x.field) + "`).value"); got != x.was {
			t.Errorf("%s %s has %q, want %q", x.command, x.field, got, x.was)
		}
		if x.typed == "" {
			u.Follow("#run")
			u.Sees("[role=alert]", "no field was changed")
			continue
		}
		u.fill(field(x.field), x.typed)
		u.Await(fmt.Sprintf(`document.querySelector("#text").textContent === %q`, "ashlar "+x.want))
		if x.command == "share/set" {
			u.inspect("form/edit")
			c.Ashlar("share", "set", "team", "--read-only") // by somebody else, while the form is open
		}
		if slices.Contains([]string{"export/set", "bucket/proxy/set", "console/user/set"}, x.command) {
			u.confirm("weaken a restriction")
		} else {
			u.submit()
		}
	}

	c.mailTo(new(alerttest.Server))
	u.Open(u.base + "/alerts")
	u.inspect("alerts/list")
	u.press("Edit mail")
	u.Await(`document.querySelector("[name='--to']").value === "ops@example.com" && !document.querySelector("[name='--url']")`)
	u.Press("[name='--critical']", " ")
	u.Await(`document.querySelector("#text").textContent === "ashlar alert edit mail --critical"`)
	u.inspect("alerts/edit")
	u.submit()
	if got := c.Ashlar("alert", "list"); strings.Count(got, "  critical") != 2 || !strings.Contains(got, "alert.d/pager") {
		t.Errorf("the receivers are\n%s", got)
	}
	if got := c.Ashlar("share", "list", "-json"); !strings.Contains(got, `"read_only": true`) || !strings.Contains(got, "Budgets") || !strings.Contains(got, "hosts allow") {
		t.Errorf("the share is %s", got)
	}
}
