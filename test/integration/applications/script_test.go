//go:build integration

package applications

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// scriptTimeout is how long one run of a script may take.
const scriptTimeout = 3 * time.Minute

// prelude is what every script may use.
const prelude = `
ip link set lo up
both() { # FUNCTION: calls it with a name and a directory for each mount, at the same time
	"$1" one "$PWD" & local first=$!
	"$1" two "$OTHER" & wait $! && wait $first
}
`

// unlike is the line of a script that names what no two runs write alike.
var unlike = regexp.MustCompile(`(?m)^# not compared: (.*)$`)

// script runs testdata/NAME.sh on the local disk, and on the mounts until every node has died
// under it, or one if it is not all that is run.
func script(t *testing.T, c *cluster, name string) {
	text, err := os.ReadFile(filepath.Join("testdata", name+".sh"))
	if err != nil {
		t.Fatal(err)
	}
	local := filepath.Join(c.Dir, "disk", name)
	want := c.run(t, string(text), local, local)
	if !want.passed {
		t.Fatal("it fails on the local disk; scripts/deps.sh applications installs what it needs:\n" + want.output)
	}
	deaths, least := c.deaths.Load(), int64(1)
	if all {
		least = 3
	}
	var times []string
	for n := 1; n == 1 || c.deaths.Load() < deaths+least; n++ {
		dir := fmt.Sprintf("%s-%d", name, n)
		got := c.run(t, string(text), filepath.Join(c.mounts[0], dir), filepath.Join(c.mounts[1], dir))
		if d := want.differences(got); d != "" {
			t.Fatalf("run %d, after %d deaths, is not as on the local disk: %s", n, c.deaths.Load()-deaths, d)
		}
		times = append(times, got.took.Round(100*time.Millisecond).String())
	}
	t.Logf("%v on the local disk, %s on the mounts, where %d nodes died", want.took.Round(100*time.Millisecond),
		strings.Join(times, ", "), c.deaths.Load()-deaths)
}

// result is what came of a run.
type result struct {
	passed bool
	output string
	trees  [2]map[string]string // through each mount
	took   time.Duration
}

// run runs a script in a new directory, which is other, too.
func (c *cluster) run(t *testing.T, script, dir, other string) (r result) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	local, err := os.MkdirTemp(c.Dir, "local-")
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), scriptTimeout)
	defer cancel()
	// Everything that a script has started ends with its first process.
	cmd := exec.CommandContext(ctx, "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"bash", "-euo", "pipefail", "-c", prelude+script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "OTHER="+other, "LOCAL="+local, "FILES="+c.files, "LC_ALL=C", "TZ=UTC", "HOME="+local)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	err = cmd.Run()
	r.passed, r.took = err == nil, time.Since(began)
	if ctx.Err() != nil {
		t.Fatalf("%v after %v:\n%s", ctx.Err(), r.took, out.String())
	}
	r.output = strings.NewReplacer(dir, "DIR", other, "DIR", local, "LOCAL").Replace(fmt.Sprintf("%sends with %v\n", out.String(), err))
	var apart []string
	if line := unlike.FindStringSubmatch(script); line != nil {
		apart = strings.Fields(line[1])
	}
	for i, top := range []string{dir, other} {
		if r.trees[i], err = tree(top, apart, began); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// differences tells how another run differs, "" if it does not.
func (r result) differences(got result) string {
	var out strings.Builder
	want, printed := strings.Split(r.output, "\n"), strings.Split(got.output, "\n")
	for i := range min(len(want), len(printed)) {
		if want[i] != printed[i] {
			fmt.Fprintf(&out, "line %d is %q, and on the local disk %q. It printed\n%s\n", i+1, printed[i], want[i], got.output)
			break
		}
	}
	for i, names := range got.trees {
		for _, d := range unlikeIn(r.trees[0], names) {
			fmt.Fprintf(&out, "mount %d: %s\n", i+1, d)
		}
	}
	return out.String()
}
