package siteconfig

import (
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// The settings of an item are the JSON fields of its Go type, so the file has the same names as the output
// of -json, and a new field of a record is exported without a change here.

// field is a setting of a struct type.
type field struct {
	key   string
	index []int
	// unit is the length of 1 in a duration, and 0 in any other setting.
	unit time.Duration
	size bool // the setting is a number of bytes
}

// sizeKeys are the settings that are written with a unit such as GiB.
var sizeKeys = []string{"bandwidth", "bytes", "chunk_size", "repair_bandwidth", "size", "stripe_unit"}

var fieldCache sync.Map // from reflect.Type to []field

// fieldsOf returns the settings of a struct type, including those of embedded structs.
func fieldsOf(t reflect.Type) []field {
	if cached, ok := fieldCache.Load(t); ok {
		return cached.([]field)
	}
	var all []field
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" || name == "-" || slices.Contains(stateFields[t], name) {
			continue
		}
		setting := field{key: name, index: f.Index, size: slices.Contains(sizeKeys, name)}
		if key, ok := strings.CutSuffix(name, "_seconds"); ok {
			setting.key, setting.unit = key, time.Second
		} else if f.Type == reflect.TypeFor[time.Duration]() || f.Type == reflect.TypeFor[*time.Duration]() {
			setting.unit = time.Nanosecond
		}
		all = append(all, setting)
	}
	fieldCache.Store(t, all)
	return all
}

// defaultOf returns a struct whose settings are all omitted.
func defaultOf(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	if d, ok := defaults[t]; ok {
		v.Set(reflect.ValueOf(d))
	}
	return v
}
