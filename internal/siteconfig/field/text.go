package field

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
)

func (f *Field) deriveType() Type {
	t := f.value.Type()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	_, hasText := f.Var.(interface{ MarshalText() ([]byte, error) })
	switch zero := reflect.Zero(t); {
	case f.Syntax.parse != nil, hasText, t.Kind() == reflect.String:
		return Text
	case f.Unit != 0:
		return Duration
	case t.Kind() == reflect.Bool:
		return Bool
	case zero.CanInt(), zero.CanUint():
		return Number
	case t == reflect.TypeFor[[]string]():
		return List
	}
	return Nested
}

// format returns the text of a value. A setting that is not in use has an empty text, unless it is a number
// with a word for that.
func (f *Field) format(v reflect.Value) string {
	switch {
	case f.Syntax.format != nil:
		return f.Syntax.format(v.Interface())
	case f.IsList():
		return strings.Join(v.Interface().([]string), "\n")
	case f.Type == Text, f.Type == Bool, f.Type == Number && (f.Zero == "" || !v.IsZero()):
		return fmt.Sprint(v.Interface())
	case v.IsZero():
		return strings.TrimPrefix(f.Zero, "0")
	}
	n := v.Convert(reflect.TypeFor[uint64]()).Uint()
	if f.Type == Size {
		return FormatSize(n)
	}
	return FormatDuration(time.Duration(n) * f.Unit)
}

func (f *Field) parse(text string) (reflect.Value, error) {
	v := reflect.New(f.value.Type()).Elem()
	switch {
	case text == "":
		return v, errors.New("the value is empty")
	case f.isChoice():
		i := slices.IndexFunc(f.Choices, func(c string) bool { return strings.EqualFold(c, text) })
		if i < 0 {
			return v, mustBe(f.Choices)
		}
		text = f.Choices[i]
	}
	switch {
	case f.Syntax.parse != nil:
		value, err := f.Syntax.parse(text)
		return reflect.ValueOf(value), err
	case f.IsList():
		v.Set(reflect.ValueOf(strings.Split(text, "\n")))
	case f.Type == Text:
		v.SetString(text)
	case f.Type == Bool:
		b, err := strconv.ParseBool(text)
		if v.SetBool(b); err != nil {
			return v, mustBe([]string{"true", "false"})
		}
	default:
		return v, f.parseNumber(text, v)
	}
	return v, nil
}

func (f *Field) parseNumber(text string, v reflect.Value) error {
	if strings.HasPrefix(strings.TrimSpace(text), "-") {
		return errors.New("must not be negative")
	}
	n, err := strconv.ParseUint(text, 10, 64)
	expected := "a whole number"
	switch f.Type {
	case Size:
		n, err = config.ParseSize(text)
		expected = "a number of bytes, with or without a unit such as MiB"
	case Duration:
		var d time.Duration
		if d, err = config.ParseDuration(text); err == nil && d%f.Unit != 0 {
			return fmt.Errorf("must be a multiple of %v", f.Unit)
		}
		n, expected = uint64(d/f.Unit), "a time with a unit, such as 30s or 7d"
	}
	switch {
	case errors.Is(err, strconv.ErrRange), errors.Is(err, config.ErrTooLarge), err == nil && !SetNumber(v, n):
		return errors.New("the number is too large")
	case err != nil && strings.TrimPrefix(f.Zero, "0") != "":
		return fmt.Errorf("must be %s, or %s", expected, f.Zero)
	case err != nil:
		return errors.New("must be " + expected)
	}
	return nil
}

// SetNumber assigns n to an integer of any size, and reports whether it fits.
func SetNumber(v reflect.Value, n uint64) bool {
	switch {
	case v.CanUint() && !v.OverflowUint(n):
		v.SetUint(n)
	case v.CanInt() && int64(n) >= 0 && !v.OverflowInt(int64(n)):
		v.SetInt(int64(n))
	default:
		return false
	}
	return true
}

// isChoice reports whether the text of a value must be one of the Choices.
func (f *Field) isChoice() bool { return f.Choices != nil && !f.Has(Open) && !f.IsList() }

// Validate checks a value of a configuration file. Its error names the key.
func (f *Field) Validate(v reflect.Value) (err error) {
	if reflect.DeepEqual(v.Interface(), f.value.Interface()) && !f.Has(Required) {
		return nil
	}
	if f.Check != nil {
		err = cause(f.Check(v.Interface()))
	}
	if f.isChoice() && !slices.Contains(f.Choices, f.format(v)) {
		choices := f.Choices
		if d := f.DefaultText(); d != "" && !slices.Contains(choices, d) {
			choices = append([]string{d}, choices...)
		}
		err = mustBe(choices)
	}
	if err != nil {
		return fmt.Errorf("invalid %s %q: %w", f.key, strings.ReplaceAll(f.format(v), "\n", ","), err)
	}
	return nil
}

// cause removes the operation and the value from the error of a parser, because the caller names them.
func cause(err error) error {
	if e, ok := errors.AsType[*ashlar.Error](err); ok && e.Err != nil {
		return e.Err
	}
	return err
}

func mustBe(choices []string) error { return errors.New("must be " + OneOf(choices)) }

// OneOf joins words as in "disk, node or rack".
func OneOf(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " or " + words[last]
	}
	return strings.Join(words, "")
}

// FormatSize returns a number of bytes with the largest unit that needs no rounding, such as 1536MiB.
func FormatSize(n uint64) string {
	units := []string{"", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && n != 0 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return strconv.FormatUint(n, 10) + units[0]
}

// FormatDuration returns a text such as 1d12h.
func FormatDuration(d time.Duration) (text string) {
	for _, u := range []struct {
		name   string
		length time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}} {
		if d >= u.length {
			text, d = text+strconv.FormatInt(int64(d/u.length), 10)+u.name, d%u.length
		}
	}
	if d != 0 || text == "" {
		text += d.String()
	}
	return text
}

// FormatTime formats a time in the local zone, and the zero time as "never".
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format(time.DateTime)
}

// ParseTime reads a date, with or without a time of day.
func ParseTime(text string, zone *time.Location) (_ time.Time, ok bool) {
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// ParseNetwork parses a network, or an address as the network that has only that address.
func ParseNetwork(s string) (p netip.Prefix, ok bool) {
	p, err := netip.ParsePrefix(s)
	if a, aerr := netip.ParseAddr(s); aerr == nil {
		p, err = a.Unmap().Prefix(a.Unmap().BitLen())
	}
	return p.Masked(), err == nil && !p.Addr().Is4In6()
}
