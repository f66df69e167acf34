package groupsim

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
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
			s = newSim(Schedule{Replicas: part.Replicas, Seed: seed, Plain: true, Steps: part.Steps}, trace)
			defer s.close()
		}
		s.play(part.Steps[part.upgradeAt()+1:])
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
	for seed := *from; seed < *from+*seeds/2; seed++ {
		expectCounts(t, withFaults(Generate(seed), 1), "Losses=0 Unknown=0 Unreadable=0 Accepted=0")
	}
}

func TestAnUpgradeWithASingleFailureHasNoEffect(t *testing.T) {
	for seed := *from; seed < *from+*seeds/4; seed++ {
		s, want := stoppedCleanly(withFaults(GenerateUpgrade(seed), 1)), "Reverted=0 Unknown=0 Unreadable=0 Accepted=0"
		// Like the old release, the import reports a possible loss if the dirty marks or the catalog are gone.
		if !slices.ContainsFunc(s.Steps[:s.upgradeAt()], func(step Step) bool { return step.Kind == "lose-files" && step.Args[2]%2 == 0 }) {
			want += " Losses=0"
		}
		// Until the first comparison, the primary is the only in-sync replica.
		if i := s.upgradeAt() + 1; slices.ContainsFunc(s.Steps[i:], func(step Step) bool { return kindOf(step.Kind).fault }) {
			s.Steps = slices.Insert(s.Steps, i, Step{Delay: time.Second, Kind: "settle"})
		}
		expectCounts(t, s, want)
	}
}

func TestACleanUpgradeCopiesNothing(t *testing.T) {
	for seed := *from; seed < *from+*seeds/4; seed++ {
		s := stoppedCleanly(withFaults(GenerateUpgrade(seed), 0))
		s.Steps = slices.DeleteFunc(s.Steps[:s.upgradeAt()+1], func(step Step) bool { return step.Kind == "interrupt" })
		expectCounts(t, s, "Losses=0 Unknown=0 Unreadable=0 Accepted=0 Copied=0 Fetched=0")
	}
}

// withFaults returns a schedule for at least two replicas that has only its first single faults.
func withFaults(s Schedule, most int) Schedule {
	several, faults := []string{"stop-all", "damage-others", "accept", "roll-back"}, 0
	s.Replicas, s.Plain = max(s.Replicas, 2), true
	s.Steps = slices.DeleteFunc(s.Steps, func(step Step) bool {
		if !kindOf(step.Kind).fault || slices.Contains(several, step.Kind) {
			return kindOf(step.Kind).fault
		}
		faults++
		return faults > most
	})
	return s
}

// stoppedCleanly returns a schedule whose upgrade kills no node, and cuts no power.
func stoppedCleanly(s Schedule) Schedule {
	for i := range s.Steps {
		switch step := &s.Steps[i]; step.Kind {
		case "interrupt":
			step.Args[0] = 0
		case "upgrade":
			step.Args = [4]int{2: min(step.Args[2], 1000)}
		}
	}
	return s
}

func expectCounts(t *testing.T, s Schedule, pairs string) {
	t.Helper()
	counts, err := Run(s, nil)
	if err = errors.Join(err, expect(pairs, Counts{}, counts)); err != nil {
		t.Fatalf("%v\n%v", err, s)
	}
}
