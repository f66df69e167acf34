package forms

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/report"
)

func TestConsoleSaysThatOneMasterIsNoRedundancy(t *testing.T) {
	m := makeUp(3, 3, "a")
	var st report.Status
	err := json.Unmarshal(m.status, &st)
	if err == nil {
		st.Health, st.Problems, st.Masters = "ok", nil, st.Masters[:1]
		m.status, err = json.Marshal(st)
	}
	if err != nil {
		t.Fatal(err)
	}
	page := m.open(t)("/")
	for _, want := range []string{"Health: </span>ok, but no redundancy<", "One failure can lose data: only one master"} {
		if !strings.Contains(page, want) {
			t.Errorf("the overview lacks %q:\n%s", want, page)
		}
	}
}
