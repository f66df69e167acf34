package main

import (
	"strings"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// unencrypted is the target that shows the cost of encryption: a cluster that only authenticates data.
const unencrypted = "unencrypted"

// trustBars returns the share of its unencrypted speed that a large transfer must keep.
func trustBars(figure string) []figures.Bar {
	if !strings.HasPrefix(figure, "seq_") {
		return nil
	}
	return []figures.Bar{{Figure: figure, Pair: figures.Pair{Subject: self, Other: unencrypted}, Least: 0.9}}
}
