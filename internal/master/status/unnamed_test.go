package status

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/report"
)

func TestOnlyAdministratorsSeeTheNamesOfDamagedFiles(t *testing.T) {
	for _, unnamed := range []bool{false, true} {
		d := DamagedFiles{Files: make([]report.DamagedFile, 1), Unnamed: unnamed}
		if strings.Contains(d.text(), d.Files[0].Text()) == unnamed {
			t.Errorf("with Unnamed %v, the text is %q", unnamed, d.text())
		}
	}
}
