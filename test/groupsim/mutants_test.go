package groupsim

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var runMutants = flag.Bool("mutants", false, "break each rule of the protocol, and check that a seed fails within a minute")

// mutants each break one rule of docs/internals/protocol/versions.md.
var mutants = []struct{ name, file, right, wrong string }{
	{
		"1 a layer operation is not synced", "replica/layers.go",
		"t.mark((*protocol.Sequencer).Publish, true)", "t.mark((*protocol.Sequencer).Publish, false)",
	},
	{
		"2 the committed mark is the highest finished operation", "replica/protocol/takeover.go",
		"	if q.committed >= q.published", "	q.committed = max(q.committed, v.Op)\n	if q.committed >= q.published",
	},
	{
		"3 the comparison omits the changes of the other replica", "replica/resync.go",
		"p.state), own, p)", "p.state), own)",
	},
	{
		"4 a takeover confirms receipts without taking the blocks", "replica/takeover.go",
		"runs := protocol.RollForward(own, other, mark)", "runs, other, _ := own, own, mark",
	},
	{
		"5 a resynchronization keeps higher versions", "replica/protocol/runs.go",
		"if !same(a, b) {", "if !same(a, b) && (a == nil || b == nil || a.Version.Compare(b.Version) <= 0) {",
	},
	{
		"6 a scrub settles differences without a lock", "replica/scrub.go",
		"&protocol.Lock{Spans: []extent.Span{span}}, func() error", "&protocol.Lock{Spans: []extent.Span{{}}}, func() error",
	},
	{
		"7 a repair takes any version", "store/versions.go",
		"at[0].Version == b.Version && ", "",
	},
	{
		"8 an incomplete replica serves", "replica/replica.go",
		`c.Disk.Incomplete() != "" &&`, "false &&",
	},
}

func TestEachBrokenRuleFailsASeed(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			file, err := filepath.Abs("../../internal/chunkserver/" + m.file)
			source, readErr := os.ReadFile(file)
			if n := strings.Count(string(source), m.right); err != nil || n != 1 {
				t.Fatalf("%s has %q %d times, expected once: %v", m.file, m.right, n, readErr)
			}
			if !*runMutants {
				return
			}
			broken, overlay := filepath.Join(t.TempDir(), "broken.go"), filepath.Join(t.TempDir(), "overlay.json")
			replace, _ := json.Marshal(map[string]any{"Replace": map[string]string{file: broken}})
			for name, content := range map[string]string{broken: strings.Replace(string(source), m.right, m.wrong, 1), overlay: string(replace)} {
				if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			out, _ := exec.CommandContext(t.Context(), "go", "test", "-overlay="+overlay, "-vet=off", "-run=TestRandomSchedules", ".", "-for=1m", "-shrink=false").CombinedOutput()
			failure := regexp.MustCompile(`(?s)FAIL: \w+ (\(.*?\)).*?(seed \d+: [^\n]*)`).FindSubmatch(out)
			if failure == nil {
				t.Fatalf("no seed has failed:\n%s", out)
			}
			t.Logf("%s %s", failure[1], failure[2])
		})
	}
}
