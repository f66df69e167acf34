package backupcmd

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// rowsPerPage is the number of rows of a long list that are held in memory and aligned together.
const rowsPerPage = 10000

// longList prints a table or a JSON array that may be too large for the memory.
type longList struct {
	inv   *command.Invocation
	page  *table.Table
	begun bool // something was printed
}

func newLongList(inv *command.Invocation, columns ...string) *longList {
	return &longList{inv: inv, page: table.New(columns...)}
}

// add takes one element in both of its forms.
func (l *longList) add(object any, row ...any) error {
	if !l.inv.JSON {
		if l.page.Add(row...); len(l.page.Rows) < rowsPerPage {
			return nil
		}
		return l.printPage()
	}
	b, err := json.MarshalIndent(object, "  ", "  ")
	if err != nil {
		return err
	}
	separator := ","
	if !l.begun {
		separator, l.begun = "[", true
	}
	_, err = fmt.Fprintf(l.inv.Out, "%s\n  %s", separator, b)
	return err
}

// printPage prints the header only above the first page.
func (l *longList) printPage() (err error) {
	if !l.begun {
		l.inv.PrintTable(l.page)
	} else if len(l.page.Rows) > 0 {
		var text bytes.Buffer
		command.WriteTable(&text, l.page)
		_, rows, _ := bytes.Cut(text.Bytes(), []byte("\n"))
		_, err = l.inv.Out.Write(rows)
	}
	l.page, l.begun = &table.Table{Columns: l.page.Columns}, true
	return err
}

func (l *longList) close() (err error) {
	switch {
	case !l.inv.JSON:
		return l.printPage()
	case l.begun:
		_, err = fmt.Fprint(l.inv.Out, "\n]\n")
	default:
		_, err = fmt.Fprint(l.inv.Out, "[]\n")
	}
	return err
}
