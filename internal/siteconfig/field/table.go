package field

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Fields lists rows of one or more tables.
type Fields []*Field

// Table describes the records of type T.
type Table[T any] struct{ Fields }

// NewTable returns the table whose rows point into the given record. It panics if a row does not.
func NewTable[T any](rows func(*T) Fields) Table[T] {
	record := new(T)
	t := Table[T]{rows(record)}
	for _, f := range t.Fields {
		f.record, f.value = reflect.TypeFor[T](), reflect.ValueOf(f.Var).Elem()
		if !f.locate(reflect.ValueOf(record).Elem(), nil, "") {
			panic(fmt.Sprintf("field: the row %q does not point into a %v", f.Help, f.record))
		}
		if f.Default != nil {
			f.value.Set(reflect.ValueOf(f.Default).Convert(f.value.Type()))
		}
		f.Type = cmp.Or(f.Type, f.deriveType())
	}
	return t
}

// locate searches a struct and its nested structs for Var, and sets the index, the key and the unit.
func (f *Field) locate(v reflect.Value, index []int, prefix string) bool {
	for i := range v.NumField() {
		member, at := v.Field(i), append(slices.Clip(index), i)
		key, unit := KeyOf(v.Type().Field(i))
		if member.Type() == f.value.Type() && member.UnsafeAddr() == f.value.UnsafeAddr() {
			if f.index, f.Unit = at, cmp.Or(f.Unit, unit); key != "" {
				f.key = prefix + key
			}
			return true
		}
		if member.Kind() == reflect.Struct && f.locate(member, at, strings.TrimPrefix(prefix+key+".", ".")) {
			return true
		}
	}
	return false
}

// of returns the setting in a record.
func (f *Field) of(record any) reflect.Value {
	return reflect.ValueOf(record).Elem().FieldByIndex(f.index)
}

// New returns a record with the default settings and the given changes.
func (t Table[T]) New(c Changes) *T {
	record := new(T)
	for _, f := range t.Fields {
		f.of(record).Set(f.value)
	}
	return t.Apply(record, c)
}

// Apply makes the changes that concern this table in a record, and returns the record.
func (t Table[T]) Apply(record *T, c Changes) *T {
	for _, f := range t.Fields {
		if v, ok := c[f]; ok {
			f.of(record).Set(v)
		}
	}
	return record
}

// Texts returns the settings of a record, by the flags that change them.
func (t Table[T]) Texts(record *T) map[string]string {
	texts := map[string]string{}
	for _, f := range t.OfSet() {
		texts[f.Flag] = f.format(f.of(record))
	}
	return texts
}

// Only returns the table without the rows for other flags than the given ones.
func (t Table[T]) Only(flags ...string) Table[T] {
	return Table[T]{slices.DeleteFunc(slices.Clone(t.Fields), func(f *Field) bool { return f.Flag != "" && !slices.Contains(flags, f.Flag) })}
}

// OfCreate returns the rows for the flags of a command that creates an object.
func (fs Fields) OfCreate() Fields { return fs.flagsWithout(SetOnly) }

// OfSet returns the rows for the flags of a command that changes an object.
func (fs Fields) OfSet() Fields { return fs.flagsWithout(CreateOnly) }

func (fs Fields) flagsWithout(t Trait) Fields {
	return slices.DeleteFunc(slices.Clone(fs), func(f *Field) bool { return f.Flag == "" || f.Has(t) })
}

// Concerns reports whether one of the rows has a new value.
func (fs Fields) Concerns(c Changes) bool {
	return slices.ContainsFunc(fs, func(f *Field) bool { return c[f].IsValid() })
}

// ByFlag returns the first row with a flag, or nil.
func (fs Fields) ByFlag(flag string) *Field {
	if i := slices.IndexFunc(fs, func(f *Field) bool { return f.Flag == flag }); i >= 0 {
		return fs[i]
	}
	return nil
}

// Changes has new values for some settings. Its zero value changes nothing.
type Changes map[*Field]reflect.Value

// Add parses and validates the text of a setting. The error continues the sentence "invalid NAME VALUE: ".
func (c Changes) Add(f *Field, text string) error {
	word := strings.TrimSpace(text)
	if text == "" && f.Has(Clearable) || f.Zero != "" && (word == f.Zero || !f.IsList() && strings.EqualFold(word, f.Zero)) {
		c[f] = reflect.Zero(f.value.Type())
		return nil
	}
	v, err := f.parse(text)
	if err == nil && f.Check != nil {
		err = f.Check(v.Interface())
	}
	if err == nil {
		c[f] = v
	}
	return cause(err)
}

// Has reports whether one of the flags has a new value.
func (c Changes) Has(flags ...string) bool {
	for f := range c {
		if slices.Contains(flags, f.Flag) {
			return true
		}
	}
	return false
}
