package records

import "testing"

func TestASettingIsRemovedIfItHasAValueAndTheNextRecordLacksIt(t *testing.T) {
	for _, test := range []struct{ stored, written, want string }{
		{`{"a":1,"b":true}`, `{"a":2,"b":false,"c":3}`, ""},
		{`{"a":1,"b":false,"c":0,"d":"","e":null,"f":[],"g":{}}`, `{"a":1}`, ""},
		{`{"a":1,"b":true}`, `{"a":1}`, "b"},
		{`{"a":1,"b":true}`, `{}`, "a"},
		{`{"a":1,"b":["x"]}`, `{"a":1}`, "b"},
		{`{"a":1,"b":{"c":1}}`, `{"a":1}`, "b"},
		{`{"a":{"b":1,"c":"x"}}`, `{"a":{"b":1}}`, "a.c"},
		{`{"a":{"b":1}}`, `{"a":{}}`, "a.b"},
		{`{"a":[{"b":1},{"b":2,"c":3}]}`, `{"a":[{"b":1},{"b":2}]}`, "a.c"},
		{`{"a":[{"b":1},{"b":2,"c":3}]}`, `{"a":[{"b":2,"c":3}]}`, ""},
		{`{"a":[{"b":1}]}`, `{"a":[]}`, ""},
		{`{"a":{"b":1}}`, `{"a":null}`, ""},
		{`{`, `{"a":1}`, ""},
	} {
		if got := removedSetting([]byte(test.stored), []byte(test.written)); got != test.want {
			t.Errorf("from %s to %s: got %q, want %q", test.stored, test.written, got, test.want)
		}
	}
}
