package command

import (
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func TestTheTerminalRendersATable(t *testing.T) {
	in := table.New("disk", "used", "free", "after", "path")
	in.Columns[in.Index("used")].ConsoleOnly = true
	in.Add(table.Ref(table.Disk, 1), table.Fraction(1, 2), table.Size(1<<30), time.Second, "a\x1b[2J")
	in.Add(table.Ref(table.Disk, 10), table.Fraction(1, 4), table.Size(0), time.Minute, "")
	var out strings.Builder
	WriteTable(&out, in)
	const want = `DISK  FREE   AFTER  PATH
   1  1 GiB     1s  "a\x1b[2J"
  10  0 B     1m0s
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
