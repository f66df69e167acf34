package table

import (
	"cmp"
	"fmt"
	"reflect"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
)

// Kind says what a cell holds.
type Kind int

// The kinds of cells.
const (
	KindText     Kind = iota
	KindState         // Severity is set
	KindNumber        // Value is a count, an identifier or a rate
	KindBytes         // Value is in bytes, or in bytes per second
	KindDuration      // Value is in seconds
	KindFraction      // Percent is set, and Value is the fraction or the limit
)

// Page is a kind of object that has its own page in the console.
type Page string

// The objects that have pages.
const (
	Node     Page = "node"
	Gateway  Page = "gateway"
	Disk     Page = "disk"
	Group    Page = "group"
	Pool     Page = "pool"
	Volume   Page = "volume"
	Schedule Page = "schedule"
	Backup   Page = "backup"
	Image    Page = "image"
	Target   Page = "target"
	Bucket   Page = "bucket"
)

// Cell is one value of a table.
type Cell struct {
	Kind Kind
	// Text may come from a user. A renderer must escape it.
	Text     string
	Value    float64
	Percent  int
	Severity Severity
	// Page, if set, says that Text is the name of such an object.
	Page Page
	// AlignRight marks a bare number. The terminal right-aligns a column that has only such cells.
	AlignRight bool
}

// Of converts a value to a cell. An integer becomes a number, a time.Duration becomes a duration,
// and a Cell stays as it is. Any other value becomes text.
func Of(value any) Cell {
	if c, ok := value.(Cell); ok {
		return c
	}
	c := Cell{Text: fmt.Sprint(value)}
	if d, ok := value.(time.Duration); ok {
		c.Kind, c.Value = KindDuration, d.Seconds()
	} else if v := reflect.ValueOf(value); v.CanInt() {
		c.Kind, c.Value = KindNumber, float64(v.Int())
	} else if v.CanUint() {
		c.Kind, c.Value = KindNumber, float64(v.Uint())
	}
	c.AlignRight = c.Numeric()
	return c
}

// Number returns a number that is shown as text.
func Number(n float64, text string) Cell { return Cell{Kind: KindNumber, Text: text, Value: n} }

// Size returns a number of bytes.
func Size(n uint64) Cell { return Cell{Kind: KindBytes, Text: config.FormatSize(n), Value: float64(n)} }

// Rate returns a number of bytes per second.
func Rate(n uint64) Cell {
	c := Size(n)
	c.Text += "/s"
	return c
}

// Seconds returns a duration that is shown as text.
func Seconds(s float64, text string) Cell { return Cell{Kind: KindDuration, Text: text, Value: s} }

// Percent returns part as a percentage of whole, rounded down so that only a full whole gives 100.
// It returns 0 if whole is 0.
func Percent(part, whole uint64) int {
	if whole == 0 {
		return 0
	}
	return int(float64(part) / float64(whole) * 100)
}

// Fraction returns how much of a whole is used, such as "25%". The cell is empty if whole is 0.
func Fraction(used, whole uint64) Cell {
	if whole == 0 {
		return Cell{}
	}
	p := Percent(used, whole)
	return Cell{Kind: KindFraction, Text: fmt.Sprintf("%d%%", p), Value: float64(used) / float64(whole), Percent: p}
}

// Limit returns a limit with the fraction of it that is used, such as "1 GiB (25%)". text is the
// limit as it is shown.
func Limit(used, limit uint64, text string) Cell {
	c := Fraction(used, limit)
	c.Text, c.Value = text+" ("+c.Text+")", float64(limit)
	return c
}

// State returns a state that is shown as text.
func State(s Severity, text string) Cell { return Cell{Kind: KindState, Text: text, Severity: s} }

// StateOf returns a state that is shown as its code. See [SeverityOf].
func StateOf(code string) Cell { return State(SeverityOf(code), code) }

// Ref returns the name or number of an object that has a page. An empty name refers to no page.
func Ref(page Page, name any) Cell {
	c := Of(name)
	if c.Text != "" {
		c.Page = page
	}
	return c
}

// Numeric reports whether the cell has a Value.
func (c Cell) Numeric() bool { return c.Kind >= KindNumber }

// Compare orders the cells of one column: text first, in the order of names, then numeric cells by value.
func Compare(a, b Cell) int {
	switch {
	case a.Numeric() == b.Numeric():
		return cmp.Or(cmp.Compare(a.Value, b.Value), config.CompareNames(a.Text, b.Text))
	case a.Numeric():
		return 1
	}
	return -1
}
