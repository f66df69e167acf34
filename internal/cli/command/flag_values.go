package command

import (
	"cmp"
	"encoding/csv"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// A flag that restricts access usually restricts nothing when it is absent, so --users "$TEAM" with an unset
// variable would admit everybody. Every flag that takes text therefore refuses an empty value, unless
// EmptyAllowed lists it, or its row is field.Clearable.

// EmptyAllowed lists, by command, the flags for which an empty value means "none" or "the default". Never add a
// flag that limits who may connect or what a client may do.
var EmptyAllowed = map[string]string{
	"ctdb":             "debug node separator",
	"dev up":           "console mount volume",
	"dns test":         "resolver",
	"events":           "key kind since",
	"export add":       "mount",
	"export import":    "map",
	"image export":     "since",
	"inspect rebuild":  "from-volume into-volume out",
	"install":          "addr join masters name rack volume",
	"key create":       "output",
	"lock hold":        "timeout",
	"lock run":         "timeout",
	"monitoring print": "label target",
	"metadata set":     "directory",
	"mount":            "log options pprof",
	"pool create":      "domain repair-bandwidth",
	"pool set":         "domain repair-bandwidth",
	"serve":            "advertise disk masters pprof rack",
	"share import":     "map",
	"smb enable":       "name workgroup",
	"volume create":    "chunk-size pool snapdir stripe-unit",
	"volume set":       "chunk-size rename snapdir stripe-unit",
	"why":              "if-lost",
}

// VolumePathFlags has, by command, the flag that takes a path in a volume. A file name may contain a line break,
// so these flags refuse one only at the end of the value, where a script from Windows leaves it.
var VolumePathFlags = map[string]string{
	"backup ls":        "path",
	"backup restore":   "path",
	"snapshot restore": "to",
	"trash restore":    "to",
}

var (
	errEmptyValue = errors.New("the value is empty (is a shell variable unset?): give a value, or omit the flag")
	errEmptyItem  = errors.New("the list has an empty item (is a shell variable unset?)")
	errLineBreak  = errors.New("the value contains a line break (was the script saved on Windows?)")
)

// MayBeEmpty reports whether a flag of a command, such as "pool set", accepts an empty value.
func MayBeEmpty(command string, f *pflag.Flag) bool {
	row := RowOf(f)
	return row != nil && row.Has(field.Clearable) || slices.Contains(strings.Fields(EmptyAllowed[command]), f.Name)
}

// CheckFlagValues makes the text flags of a command and its subcommands check each value as it is set. That
// covers the command line, the mount helper and the console's forms.
func CheckFlagValues(c *cobra.Command) {
	_, name, _ := strings.Cut(c.CommandPath(), " ")
	wrap := func(f *pflag.Flag) {
		v := textValue{f.Value, MayBeEmpty(name, f), VolumePathFlags[name] == f.Name}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			f.Value = listValue{v, list}
			f.DefValue = strings.Trim(f.DefValue, "[]") // pflag hides the default "[]" only for its own types
		} else if f.Value.Type() == "string" {
			f.Value = v
		} else if f.Value.Type() == "duration" {
			f.Value = durationValue{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // pflag hides the default "0s" only for its own type
			}
		} else if parse := numberUnits[f.Name]; parse != nil {
			f.Value = numberValue{f.Value, parse}
		}
	}
	c.Flags().VisitAll(wrap)
	c.PersistentFlags().VisitAll(wrap)
	for _, sub := range c.Commands() {
		CheckFlagValues(sub)
	}
}

// IsBlank reports whether s has only white space.
func IsBlank(s string) bool { return strings.TrimSpace(s) == "" }

// textValue is a flag value that is one line of text, or a path in a volume.
type textValue struct {
	pflag.Value
	mayBeEmpty bool
	isPath     bool
}

func (v textValue) Set(s string) error {
	switch {
	case IsBlank(s) && !v.mayBeEmpty:
		return errEmptyValue
	case strings.TrimRight(s, "\r\n") != s, strings.ContainsAny(s, "\r\n") && !v.isPath:
		return errLineBreak
	}
	return v.Value.Set(s)
}

// durationValue is the value of a duration flag. It adds days, weeks and years to the units of pflag.
type durationValue struct{ pflag.Value }

func (v durationValue) Set(s string) error {
	d, err := config.ParseDuration(s)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// numberUnits has, by name, the integer flags that count bytes or seconds, with the parser for a value with a unit.
var numberUnits = map[string]func(string) (uint64, error){
	"block-size": config.ParseSize, "ttl": unsignedSeconds, "timelimit": unsignedSeconds, "maxruntime": unsignedSeconds,
}

func unsignedSeconds(text string) (uint64, error) {
	if d, err := config.ParseDuration(text); err == nil && d == 0 {
		return 0, nil
	}
	n, err := ParseSeconds(text)
	return uint64(n), err
}

// numberValue is the value of an integer flag that may also be written with a unit.
type numberValue struct {
	pflag.Value
	parse func(string) (uint64, error)
}

func (v numberValue) Set(s string) error {
	if v.Value.Set(s) == nil {
		return nil
	}
	if strings.ContainsAny(s, "\r\n") {
		return errLineBreak
	}
	n, err := v.parse(s)
	if err != nil {
		return err
	}
	return v.Value.Set(strconv.FormatUint(n, 10))
}

// listValue is the value of a flag that may be repeated.
type listValue struct {
	textValue
	pflag.SliceValue
}

// Set implements pflag.Value. In a comma-separated list a line break separates items too: pflag alone would
// read the first line and drop the others.
func (v listValue) Set(s string) error {
	if v.Type() != "stringSlice" || s == "" || IsBlank(s) && !v.mayBeEmpty {
		return v.textValue.Set(s)
	}
	for line := range strings.FieldsFuncSeq(s, func(r rune) bool { return r == '\r' || r == '\n' }) {
		items, err := csv.NewReader(strings.NewReader(line)).Read()
		if err != nil {
			return err
		}
		if !v.mayBeEmpty && slices.ContainsFunc(items, IsBlank) {
			return errEmptyItem
		}
		if err := v.Value.Set(line); err != nil {
			return err
		}
	}
	return nil
}

// FlagError rewords the error of a flag's value, for which package pflag would quote Go's parsers.
func FlagError(err error) error {
	invalid, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok {
		return err
	}
	cause, kind := invalid.Unwrap().Error(), strings.TrimSuffix(invalid.GetFlag().Value.Type(), "Slice")
	switch {
	case errors.Is(err, strconv.ErrRange):
		cause = "the number is too large"
	case errors.Is(err, strconv.ErrSyntax):
		cause = cmp.Or(map[string]string{"bool": "must be true or false", "float64": "must be a number", "int": "must be a whole number"}[kind], "must be a whole number, 0 or more")
	case strings.HasPrefix(cause, "time: "):
		cause = "must be a time with a unit, such as 30s, 5m or 2h"
	case errors.As(err, new(*csv.ParseError)):
		cause = "must be a list with commas between its values, and without quotes inside a value"
	}
	return cmderr.Usagef("invalid --%s %q: %s", invalid.GetFlag().Name, invalid.GetValue(), cause)
}

// secondsValue is the value of a flag for a setting that is stored in whole seconds. It keeps the text as it was
// typed, for the event log.
type secondsValue struct {
	text string
	zero string // the only text that may stand for 0
}

func (*secondsValue) Type() string { return "time" }

func (v *secondsValue) String() string { return v.text }

func (v *secondsValue) Set(text string) error {
	if _, err := ParseSeconds(text); err != nil && (v.zero == "" || text != v.zero) {
		return err
	}
	v.text = strings.TrimSpace(text)
	return nil
}
