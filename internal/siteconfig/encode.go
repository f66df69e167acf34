package siteconfig

import (
	"encoding"
	"encoding/base64"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// table is an item in the form in which it is written and compared.
type table struct {
	settings []setting
	lists    []list
}

// setting is a dotted key with a value, both in TOML.
type setting struct{ key, value string }

// list is an array of tables, such as the LUNs of a target. The first setting identifies a table.
type list struct {
	key    string
	tables []table
}

// encode returns the settings of a struct that differ from their defaults, and those that always selects.
func encode(v reflect.Value, always func(key string) bool) (t table) {
	standard := defaultOf(v.Type())
	for _, f := range membersOf(v.Type()) {
		value := v.FieldByIndex(f.index)
		if always(f.key) || !reflect.DeepEqual(value.Interface(), standard.FieldByIndex(f.index).Interface()) {
			t.add(f.key, f, value)
		}
	}
	return t
}

func (t *table) add(key string, f member, v reflect.Value) {
	if v = reflect.Indirect(v); !v.IsValid() || (v.Kind() == reflect.Slice || v.Kind() == reflect.String) && v.Len() == 0 {
		return
	}
	switch {
	case v.Kind() == reflect.Map:
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
		for _, k := range keys {
			t.settings = append(t.settings, setting{key + "." + quoteKey(k.String()), literal(member{}, v.MapIndex(k))})
		}
	case isTable(v.Type()):
		for _, s := range encode(v, func(string) bool { return false }).settings {
			t.settings = append(t.settings, setting{key + "." + s.key, s.value})
		}
	case v.Kind() == reflect.Slice && isTable(v.Type().Elem()):
		l, first := list{key: key}, membersOf(v.Type().Elem())[0].key
		for i := range v.Len() {
			l.tables = append(l.tables, encode(v.Index(i), func(key string) bool { return key == first }))
		}
		t.lists = append(t.lists, l)
	default:
		t.settings = append(t.settings, setting{key, literal(f, v)})
	}
}

func isTable(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// write appends the table as TOML. header is its first line.
func (t *table) write(b *strings.Builder, name, header, indent string) {
	fmt.Fprintf(b, "\n%s%s\n", indent, header)
	for _, s := range t.settings {
		fmt.Fprintf(b, "%s%s = %s\n", indent, s.key, s.value)
	}
	for _, l := range t.lists {
		for _, element := range l.tables {
			element.write(b, name+"."+l.key, "[["+name+"."+l.key+"]]", indent+"  ")
		}
	}
}

// flatten returns all settings, with keys such as luns[1].source for those in lists.
func (t *table) flatten() []setting {
	all := slices.Clone(t.settings)
	for _, l := range t.lists {
		for _, element := range l.tables {
			settings := element.flatten()
			for _, s := range settings {
				all = append(all, setting{fmt.Sprintf("%s[%s].%s", l.key, settings[0].value, s.key), s.value})
			}
		}
	}
	return all
}

// literal returns a value in TOML.
func literal(f member, v reflect.Value) string {
	switch value := v.Interface().(type) {
	case encoding.TextMarshaler:
		text, _ := value.MarshalText() // addresses have no errors
		return quote(string(text))
	case []byte:
		return quote(base64.StdEncoding.EncodeToString(value))
	}
	switch {
	case v.Kind() == reflect.String:
		return quote(v.String())
	case v.Kind() == reflect.Slice:
		elements := make([]string, v.Len())
		for i := range elements {
			elements[i] = literal(f, v.Index(i))
		}
		return "[" + strings.Join(elements, ", ") + "]"
	case f.unit != 0:
		return quote(field.FormatDuration(time.Duration(v.Int()) * f.unit))
	case v.CanUint():
		return unsignedLiteral(v.Uint(), f.size)
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	}
	return strconv.FormatBool(v.Bool())
}

func unsignedLiteral(n uint64, size bool) string {
	if int64(n) < 0 { // TOML has no such integer
		return quote(strconv.FormatUint(n, 10))
	}
	if size && n != 0 && n%1024 == 0 {
		return quote(field.FormatSize(n))
	}
	return strconv.FormatUint(n, 10)
}

// binaryKey is the only key of an inline table that stands for a text that is not UTF-8.
const binaryKey = "base64"

// quote returns the most readable TOML for a text.
func quote(s string) string {
	plain := !strings.ContainsFunc(s, func(r rune) bool { return r == '\'' || !unicode.IsPrint(r) && r != '\n' })
	switch {
	case !utf8.ValidString(s):
		return fmt.Sprintf("{ %s = %q }", binaryKey, base64.StdEncoding.EncodeToString([]byte(s)))
	case plain && strings.Contains(s, "\n"):
		return "'''\n" + s + "'''"
	case plain && strings.ContainsAny(s, `"\`):
		return "'" + s + "'"
	}
	return escape(s)
}

// escape returns a basic string of TOML.
func escape(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case strings.ContainsRune("\"\\\n\r\t", r):
			b.WriteString(strconv.Quote(string(r))[1:3])
		case unicode.IsPrint(r):
			b.WriteRune(r)
		default:
			fmt.Fprintf(&b, `\U%08X`, r)
		}
	}
	return `"` + b.String() + `"`
}

var bareKey = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

func quoteKey(key string) string {
	if bareKey.MatchString(key) {
		return key
	}
	return escape(key)
}
