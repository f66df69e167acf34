package schema

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

func TestEveryFieldOfARecordHasARow(t *testing.T) {
	keys := map[reflect.Type][]string{}
	for _, f := range All {
		outer, _, _ := strings.Cut(f.Key(), ".")
		keys[f.Record()] = append(keys[f.Record()], outer)
	}
	for record, known := range keys {
		for _, f := range reflect.VisibleFields(record) {
			if key, _ := field.KeyOf(f); key != "" && !slices.Contains(known, key) {
				t.Errorf("the table of %v has no row for %s", record, f.Name)
			}
		}
	}
}

func TestEveryRowHasANameAndHelp(t *testing.T) {
	for _, f := range All {
		if f.Key()+f.Flag == "" || f.Help == "" || f.Flag != "" && (f.Type == field.Nested || f.Has(field.State)) {
			t.Errorf("%v has the invalid row %+v", f.Record(), f)
		}
	}
}

func TestAShareShowsItsParametersAsTheFlagsThatSetThem(t *testing.T) {
	want := &Parameters{
		ShareRule:   admin.ShareRule{To: []string{"10.0.0.0/8"}, Squash: admin.SquashRoot, Encrypt: true},
		TimeMachine: true, TimeMachineSize: "4096", Others: map[string]string{"invalid users": "eve"},
	}
	s := &admin.Share{Name: "s", Volume: "main", Mode: admin.ShareDurable, Options: want.Options()}
	if err := s.Confine(want.ShareRule); err != nil {
		t.Fatal(err)
	}
	if got := ParametersOf(s); !reflect.DeepEqual(got, want) || s.Options["invalid users"] != "root eve" {
		t.Errorf("the options %q give %+v", s.Options, got)
	}
}
