package console

import (
	"strings"
	"testing"
)

func spelled(all []phrase) string {
	var b strings.Builder
	for _, p := range all {
		b.WriteString(p.Words)
		if p.Field != "" {
			b.WriteString("[" + p.Field + "]")
		}
		if p.Command != "" {
			b.WriteString("`" + p.Command + "`")
		}
	}
	return b.String()
}

func TestErrorsNameTheFieldsOfTheirForm(t *testing.T) {
	fields := map[string]namedField{"bytes": {label: "Size"}, "object-lock": {label: "Lock", box: true}}
	for text, want := range map[string]string{
		`invalid --bytes "x": must be a size`:           `invalid [Size] "x": must be a size`,
		"--bytes requires --object-lock":                "[Size] requires [Lock]",
		"add --object-lock, or give --bytes":            "tick [Lock], or fill in [Size]",
		`cannot find "a --bytes" or main:/a--bytes`:     `cannot find "a --bytes" or main:/a--bytes`,
		"run `ashlar quota set --bytes 1`; add --other": "run `ashlar quota set --bytes 1`; add --other",
		"first: ashlar quota set --bytes 1; --bytes":    "first: ashlar quota set --bytes 1; [Size]",
	} {
		if got := spelled(explained(text, fields)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzAnErrorWithoutFieldsKeepsItsText(f *testing.F) {
	f.Add("add --x to `ashlar a --b` \"--c\"")
	f.Fuzz(func(t *testing.T, text string) {
		if got := spelled(explained(text, nil)); got != text {
			t.Errorf("got %q", got)
		}
	})
}
