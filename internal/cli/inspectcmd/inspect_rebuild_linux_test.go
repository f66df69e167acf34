package inspectcmd

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
)

func TestARebuildThatOmitsDataSaysSoAndFails(t *testing.T) {
	for want, r := range map[string]rebuildResult{
		"main/f":               {Scan: &inspect.Scan{}, Omitted: []*inspect.File{{Place: "main/f"}}},
		"open chunks/00000001": {Scan: &inspect.Scan{Disks: []*inspect.Disk{{ListErrors: []string{"open chunks/00000001"}}}}},
		"2 chunks of":          {Scan: &inspect.Scan{}, Detached: 2},
	} {
		var out bytes.Buffer
		printRebuild(command.NewInvocation(command.Stdio{Out: &out, Err: &out}), r)
		if err := rebuildVerdict(r, true); exit.Status(err) != exit.Damaged || !strings.Contains(out.String()+err.Error(), want) {
			t.Errorf("want status 6 and %q, got %v and:\n%s", want, err, &out)
		}
	}
}
