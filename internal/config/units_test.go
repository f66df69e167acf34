package config

import (
	"fmt"
	"strings"
	"testing"
)

// A value may be out of range for its setting, but it must be understood.
func TestEverySizeAndDurationSettingAcceptsUnits(t *testing.T) {
	values := map[string][2]string{"size": {"10Gi", "10Qi"}, "duration": {"7d", "7q"}}
	for _, s := range NodeSettings {
		pair, hasUnit := values[s.Type]
		if !hasUnit {
			continue
		}
		section, key, _ := strings.Cut(s.Key, ".")
		header := "[" + section + "]"
		if section == "disk" {
			header = "[[disk]]\npath = \"d2\""
		}
		for i, value := range pair {
			_, err := LoadServe(dir(t, "ashlar.toml", fmt.Sprintf("%s%s\n%s = %q\n", good, header, key, value)))
			if understood := err == nil || strings.Contains(err.Error(), "out of range"); understood != (i == 0) {
				t.Errorf("%s = %q: %v", s.Key, value, err)
			}
		}
	}
}
