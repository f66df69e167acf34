// Package table holds the tables that commands produce. The terminal and the console each render them.
//
// A cell has its text and the value behind the text. A renderer sorts, colours and links by the
// value, so rewording a cell changes nothing else.
package table

import (
	"fmt"
	"slices"
)

// Table is a list of rows under named columns.
type Table struct {
	Columns []Column
	Rows    [][]Cell // each row has one cell for each column
}

// Column describes one column.
type Column struct {
	Name        string
	ConsoleOnly bool // the terminal omits the column
	Hidden      bool // the column is never shown, and has values for the console's buttons
}

// New returns a table without rows.
func New(columns ...string) *Table {
	t := &Table{Columns: make([]Column, len(columns))}
	for i, name := range columns {
		t.Columns[i].Name = name
	}
	return t
}

// WithHidden appends hidden columns to a table without rows, and returns the table.
func (t *Table) WithHidden(columns ...string) *Table {
	for _, name := range columns {
		t.Columns = append(t.Columns, Column{Name: name, ConsoleOnly: true, Hidden: true})
	}
	return t
}

// Add appends a row. It needs one value for each column, and converts each value with [Of].
func (t *Table) Add(values ...any) {
	if len(values) != len(t.Columns) {
		panic(fmt.Sprintf("table: %d values for %d columns", len(values), len(t.Columns)))
	}
	row := make([]Cell, len(values))
	for i, v := range values {
		row[i] = Of(v)
	}
	t.Rows = append(t.Rows, row)
}

// Index returns the position of the first column with a name, or -1.
func (t *Table) Index(name string) int {
	return slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name })
}

// Any reports whether f is true for a cell in a column.
func (t *Table) Any(column int, f func(Cell) bool) bool {
	return slices.ContainsFunc(t.Rows, func(row []Cell) bool { return f(row[column]) })
}
