package cli

import (
	"bytes"
	"strings"
	"testing"
)

func TestALongListIsPrintedWhileItGrows(t *testing.T) {
	for _, asJSON := range []bool{false, true} {
		for _, n := range []int{0, 1, rowsPerPage, 2*rowsPerPage + 1} {
			var out, want bytes.Buffer
			g := newGlobal(stdio{Out: &out})
			g.json = asJSON
			list, all := g.newLongList("name"), []map[string]string{}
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
			} else if err := printJSON(&want, all); err != nil {
				t.Fatal(err)
			}
			if err := list.close(); err != nil || out.String() != want.String() {
				t.Errorf("%d rows: %.100q: %v", n, &out, err)
			}
		}
	}
}
