// Package figures collects what benchmarks measure of several subjects in one
// run, prints medians and ratios, and reports missed targets and regressions.
//
// Results are used by one goroutine.
package figures

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Figure is one measured number. Rates are better when higher; seconds ("s"),
// microseconds ("us") and "MiB" when lower.
type Figure struct {
	Name  string
	Unit  string
	Value float64
}

// Median returns the median of at least one value.
func Median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// Results are the values of every figure by subject.
type Results struct {
	order []Figure // names and units, in order of first appearance
	vals  map[string]map[string][]float64
}

// Add notes figures of a subject.
func (r *Results) Add(subject string, figs []Figure) {
	if r.vals == nil {
		r.vals = map[string]map[string][]float64{}
	}
	for _, f := range figs {
		if r.vals[f.Name] == nil {
			r.vals[f.Name] = map[string][]float64{}
			r.order = append(r.order, f)
		}
		r.vals[f.Name][subject] = append(r.vals[f.Name][subject], f.Value)
	}
}

// Empty tells whether nothing was measured.
func (r *Results) Empty() bool { return len(r.order) == 0 }

// Values returns what was measured.
func (r *Results) Values(figure, subject string) []float64 { return r.vals[figure][subject] }

func lowerIsBetter(unit string) bool { return unit == "s" || unit == "us" || unit == "MiB" }

// ratio is how many times better a is than b.
func ratio(unit string, a, b float64) float64 {
	if lowerIsBetter(unit) {
		a, b = b, a
	}
	if b == 0 {
		return 0
	}
	return a / b
}

// Ratio is how many times better the median of one subject is than that of
// another; ok is false if one of them has none.
func (r *Results) Ratio(figure, subject, other string) (times float64, ok bool) {
	a, b := r.vals[figure][subject], r.vals[figure][other]
	if len(a) == 0 || len(b) == 0 {
		return 0, false
	}
	i := slices.IndexFunc(r.order, func(f Figure) bool { return f.Name == figure })
	return ratio(r.order[i].Unit, Median(a), Median(b)), true
}

func number(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// Pair is a subject and another that it is compared with.
type Pair struct{ Subject, Other string }

// Print writes a Markdown table: the median (least..most) of each subject, then
// how many times better the first of each pair is.
func (r *Results) Print(w io.Writer, subjects []string, pairs []Pair) {
	fmt.Fprintf(w, "| figure | unit | %s |", strings.Join(subjects, " | "))
	for _, p := range pairs {
		fmt.Fprintf(w, " %s/%s |", p.Subject, p.Other)
	}
	fmt.Fprintf(w, "\n|---|---|%s\n", strings.Repeat("--:|", len(subjects)+len(pairs)))
	for _, f := range r.order {
		fmt.Fprintf(w, "| %s | %s |", f.Name, f.Unit)
		by := r.vals[f.Name]
		for _, t := range subjects {
			if v := by[t]; len(v) > 0 {
				fmt.Fprintf(w, " %s (%s..%s) |", number(Median(v)), number(slices.Min(v)), number(slices.Max(v)))
			} else {
				fmt.Fprint(w, " |")
			}
		}
		for _, p := range pairs {
			if times, ok := r.Ratio(f.Name, p.Subject, p.Other); ok {
				fmt.Fprintf(w, " **%.2f** |", times)
			} else {
				fmt.Fprint(w, " |")
			}
		}
		fmt.Fprintln(w)
	}
}

// Bar is the least that a figure of a subject must be, as a multiple of that of
// another.
type Bar struct {
	Figure string
	Pair
	Least float64
}

// Missed returns the bars that were not reached, worst first.
func (r *Results) Missed(bars []Bar) []string {
	type miss struct {
		text string
		by   float64
	}
	var out []miss
	for _, b := range bars {
		if got, ok := r.Ratio(b.Figure, b.Subject, b.Other); ok && got < b.Least {
			out = append(out, miss{fmt.Sprintf("%s: %s is %.2f times %s, want %.3g", b.Figure, b.Subject, got, b.Other, b.Least), got / b.Least})
		}
	}
	slices.SortFunc(out, func(a, b miss) int { return cmp.Compare(a.by, b.by) })
	var text []string
	for _, m := range out {
		text = append(text, m.text)
	}
	return text
}

// Limit is the most that any value of a figure may be.
type Limit struct {
	Figure, Subject string
	Most            float64
}

// Exceeded returns the limits that were.
func (r *Results) Exceeded(limits []Limit) (text []string) {
	for _, l := range limits {
		if v := r.vals[l.Figure][l.Subject]; len(v) > 0 && slices.Max(v) > l.Most {
			text = append(text, fmt.Sprintf("%s: %s is up to %s, want %s at most", l.Figure, l.Subject, number(slices.Max(v)), number(l.Most)))
		}
	}
	return text
}

// TargetsFlag defines the flag -bars, which every benchmark command has.
func TargetsFlag(strict *bool) {
	flag.BoolVar(strict, "bars", false, "exit with status 1 if a performance target is missed")
}

// Verdict reports the missed targets. They are an error only if strict is set. Otherwise a known
// miss would make every run fail and hide new failures.
func Verdict(w io.Writer, missed []string, strict bool) error {
	if len(missed) == 0 {
		return nil
	}
	text := fmt.Sprintf("%d targets missed:\n  %s", len(missed), strings.Join(missed, "\n  "))
	if strict {
		return errors.New(text)
	}
	fmt.Fprintln(w, "warning:", text)
	return nil
}
