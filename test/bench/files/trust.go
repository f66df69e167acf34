package main

import (
	"strings"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// Targets that show what the protection of the wire costs: a cluster of a binary that knows
// no TLS, and one that encrypts data.
const (
	before    = "before"
	encrypted = "encrypted"
)

// trustBars are the least that must be left of a figure of before.
func trustBars(figure string) []figures.Bar {
	bar := func(subject string, least float64) figures.Bar {
		return figures.Bar{Figure: figure, Pair: figures.Pair{Subject: subject, Other: before}, Least: least}
	}
	switch work, _, _ := strings.Cut(figure, "_"); work {
	case "mount": // is no speed
		return nil
	case "seq":
		return []figures.Bar{bar(self, 0.85), bar(encrypted, 0.6)}
	case "create", "rename", "unlink", "stat", "ls", "find", "rm": // move no data
		return []figures.Bar{bar(self, 0.95)}
	}
	return []figures.Bar{bar(self, 0.85)}
}
