package siteconfig

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// change gives every setting in v another value than it has, and collects the records with a table.
func change(v reflect.Value, records map[reflect.Type]bool) {
	switch to := v.Addr().Interface().(type) {
	case *netip.Addr:
		*to = netip.MustParseAddr("192.0.2.1")
		return
	case *netip.Prefix:
		*to = netip.MustParsePrefix("192.0.2.1/24")
		return
	case *time.Time:
		*to = time.Unix(7, 0).UTC()
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for _, m := range membersOf(v.Type()) {
			if change(v.FieldByIndex(m.index), records); m.row != nil {
				records[m.row.Record()] = true
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		change(v.Elem(), records)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		change(v.Index(0), records)
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"a": "b"}))
	case reflect.String:
		v.SetString(v.String() + "x")
	case reflect.Bool:
		v.SetBool(!v.Bool())
	default:
		field.SetNumber(v, 7)
	}
}

// roundTrip changes every setting of an item, writes the item, and reads it again.
func (k *kind[T]) roundTrip(t *testing.T, records map[reflect.Type]bool) {
	v := defaultOf(reflect.TypeFor[T]())
	change(v, records)
	if !slices.ContainsFunc(membersOf(v.Type()), func(m member) bool { return m.row != nil }) {
		t.Errorf("%s has no table in schema.All", k.name)
	}
	want := v.Addr().Interface().(*T)
	if got := reread(t, k, want); !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", k.name, got, want)
	}
}

func TestEverySettingOfEveryTableSurvivesTheFile(t *testing.T) {
	records := map[reflect.Type]bool{}
	for _, k := range kinds {
		k.(interface {
			roundTrip(*testing.T, map[reflect.Type]bool)
		}).roundTrip(t, records)
	}
	for _, f := range schema.All {
		if f.Key() != "" && !records[f.Record()] {
			t.Errorf("no kind of item has the setting %s of %v", f.Key(), f.Record())
		}
	}
}

func TestAFileGetsTheChecksOfTheTables(t *testing.T) {
	for file, want := range map[string]string{
		`pool = [{ name = "q", domain = "moon" }]`:                `invalid domain "moon": must be disk, node or rack`,
		`pool = [{ name = "q", repair_after = "1ms" }]`:           `invalid repair_after "1ms": must be at least 1s`,
		`pool = [{ name = "q r" }]`:                               `invalid name "q r"`,
		`tier = [{ pool = "p", code = "2+1", labels = ["a/b"] }]`: `invalid label "a/b"`,
	} {
		f, err := Parse("site.toml", []byte(file))
		if err != nil {
			t.Fatal(err)
		}
		st := threeByTwo()
		p := &planner{live: &cluster{status: st}, disks: st.Disks}
		for _, k := range []section{poolKind, tierKind} {
			if err := k.plan(t.Context(), p, f.items[k.info().name]); err != nil {
				t.Fatal(err)
			}
		}
		if len(p.changes) != 1 || !strings.Contains(p.changes[0].Error, want) {
			t.Errorf("%s: %+v", file, p.changes)
		}
	}
}
