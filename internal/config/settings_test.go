package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestEveryKeyIsDocumented(t *testing.T) {
	for _, file := range []struct {
		name     string
		format   any
		settings []Setting
	}{{"NodeSettings", serveFile{}, NodeSettings}, {"ClientSettings", clientFile{}, ClientSettings}} {
		all := keys(reflect.TypeOf(file.format), "")
		accepted := slices.DeleteFunc(slices.Clone(all), func(section string) bool {
			return slices.ContainsFunc(all, func(k string) bool { return strings.HasPrefix(k, section+".") })
		})
		var documented []string
		for _, s := range file.settings {
			documented = append(documented, s.Key)
			if s.Type == "" || s.Doc == "" {
				t.Errorf("%s: %s needs a type and a description", file.name, s.Key)
			}
		}
		slices.Sort(accepted)
		slices.Sort(documented)
		if diff := cmp.Diff(accepted, documented); diff != "" {
			t.Errorf("%s must list every key (-accepted +documented):\n%s", file.name, diff)
		}
	}
}
