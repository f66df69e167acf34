//go:build integration

package trust

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

func (c *cluster) events(flags ...string) (all []admin.Event) {
	c.Helper()
	c.check(json.Unmarshal([]byte(c.run(append([]string{"events", "-json"}, flags...)...)), &all))
	return all
}

func TestTheEventLog(t *testing.T) {
	c := start(t)
	follow, err := harness.StartProcess(c.Command(t.Context(), "events", "--follow"), filepath.Join(c.Dir, "followed"))
	c.check(err)
	defer follow.Stop(syscall.SIGTERM)

	t.Run("says who changed what", func(t *testing.T) { whoChangedWhat(c.in(t)) })
	t.Run("shows text as text, to administrators", func(t *testing.T) { eventsOfPrograms(c.in(t)) })
	t.Run("says what happened", func(t *testing.T) { whatHappened(c.in(t)) })

	all := c.run("events")
	t.Log(all)
	harness.Eventually(c, "that who followed has seen each event once", func() bool {
		b, _ := os.ReadFile(follow.Log)
		return strings.HasPrefix(string(b), all)
	})
}

func whoChangedWhat(c *cluster) {
	const password = "sesame-open-42"
	file := filepath.Join(c.Dir, "password")
	c.check(os.WriteFile(file, []byte(password), 0o600))
	anna := c.key("anna", "--admin")
	steps := [][2]string{
		{"pool create fast --replicas 1", "pool fast created: replicas 1"},
		{"pool delete fast", "pool fast deleted"},
		{"volume create v", "volume v created"},
		{"volume create v", ""}, // refused
		{"quota set v:/ --inodes 9", "quota v:/ changed: inodes 9"},
		{"volume delete v --force", "volume v deleted"},
		{"disk set 1 --labels ssd", "disk 1 changed: labels [ssd]"},
		{"node undrain n1", "node n1 changed: undrain"},
		{"image create i --size 1MiB", "image default/i created"},
		{"image snapshot create i@s", "snapshot default/i@s created"},
		{"image resize i 2MiB", "image default/i changed: size 2097152 (was 1048576)"},
		{"image snapshot rollback i@s --force", "image default/i changed: size 1048576 (was 2097152), its data was replaced"},
		{"target create iqn.2026-01.com.example:t --lun default/i", "target iqn.2026-01.com.example:t created"},
		{"tgtadm --mode account --op new --user u --password " + password, "account u created"},
		{"export add main:/ --to 192.0.2.0/24", "export main:/ created"},
		{"share add s main:/", "share s created"},
		{"smb user add alice --password-file " + file, "smb user alice created"},
		{"snapshot schedule add weekly default/i --every 1w --keep 1y", "schedule weekly created"},
		{"snapshot schedule remove weekly", "schedule weekly deleted"},
		{"target acl allow 1 192.0.2.0/24", "target iqn.2026-01.com.example:t changed: acl"},
		{"target portal add 127.0.0.1:3299", "target portal 127.0.0.1:3299 created"},
		{"export principal add a@EXAMPLE.TEST 5:5", "export principal a@EXAMPLE.TEST created"},
		{"alert silence n2 2h", "alert silence/n2 created"},
		{"console user add alice --password-file " + file, "console user/alice created"},
		{"console read-only on", "console read-only created"},
		{"repair pause", "pool default changed: repair paused"},
		{"repair resume", "pool default changed: repair resumed"},
		{"disk scrub 1", "scrub n"},
	}
	for _, s := range steps {
		if out, err := c.try(anna, strings.Fields(s[0])...); (err != nil) != (s[1] == "") {
			c.Fatalf("%s: %v\n%s", s[0], err, out)
		}
	}
	steps = slices.DeleteFunc(steps, func(s [2]string) bool { return s[1] == "" })
	harness.Eventually(c, "the node's word of the scrub", func() bool { return len(c.events("--kind", "scrub")) > 0 })
	got := slices.DeleteFunc(c.events("--key", "anna", "--since", "1h"), func(e admin.Event) bool { return e.Subject == ".images.default" })
	got = slices.CompactFunc(got, func(a, b admin.Event) bool { return a.Kind == "scrub" && b.Kind == "scrub" }) // each node that takes part has one
	if len(got) != len(steps) {
		c.Fatalf("%d events for %d changes", len(got), len(steps))
	}
	host, _ := os.Hostname()
	for i, e := range got {
		if !strings.HasPrefix(e.Kind+" "+e.Subject+" "+e.What, steps[i][1]) || !strings.HasPrefix(e.Addr, "127.") || !strings.HasPrefix(e.Host, host+":") ||
			strings.TrimPrefix(e.Command, "ashlar ") != strings.ReplaceAll(steps[i][0], password, "***") {
			c.Errorf("%s: %+v", steps[i][0], e)
		}
	}
	if all := c.run("events", "-json"); strings.Contains(all, password) || strings.Contains(all, "sealed") {
		c.Error("a password is in the log")
	}
	if own := c.events("--kind", "document"); len(own) > 0 {
		c.Errorf("documents of Ashlar's own that package audit does not know: %+v", own)
	}
	if later := c.events("--since", "2999-01-01"); len(later) > 0 {
		c.Errorf("%d events of the future", len(later))
	}
}

func eventsOfPrograms(c *cluster) {
	conf, err := client.LoadConfig(c.admin)
	c.check(err)
	conf.Command = "backup\x1b[2J\nforged"
	k, err := client.DialConfig(c.Context(), conf)
	c.check(err)
	defer k.Close(c.Context())
	c.check(k.PutDocuments(c.Context(), ashlar.Document{Name: "mine", Value: []byte("x")}))
	var commands []string
	for e, err := range k.Admin().Events(c.Context(), admin.EventQuery{Kinds: []string{"document"}}) {
		c.check(err)
		commands = append(commands, e.Command)
	}
	if out := c.run("events", "--kind", "document"); !strings.Contains(out, `backup\x1b[2J\nforged`) || !slices.Contains(commands, conf.Command) {
		c.Errorf("people see %q, programs %q", out, commands)
	}
	if out, err := c.try(c.key("laptop", "--volume", "main"), "events"); err == nil || !strings.Contains(out, "administ") {
		c.Errorf("a key that does not administer: %v\n%s", err, out)
	}
}

func whatHappened(c *cluster) {
	leaders := c.events("--kind", "master")
	n := leaders[len(leaders)-1].Subject
	logged := func(pattern string) {
		c.Helper()
		harness.Eventually(c, pattern, func() bool {
			out, _ := c.try(c.admin, "events")
			return regexp.MustCompile(pattern).MatchString(out)
		})
	}
	c.run("dev", "kill", "--dir", c.Dir, n)
	logged("leads after " + n)
	logged("node " + n + " is down: it")
	logged(`pool default .* groups\): .*node ` + n + ` is down.* epoch \d+`)
	c.run("dev", "start", "--dir", c.Dir, n)
	logged("(?s)node " + n + " is up.*pool default has all its replicas")
}
