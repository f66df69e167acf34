package siteconfig

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// The settings of an item are the JSON fields of its Go type, so the file has the same names as the output
// of -json. Their defaults, checks and other properties are in the tables of package schema.

// member is a setting of a struct type.
type member struct {
	key   string
	index []int
	// unit is the length of 1 in a duration, and 0 in any other setting.
	unit time.Duration
	size bool         // the setting is a number of bytes
	row  *field.Field // nil in a nested struct without a table
}

var memberCache sync.Map // from reflect.Type to []member

// membersOf returns the settings of a struct type, including those of embedded structs.
func membersOf(t reflect.Type) []member {
	if cached, ok := memberCache.Load(t); ok {
		return cached.([]member)
	}
	var all []member
	for _, f := range reflect.VisibleFields(t) {
		key, unit := field.KeyOf(f)
		m := member{key: key, index: f.Index, unit: unit}
		if key == "" {
			continue
		}
		if m.row = rowOf(t, key); m.row != nil {
			m.size = m.row.Type == field.Size
		}
		if m.row == nil || !m.row.Has(field.State) {
			all = append(all, m)
		}
	}
	memberCache.Store(t, all)
	return all
}

// rowOf returns the row for a setting of a struct type, or of the type that it embeds first. It is nil if there is none.
func rowOf(t reflect.Type, key string) *field.Field {
	if i := slices.IndexFunc(schema.All, func(f *field.Field) bool { return f.Record() == t && f.Key() == key }); i >= 0 {
		return schema.All[i]
	}
	if first := t.Field(0); first.Anonymous {
		return rowOf(first.Type, key)
	}
	return nil
}

// defaultOf returns a struct whose settings are all omitted.
func defaultOf(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	for _, m := range membersOf(t) {
		if m.row != nil {
			v.FieldByIndex(m.index).Set(m.row.DefaultValue())
		}
	}
	return v
}

// validate runs the checks of the tables on a struct, and on the structs in it.
func validate(v reflect.Value) (err error) {
	switch {
	case v.Kind() == reflect.Slice && isTable(v.Type().Elem()):
		for i := 0; i < v.Len() && err == nil; i++ {
			err = validate(v.Index(i))
		}
	case isTable(v.Type()):
		for _, m := range membersOf(v.Type()) {
			if err == nil && m.row != nil {
				err = m.row.Validate(v.FieldByIndex(m.index))
			}
			if err == nil {
				err = validate(v.FieldByIndex(m.index))
			}
		}
	}
	return err
}
