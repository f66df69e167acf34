package backupcmd

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func TestALongListIsPrintedWhileItGrows(t *testing.T) {
	for _, asJSON := range []bool{false, true} {
		for _, n := range []int{0, 1, rowsPerPage, 2*rowsPerPage + 1} {
			var out, want bytes.Buffer
			inv := command.NewInvocation(command.Stdio{Out: &out})
			inv.JSON = asJSON
			list, all := newLongList(inv, "name"), []map[string]string{}
			for i := range n {
				if all = append(all, map[string]string{"name": "x"}); list.add(all[i], "x") != nil {
					t.Fatal("cannot print")
				}
			}
			if n >= rowsPerPage && out.Len() == 0 {
				t.Errorf("%d rows wait in memory", n)
			}
			if !asJSON {
				want.WriteString("NAME\n" + strings.Repeat("x\n", n))
			} else if err := command.PrintJSON(&want, all); err != nil {
				t.Fatal(err)
			}
			if err := list.close(); err != nil || out.String() != want.String() {
				t.Errorf("%d rows: %.100q: %v", n, &out, err)
			}
		}
	}
}
