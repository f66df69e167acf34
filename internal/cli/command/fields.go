package command

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// rowAnnotation is the key under which a flag has the index of its row in schema.All.
const rowAnnotation = "row"

// AddCreateFlags gives a command that creates an object the flags of some tables. Before its RunE is called,
// the values of the given flags are validated and added to given.
func (inv *Invocation) AddCreateFlags(c *cobra.Command, given field.Changes, tables ...field.Fields) {
	rows := slices.Concat(tables...).OfCreate()
	inv.addFlags(c, given, rows)
	for _, row := range rows {
		if f := c.Flag(row.Flag); row.Omitted != "" {
			f.Usage += " (default: " + row.Omitted + ")"
		} else if row.Default != nil {
			f.DefValue = row.DefaultText()
		}
	}
}

// AddSetFlags is AddCreateFlags for a command that changes an object. Its help shows no defaults.
func (inv *Invocation) AddSetFlags(c *cobra.Command, given field.Changes, tables ...field.Fields) {
	inv.addFlags(c, given, slices.Concat(tables...).OfSet())
}

func (inv *Invocation) addFlags(c *cobra.Command, given field.Changes, rows field.Fields) {
	for _, row := range rows {
		defineFlag(c.Flags(), row)
		c.Flag(row.Flag).Annotations = map[string][]string{rowAnnotation: {strconv.Itoa(slices.Index(schema.All, row))}}
		if row.Choices != nil {
			inv.CompleteFlag(c, row.Flag, cobra.FixedCompletions(row.Choices, cobra.ShellCompDirectiveNoFileComp))
		}
	}
	run := c.RunE
	c.RunE = func(c *cobra.Command, a []string) error {
		if err := ReadSettings(c, given); err != nil {
			return err
		}
		return run(c, a)
	}
}

// defineFlag adds the flag for a row. Its type is only for the help and the first checks: the row parses the text.
func defineFlag(flags *pflag.FlagSet, row *field.Field) {
	switch kind := row.DefaultValue().Kind(); {
	case row.Type == field.Bool:
		flags.Bool(row.Flag, false, row.Help)
	case row.Type == field.List:
		flags.StringSlice(row.Flag, nil, row.Help)
	case row.Type == field.Repeated:
		flags.StringArray(row.Flag, nil, row.Help)
	case row.Type == field.Duration && row.Unit == time.Second:
		flags.Var(&secondsValue{zero: row.Zero}, row.Flag, row.Help)
	case row.Type != field.Number && row.Type != field.Duration, row.Zero != "" && row.Zero != "0":
		flags.String(row.Flag, "", row.Help)
	case row.Type == field.Duration:
		flags.Duration(row.Flag, 0, row.Help)
	case kind == reflect.Uint8:
		flags.Uint8(row.Flag, 0, row.Help)
	case kind == reflect.Uint32:
		flags.Uint32(row.Flag, 0, row.Help)
	case kind == reflect.Int:
		flags.Int(row.Flag, 0, row.Help)
	default:
		flags.Uint64(row.Flag, 0, row.Help)
	}
}

// RowOf returns the row from which a flag comes, or nil.
func RowOf(f *pflag.Flag) *field.Field {
	if index := f.Annotations[rowAnnotation]; index != nil {
		i, _ := strconv.Atoi(index[0]) // addFlags has written it
		return schema.All[i]
	}
	return nil
}

// Rows returns the rows from which a command has flags, in the order of the tables.
func Rows(c *cobra.Command) field.Fields {
	return slices.DeleteFunc(slices.Clone(schema.All), func(row *field.Field) bool {
		f := c.Flags().Lookup(row.Flag)
		return f == nil || RowOf(f) != row
	})
}

// ReadSettings adds the values of the flags that come from tables to given.
func ReadSettings(c *cobra.Command, given field.Changes) error {
	for _, row := range Rows(c) {
		f := c.Flag(row.Flag)
		items := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			items = list.GetSlice()
		}
		text := strings.Join(items, "\n")
		if !f.Changed || text == "" && !row.Has(field.Clearable) { // EmptyAllowed has let it stand for an omitted flag
			continue
		}
		if err := given.Add(row, text); err != nil {
			return cmderr.Usagef("invalid --%s %q: %v", row.Flag, strings.Join(items, ","), err)
		}
	}
	return nil
}

// NothingToSet returns the error of a set command that was given no setting. It suggests the flags of the
// command's tables, after some others.
func NothingToSet(c *cobra.Command, others ...string) error {
	for _, row := range Rows(c) {
		others = append(others, "--"+row.Flag)
	}
	return cmderr.Usagef("nothing to set; give %s", field.OneOf(others))
}
