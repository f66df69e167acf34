package figures

import (
	"io"
	"math"
	"strings"
	"testing"
)

func TestOnlyALossBeyondTheNoiseIsARegression(t *testing.T) {
	steady := []float64{100, 104, 96, 101, 99, 103, 97, 102}
	for _, c := range []struct {
		name, unit string
		now        []float64
		rounds     int
		regressed  bool
	}{
		{"a lower rate", "MiB/s", []float64{80, 85, 82, 81, 84, 83}, 6, true},
		{"a longer time", "s", []float64{120, 125, 122, 121, 124, 123}, 6, true},
		{"a rate of zero", "iops", []float64{0, 0, 0, 0, 0, 0}, 6, true},
		{"a lower rate with one lucky round", "MiB/s", []float64{80, 85, 82, 98, 84, 83, 81}, 7, true},
		{"a shorter time", "s", []float64{50, 51, 52}, 3, false},
		{"a small loss", "MiB/s", []float64{93, 94, 95}, 3, false},
		{"overlapping values", "MiB/s", []float64{50, 60, 102}, 3, false},
		{"three unlucky rounds", "MiB/s", []float64{80, 85, 82, 110}, 4, false},
		{"a less busy machine", "%", []float64{50, 51, 52}, 3, false},
	} {
		var r Results
		rounds := 0
		measure := func([]string) error {
			r.Add("now", []Figure{{"figure", c.unit, c.now[rounds]}})
			r.Add("before", []Figure{{"figure", c.unit, steady[rounds]}})
			rounds++
			return nil
		}
		for range roundsMin {
			_ = measure(nil)
		}
		err := r.CheckRegressions(io.Discard, []Pair{{"now", "before"}}, measure)
		if (err != nil) != c.regressed || rounds != c.rounds {
			t.Errorf("%s: got %v after %d rounds, want a regression: %v, after %d rounds", c.name, err, rounds, c.regressed, c.rounds)
		}
	}
}

func TestTooFewRoundsAreReportedAndNotJudged(t *testing.T) {
	var r Results
	r.Add("now", []Figure{{"rate", "iops", 1}})
	r.Add("before", []Figure{{"rate", "iops", 100}})
	var out strings.Builder
	if err := r.CheckRegressions(&out, []Pair{{"now", "before"}}, nil); err != nil || !strings.Contains(out.String(), "not checked") {
		t.Errorf("printed %q and returned %v", out.String(), err)
	}
}

func TestTheChanceOfWinsCountsTheOrdersOfTheValues(t *testing.T) {
	for _, c := range []struct {
		m, n, wins int
		want       float64
	}{{3, 3, 0, 1.0 / 20}, {3, 3, 2, 4.0 / 20}, {3, 3, 9, 1}, {2, 5, 1, 2.0 / 21}, {7, 7, 3, 7.0 / 3432}} {
		if got := chanceOfWins(c.m, c.n, c.wins); math.Abs(got-c.want) > 1e-12 {
			t.Errorf("%d and %d values, %d wins: got %v, want %v", c.m, c.n, c.wins, got, c.want)
		}
	}
}
