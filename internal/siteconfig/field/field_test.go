package field

import (
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"
)

type limits struct {
	Rate    uint32 `json:"rate"`
	BurstMS uint64 `json:"burst_ms"`
}

type named struct {
	Name string `json:"name"`
}

type record struct {
	named
	Limits limits        `json:"limits"`
	On     bool          `json:"on"`
	Color  string        `json:"color,omitempty"`
	Tags   []string      `json:"tags"`
	Count  uint8         `json:"count"`
	Every  int64         `json:"every_seconds"`
	After  time.Duration `json:"after"`
	Note   string        `json:"-"`
}

var table = NewTable(func(r *record) Fields {
	return Fields{
		{Var: &r.Name, Is: Required, Check: Valid(func(s string) error {
			if s == "" {
				return errors.New("must not be empty")
			}
			return nil
		})},
		{Var: &r.Limits.Rate, Flag: "rate", Type: Size, Zero: "0"},
		{Var: &r.Limits.BurstMS, Flag: "burst", Unit: time.Millisecond},
		{Var: &r.On, Flag: "on"},
		{Var: &r.On, Flag: "state", Is: CreateOnly, Choices: []string{"up", "down"}, Syntax: Custom(
			func(on bool) string { return map[bool]string{true: "up", false: "down"}[on] },
			func(s string) (bool, error) { return s == "up", nil })},
		{Var: &r.Color, Flag: "color", Default: "none", Choices: []string{"red", "green", "blue"}},
		{Var: &r.Tags, Flag: "tags", Is: Clearable, Zero: "any"},
		{Var: &r.Count, Flag: "count", Default: 3},
		{Var: &r.Every, Flag: "every", Zero: "never"},
		{Var: &r.After, Flag: "after"},
		{Var: &r.Note, Flag: "note", Is: SetOnly},
	}
})

func TestKeysAndTypesComeFromTheRecord(t *testing.T) {
	var got []string
	for _, f := range table.Fields {
		got = append(got, f.Key()+":"+string(f.Type))
	}
	want := "name:text limits.rate:size limits.burst_ms:duration on:bool on:text color:text tags:list count:number every:duration after:duration :text"
	if strings.Join(got, " ") != want {
		t.Errorf("got %s", got)
	}
}

func TestChangesKeepTheOtherSettings(t *testing.T) {
	c := Changes{}
	for flag, text := range map[string]string{"rate": "1536 KiB", "burst": "1.5s", "state": "UP", "tags": "a\nAny", "every": "36h", "color": "Red"} {
		if err := c.Add(table.ByFlag(flag), text); err != nil {
			t.Fatalf("%s: %v", flag, err)
		}
	}
	want := record{Limits: limits{1536 << 10, 1500}, On: true, Color: "red", Tags: []string{"a", "Any"}, Count: 3, Every: 36 * 3600}
	if got := table.New(c); !reflect.DeepEqual(*got, want) {
		t.Errorf("a new record is %+v", got)
	}
	want.Count, want.Note = 0, "kept"
	if got := table.Apply(&record{Note: "kept"}, c); !reflect.DeepEqual(*got, want) || !c.Has("count", "rate") || c.Has("count") {
		t.Errorf("a changed record is %+v", got)
	}
	texts := map[string]string{"rate": "1536KiB", "burst": "1.5s", "on": "true", "color": "red", "tags": "a\nAny", "count": "0", "every": "1d12h", "after": "", "note": "kept"}
	if got := table.Texts(&want); !maps.Equal(got, texts) {
		t.Errorf("the texts are %q", got)
	}
}

func TestAWordOrAnEmptyTextClearsASetting(t *testing.T) {
	for _, x := range [][2]string{{"tags", ""}, {"tags", "any"}, {"every", " Never"}, {"rate", "0"}} {
		c, f := Changes{}, table.ByFlag(x[0])
		if err := c.Add(f, x[1]); err != nil || !c[f].IsZero() {
			t.Errorf("%q: %v, %v", x, c[f], err)
		}
	}
	if texts := table.Texts(&record{}); texts["every"] != "never" || texts["rate"] != "" || texts["tags"] != "" {
		t.Errorf("the texts are %q", texts)
	}
}

func TestAnInvalidTextChangesNothing(t *testing.T) {
	for _, x := range [][3]string{
		{"note", "", "the value is empty"},
		{"color", "none", "must be red, green or blue"},
		{"on", "perhaps", "must be true or false"},
		{"count", "256", "too large"},
		{"count", "99999999999999999999", "too large"},
		{"count", "-1", "must not be negative"},
		{"count", "1.5", "must be a whole number"},
		{"rate", "99999999999999999999", "too large"},
		{"every", "1000y", "too large"},
		{"every", "-1h", "must not be negative"},
		{"rate", "4GiB", "too large"},
		{"rate", "much", "must be a number of bytes"},
		{"every", "1500ms", "multiple of 1s"},
		{"every", "7", "such as 30s or 7d, or never"},
	} {
		c := Changes{}
		if err := c.Add(table.ByFlag(x[0]), x[1]); err == nil || !strings.Contains(err.Error(), x[2]) || len(c) > 0 {
			t.Errorf("%q: %v", x, err)
		}
	}
}

func TestValidateAcceptsTheDefaultUnlessTheSettingIsRequired(t *testing.T) {
	name, color := table.Fields[0], table.ByFlag("color")
	if err := color.Validate(reflect.ValueOf("none")); err != nil {
		t.Error(err)
	}
	for f, want := range map[*Field]string{name: `invalid name "": must not be empty`, color: `invalid color "": must be none, red, green or blue`} {
		if err := f.Validate(reflect.ValueOf("")); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
