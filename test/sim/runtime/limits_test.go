package main

import (
	"go/parser"
	"go/token"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/sim/limits"
)

// A constant that is renamed fails here, before the simulation is built.
func TestEveryLimitBecomesAVariable(t *testing.T) {
	changed, err := variableLimits("../../..")
	if err != nil {
		t.Fatal(err)
	}
	bound := 0
	for name, text := range changed {
		if _, err := parser.ParseFile(token.NewFileSet(), name, text, 0); err != nil {
			t.Error(err)
		}
		bound += strings.Count(text, "simlimits.Bind(")
	}
	if bound != len(limits.All) {
		t.Errorf("%d of %d limits are bound", bound, len(limits.All))
	}
}
