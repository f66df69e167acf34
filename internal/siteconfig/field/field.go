// Package field describes the settings of a configurable object in a table, and reads and writes them as text.
// The flags, their help, the console's forms and the entries of the configuration file are derived from such
// tables. Package schema has the tables.
package field

import (
	"reflect"
	"strings"
	"time"
)

// Field is one row of a [Table].
type Field struct {
	// Var points to the setting in the record. Later rows with the same Var are other flags for that setting.
	Var any
	// Flag is the name of the flag and of the form's field. It is empty if an argument names the value, or if only
	// the configuration file has it.
	Flag string
	// Help describes the setting. A word in back quotes names the value in the usage of the flag.
	Help string
	// Is has the properties of the setting.
	Is Trait
	// Default is the value in a new record, unless that is zero.
	Default any
	// Omitted describes a default that is chosen when the object is created.
	Omitted string
	// Zero is a word that stands for the zero value, such as "none". An emptied field of a form gets it, unless
	// the setting is Kept.
	Zero string
	// Choices lists the valid values, or with Open the usual ones.
	Choices []string
	// Type is derived from Var, unless it is a size, a Repeated list, or the type of a Syntax other than Text.
	Type Type
	// Unit is the length of 1 in a duration. It is derived for a [time.Duration] and a JSON name that ends in _seconds.
	Unit time.Duration
	// Syntax replaces the usual text of the Type.
	Syntax Syntax
	// Check validates a value. It does not get the Zero word, an empty text, or the default in a file unless the
	// setting is Required.
	Check Check

	record reflect.Type
	index  []int         // of Var in the record
	key    string        // see Key
	value  reflect.Value // the default
}

// Trait is a set of properties of a setting.
type Trait uint16

// The traits.
const (
	Required   Trait = 1 << iota // every item of a configuration file has it
	Kept                         // it keeps its value if a file omits it; other settings return to their default
	Assigned                     // like Kept, but it is exported only if the cluster has given it a value
	Secret                       // like Kept, but it is never shown in a difference, and exported only on request
	Fixed                        // a file cannot change it
	State                        // the cluster maintains it, so it is no setting
	CreateOnly                   // only the command that creates the object has the flag
	SetOnly                      // only the command that changes the object has the flag
	Clearable                    // an empty text is the zero value; never for a setting that restricts access
	Open                         // other values than the Choices are valid too
)

// Type is the kind of text that a setting has.
type Type string

// The types. The text of a list has one item on each line.
const (
	Bool     Type = "bool"
	Number   Type = "number"
	Size     Type = "size"
	Duration Type = "duration"
	Text     Type = "text"
	List     Type = "list"     // on the command line, commas also separate its items
	Repeated Type = "repeated" // a list whose items may contain commas
	Nested   Type = "nested"   // a map, a struct or a list of structs, which has no text
)

// Has reports whether the setting has one of the traits.
func (f *Field) Has(t Trait) bool { return f.Is&t != 0 }

// Record returns the type of the record that has the setting.
func (f *Field) Record() reflect.Type { return f.record }

// Key returns the name of the setting in the configuration file, such as "limits.iops". It is empty if the
// record's JSON lacks the setting.
func (f *Field) Key() string { return f.key }

// IsList reports whether the setting has several items.
func (f *Field) IsList() bool { return f.Type == List || f.Type == Repeated }

// DefaultValue returns the setting of a new record.
func (f *Field) DefaultValue() reflect.Value { return f.value }

// DefaultText returns the text of Default, or "" if the row has none.
func (f *Field) DefaultText() string {
	if f.Default == nil {
		return ""
	}
	return f.format(f.value)
}

// KeyOf returns the key of a struct field in the configuration file, or "" if it has none. That is its name in JSON,
// without the suffix _seconds. unit is 0 unless the field is a duration.
func KeyOf(f reflect.StructField) (key string, unit time.Duration) {
	key, _, _ = strings.Cut(f.Tag.Get("json"), ",")
	if key == "-" {
		key = ""
	}
	if key, ok := strings.CutSuffix(key, "_seconds"); ok {
		return key, time.Second
	}
	if f.Type == reflect.TypeFor[time.Duration]() || f.Type == reflect.TypeFor[*time.Duration]() {
		return key, time.Nanosecond
	}
	return key, 0
}

// Syntax converts between a setting and its text.
type Syntax struct {
	format func(any) string
	parse  func(string) (any, error)
}

// Custom returns the syntax of a setting of type V.
func Custom[V any](format func(V) string, parse func(string) (V, error)) Syntax {
	return Syntax{func(v any) string { return format(v.(V)) }, func(s string) (any, error) { return parse(s) }}
}

// Check validates a setting. Its error continues the sentence "invalid NAME VALUE: ".
type Check func(any) error

// Valid returns the check of a setting of type V.
func Valid[V any](check func(V) error) Check {
	return func(v any) error { return check(v.(V)) }
}
