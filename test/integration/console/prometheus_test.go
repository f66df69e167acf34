//go:build integration

package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/test/harness"
)

func promtool(t *testing.T, input string, args ...string) {
	t.Helper()
	cmd := exec.Command("promtool", args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %v (make deps installs it): %v\n%s", args, err, out)
	}
}

func TestEveryRuleFiresWhenItShould(t *testing.T) {
	const cases = "../../../internal/monitor/metrics/testdata/rules_test.yml"
	promtool(t, "", "test", "rules", cases)
	tested, _ := os.ReadFile(cases)
	rules, err := exec.Command(harness.Binary(), "monitoring", "print", "rules").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`Ashlar\w+\n`).FindAllString(string(rules), -1) {
		if !strings.Contains(string(tested), name) {
			t.Errorf("%s has no case for %s", cases, name)
		}
	}
}

// prometheus starts one as docs/operations/monitoring.md says, but in a hurry. It returns what
// tells whether an expression has a number.
func (c *worked) prometheus() (has func(expr string) bool) {
	const password = "a long enough password\n"
	c.addUser("prometheus", password)
	args := []string{"monitoring", "print", "prometheus", "--clients", "--label", "berlin"}
	for _, node := range threeNodes {
		args = append(args, "--target", strings.TrimPrefix(c.url(node), "http://"))
	}
	dir, addr := c.T.TempDir(), c.freePort()
	for name, text := range map[string]string{
		"ashlar-password": password, "ashlar-ca.pem": c.Ashlar("trust", "authority"), "ashlar-rules.yml": c.Ashlar("monitoring", "print", "rules"),
		"prometheus.yml": "global: {evaluation_interval: 1s}\n" + strings.ReplaceAll(c.Ashlar(args...), "15s", "2s"),
	} {
		c.Check(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	cmd := exec.Command("prometheus", "--config.file", filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", addr, "--log.level", "warn")
	p, err := harness.StartProcess(cmd, filepath.Join(c.Dir, "prometheus.log"))
	c.Check(err)
	c.T.Cleanup(func() { p.Stop(syscall.SIGKILL) })
	return func(expr string) bool {
		body, status := read(http.PostForm("http://"+addr+"/api/v1/query", url.Values{"query": {"(" + expr + ") > -Inf"}}))
		if status == http.StatusBadRequest || status == http.StatusUnprocessableEntity {
			c.T.Fatalf("%s: %s", expr, body)
		}
		return strings.Contains(body, `"value":`)
	}
}

func TestPrometheusHasSeriesForEveryExpression(t *testing.T) {
	dir := harness.TempDir(t) // first, so that it is removed after the backup job has stopped
	c := startWorked(t)
	keyFile := filepath.Join(dir, "key")
	c.Ashlar("volume", "create", "saved")
	c.Ashlar("backup", "keygen", keyFile)
	c.Ashlar("backup", "add", "nightly", "saved:", filepath.Join(dir, "store"), "--node", "n1", "--key-file", keyFile)
	c.Ashlar("backup", "run", "nightly")
	c.Ashlar("tier", "set", "default", "--code", "2+1", "--force")
	has := c.prometheus()
	want := func(expr string) {
		t.Helper()
		c.Eventually("there is "+expr, func() bool { return has(expr) })
	}
	if got := c.Ashlar("monitoring", "print", "prometheus"); strings.Count(got, `"127.0.0.1:9425"`) != 2 {
		t.Errorf("for the cluster's own hosts:\n%s", got)
	}
	c.Ashlar("quota", "set", "main:/", "--bytes", "1GiB", "--inodes", "100")
	c.Ashlar("quota", "set", "main:/", "--user", "7", "--bytes", "1GiB")
	c.Check(c.client.Admin().AddAddress(t.Context(), admin.Address{Net: netip.MustParsePrefix("192.0.2.100/24"), Interface: "nowhere0"}))
	want(`sum(up) == 9`)
	c.native("a")
	c.overISCSI()
	v, err := c.client.Volume(t.Context(), "main")
	c.Check(err)
	c.Check(v.WriteFile("f", make([]byte, 5000), 0o644))
	c.Check(v.Mkdir("d", 0o755))
	c.Ashlar("quota", "set", "main:/d", "--inodes", "7")
	for _, path := range []string{"/metrics", "/metrics/cluster", "/metrics/clients"} {
		body, _ := c.get("n1", path)
		promtool(t, body, "check", "metrics")
		t.Log(path, "has", strings.Count(body, "\n")-strings.Count(body, "# "), "series")
	}

	var board struct {
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	c.Check(json.Unmarshal([]byte(c.Ashlar("monitoring", "print", "grafana")), &board))
	if len(board.Panels) == 0 {
		t.Fatal("the board is empty")
	}
	variables := strings.NewReplacer("$cluster", "berlin", "$__rate_interval", "5m")
	want(fmt.Sprint(`min(timestamp(ashlar_build_info)) * 1000 > `, time.Now().UnixMilli())) // n3 may have done all the work
	c.Dev("kill", "n3")
	for _, p := range board.Panels {
		for _, q := range p.Targets {
			expr := variables.Replace(q.Expr)
			want(expr)
			for _, label := range regexp.MustCompile(`\w+`).FindAllString(q.LegendFormat, -1) {
				want(fmt.Sprintf("(%s) unless on (%s) vector(0)", expr, label)) // some series has it
			}
		}
	}

	// Without its thresholds a rule has numbers though all is well, unless it is of a problem that is not there.
	thresholds := regexp.MustCompile(` (==|<|>) [\d.]+( \* \d+)?|\{kind="(blocks_lost|groups_stalled)"\}|\{kind!~.*\}`)
	for _, m := range regexp.MustCompile(`expr: (.*)`).FindAllStringSubmatch(c.Ashlar("monitoring", "print", "rules"), -1) {
		want(thresholds.ReplaceAllString(m[1], ""))
	}
	for _, alert := range []string{`"AshlarNodeAway", node="n3"`, `"AshlarOneCopyLeft"`, `"AshlarAddressHomeless"`} {
		want(`ALERTS{cluster="berlin", alertname=` + alert + `}`)
	}
	want(`ashlar_quota_used_bytes{volume="main", path="/"} == 5000`)
	want(`ashlar_quota_limit_inodes{path="/d"} == 7`)
}
