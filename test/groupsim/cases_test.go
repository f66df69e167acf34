package groupsim

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// expect compares the counts since an earlier time with pairs such as "Reads=1".
func expect(pairs string, before, after Counts) (err error) {
	for pair := range strings.FieldsSeq(pairs) {
		name, want, _ := strings.Cut(pair, "=")
		if got := reflect.ValueOf(after).FieldByName(name).Int() - reflect.ValueOf(before).FieldByName(name).Int(); fmt.Sprint(got) != want {
			err = errors.Join(err, fmt.Errorf("%s is %d, expected %s", name, got, want))
		}
	}
	return err
}

func runCase(text string, seed uint64, trace *strings.Builder) error {
	var s *sim
	var before Counts
	for line := range strings.Lines(text) {
		if pairs, ok := strings.CutPrefix(line, "expect"); ok {
			if err := errors.Join(s.err, expect(pairs, before, s.counts)); err != nil {
				return fmt.Errorf("%s%w", line, err)
			}
			before = s.counts
			continue
		}
		part, err := Parse(line)
		if err != nil {
			return err
		}
		if s == nil {
			s = newSim(Schedule{Replicas: part.Replicas, Seed: seed, Plain: true}, trace)
			defer s.close()
		}
		s.play(part.Steps)
	}
	s.finish()
	return s.err
}

func TestCases(t *testing.T) {
	text, err := os.ReadFile("testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range strings.Split(string(text), "\n== ")[1:] {
		name, text, _ := strings.Cut(c, "\n")
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(8) {
				var trace strings.Builder
				if err := runCase(text, seed, &trace); err != nil {
					if testing.Verbose() {
						t.Log(trace.String())
					}
					t.Fatalf("seed %d (-v shows the events): %v", seed, err)
				}
			}
		})
	}
}

// A reported loss, an unknown outcome and an unreadable block each need at least two failures.
func TestASingleFailureHasNoEffect(t *testing.T) {
	several := []string{"stop-all", "damage-others", "accept", "roll-back"}
	for seed := *from; seed < *from+*seeds/2; seed++ {
		s, faults := Generate(seed), 0
		s.Replicas, s.Plain = max(s.Replicas, 2), true
		s.Steps = slices.DeleteFunc(s.Steps, func(step Step) bool {
			if !kindOf(step.Kind).fault || slices.Contains(several, step.Kind) {
				return kindOf(step.Kind).fault
			}
			faults++
			return faults > 1
		})
		counts, err := Run(s, nil)
		if err = errors.Join(err, expect("Losses=0 Unknown=0 Unreadable=0 Accepted=0", Counts{}, counts)); err != nil {
			t.Fatalf("%v\n%v", err, s)
		}
	}
}
