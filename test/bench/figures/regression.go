package figures

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// A figure has regressed if its median is clearly worse and noise cannot explain the difference.
const (
	// regressionRatio is the fraction of the earlier median below which a difference matters.
	regressionRatio = 0.9
	// suspectChance and regressionChance are significance levels of the Mann-Whitney U test. Three
	// rounds can reach the first, and six the second. The second is low because a run has dozens of
	// figures.
	suspectChance    = 0.051
	regressionChance = 0.0015
	// roundsMin is the least number of rounds in which a figure can become suspect.
	roundsMin = 3
	// ExtraRoundsMax limits the rounds that confirm or clear suspect figures.
	ExtraRoundsMax = 5
)

// CheckRegressions returns an error that lists the figures in which the subject of a pair is worse
// than the other, beyond noise. It writes its progress and a good result to w.
//
// A few rounds cannot tell a regression from noise. So while a figure is suspect, CheckRegressions
// calls again, which must measure the named figures once more on both sides and Add the values.
func (r *Results) CheckRegressions(w io.Writer, pairs []Pair, again func(figures []string) error) error {
	if rounds := r.roundsCompared(pairs); rounds == 0 {
		return nil
	} else if rounds < roundsMin {
		fmt.Fprintf(w, "Regressions were not checked, because that needs at least %d rounds.\n", roundsMin)
		return nil
	}
	for range ExtraRoundsMax {
		var undecided []string
		for _, l := range r.losses(pairs, suspectChance) {
			if l.chance > regressionChance && !slices.Contains(undecided, l.figure) {
				undecided = append(undecided, l.figure)
			}
		}
		if len(undecided) == 0 {
			break
		}
		fmt.Fprintf(w, "Measuring again, to tell a regression from noise: %s\n", strings.Join(undecided, ", "))
		if err := again(undecided); err != nil {
			return err
		}
	}
	var lines []string
	for _, l := range r.losses(pairs, regressionChance) {
		lines = append(lines, fmt.Sprintf("%s: %s is %.2f times %s in %d rounds", l.figure, l.Subject, l.times, l.Other, len(r.Values(l.figure, l.Subject))))
	}
	if len(lines) > 0 {
		return fmt.Errorf("performance has regressed:\n  %s", strings.Join(lines, "\n  "))
	}
	fmt.Fprintln(w, "No figure has regressed beyond the noise.")
	return nil
}

// roundsCompared returns the most values that both sides of a pair have of any figure.
func (r *Results) roundsCompared(pairs []Pair) (rounds int) {
	for _, p := range pairs {
		for _, f := range r.order {
			rounds = max(rounds, min(len(r.Values(f.Name, p.Subject)), len(r.Values(f.Name, p.Other))))
		}
	}
	return rounds
}

// loss is a figure in which the subject of a pair is worse than the other.
type loss struct {
	Pair
	figure string
	times  float64
	chance float64 // that noise alone ranks the values at least this badly
}

// losses returns the clear losses whose chance is at most level.
func (r *Results) losses(pairs []Pair, level float64) (all []loss) {
	for _, p := range pairs {
		for _, f := range r.order {
			times, ok := r.Ratio(f.Name, p.Subject, p.Other)
			// A percentage describes the machine. It is neither better nor worse.
			if !ok || f.Unit == "%" || times >= regressionRatio {
				continue
			}
			now, before := r.Values(f.Name, p.Subject), r.Values(f.Name, p.Other)
			wins := 0
			for _, a := range now {
				for _, b := range before {
					if a == b || (a < b) == lowerIsBetter(f.Unit) {
						wins++
					}
				}
			}
			if chance := chanceOfWins(len(now), len(before), wins); chance <= level {
				all = append(all, loss{p, f.Name, times, chance})
			}
		}
	}
	return all
}

// chanceOfWins returns the probability that m values win at most the given number of their
// comparisons with n values of the same distribution. This is the one-sided Mann-Whitney U test.
func chanceOfWins(m, n, wins int) float64 {
	known := map[[3]int]float64{}
	var chance func(m, n, wins int) float64
	chance = func(m, n, wins int) float64 {
		if wins < 0 {
			return 0
		}
		if wins >= m*n {
			return 1
		}
		key := [3]int{m, n, wins}
		if _, ok := known[key]; !ok {
			// The best value of all is one of the m, which then wins n comparisons, or one of the n.
			known[key] = (float64(m)*chance(m-1, n, wins-n) + float64(n)*chance(m, n-1, wins)) / float64(m+n)
		}
		return known[key]
	}
	return chance(m, n, wins)
}
