package address

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The manual's programs for clouds, with nothing in their path that could reach one.
func TestTheExamplesTellTheirClouds(t *testing.T) {
	for _, c := range []struct{ example, tool, answers, last string }{
		{"aws", "aws", "echo eni-7", "ec2 assign-private-ip-addresses --network-interface-id eni-7 --private-ip-addresses 192.0.2.1 --allow-reassignment"},
		{"hetzner", "hcloud", "echo 6 192.0.2.10; echo 7 192.0.2.1", "floating-ip assign 7 n2"},
		{"gcp", "gcloud", `[ $2 = routes ] && echo z/instances/n1 || echo z`, "compute routes delete ashlar-192-0-2-1 --quiet\n" +
			"compute routes create ashlar-192-0-2-1 --network default --destination-range 192.0.2.1/32 --next-hop-instance n2 --next-hop-instance-zone z"},
		{"gcp", "gcloud", "echo z/instances/n2", "value(nextHopInstance)"},
	} {
		dir := t.TempDir()
		for _, tool := range []string{"awk", "tr"} {
			name, err := exec.LookPath(tool)
			if err == nil {
				err = os.Symlink(name, filepath.Join(dir, tool))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		run := func(what, answers string) (string, error) {
			writeProgram(t, dir, c.tool, `echo "$*" >>"$PATH/calls"; `+answers, 0o755)
			cmd := exec.Command("../../../docs/operations/clouds/"+c.example+".sh", what, "192.0.2.1/24", "lo", "n2")
			cmd.Env = []string{"PATH=" + dir}
			err := cmd.Run()
			calls, _ := os.ReadFile(filepath.Join(dir, "calls")) // or there were none
			return string(calls), err
		}
		if calls, err := run("release", c.answers); err != nil || calls != "" {
			t.Errorf("%s at release: %v\n%s", c.example, err, calls)
		}
		if calls, err := run("take", c.answers); err != nil || !strings.HasSuffix(calls, c.last+"\n") {
			t.Errorf("%s: %v\n%s", c.example, err, calls)
		}
		if _, err := run("take", "exit 1"); err == nil {
			t.Errorf("%s succeeds though its cloud refuses", c.example)
		}
	}
}
