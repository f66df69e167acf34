package groupsim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	from     = flag.Uint64("from", 1, "the first seed, or 0 for new seeds")
	seeds    = flag.Uint64("seeds", 100, "the number of seeds")
	duration = flag.Duration("for", 0, "run seeds for this long instead")
	shrink   = flag.Bool("shrink", true, "shrink the schedule of a seed that fails")
	failures = flag.Int("failures", 1, "stop after this many seeds have failed")
	schedule = flag.String("schedule", "", "run the schedule in this file, and print its events")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // each run leaves only garbage
	os.Exit(m.Run())
}

func add(total *Counts, c Counts) {
	for i, sum := 0, reflect.ValueOf(total).Elem(); i < sum.NumField(); i++ {
		if f := sum.Field(i); f.CanInt() {
			f.SetInt(f.Int() + reflect.ValueOf(c).Field(i).Int())
		}
	}
}

func TestRandomSchedules(t *testing.T) {
	runs, total := runSeeds(t, Generate, *seeds)
	if runs >= 500 && (total.Operations < 100*runs || total.Faults < 3*runs) {
		t.Errorf("a seed has %d operations and %d faults on average, expected at least 100 and 3", total.Operations/runs, total.Faults/runs)
	}
}

// An upgrade takes about five times as long as another seed.
func TestRandomUpgrades(t *testing.T) { runSeeds(t, GenerateUpgrade, (*seeds+4)/5) }

func runSeeds(t *testing.T, generate func(seed uint64) Schedule, count uint64) (runs int, total Counts) {
	t.Helper()
	first, start := *from, time.Now()
	if first == 0 {
		first = 1 + rand.Uint64N(1<<31)
	}
	var mu sync.Mutex
	var failed []uint64
	next, undecidable := first, 0
	take := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if len(failed) >= *failures || *duration == 0 && next-first == count || *duration > 0 && time.Since(start) > *duration {
			return 0, false
		}
		next++
		return next - 1, true
	}
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for seed, ok := take(); ok; seed, ok = take() {
				counts, err := Run(generate(seed), nil)
				mu.Lock()
				if add(&total, counts); err != nil {
					t.Errorf("seed %d: %v", seed, err)
					failed = append(failed, seed)
				}
				undecidable += min(counts.Accepted+counts.Salvaged, 1)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	runs = int(next - first)
	t.Logf("%d seeds from %d in %v. An administrator accepted a loss in %d. Totals: %+v", runs, first, time.Since(start).Round(time.Second), undecidable, total)
	if len(failed) > 0 {
		short := Shrink(generate(failed[0]), func(s Schedule) bool {
			if !*shrink {
				return false
			}
			_, err := Run(s, nil)
			return err != nil
		})
		_, err := Run(short, nil)
		t.Errorf("save this schedule, and run it with -schedule FILE:\n%v\n%v", short, err)
	}
	return runs, total
}

func TestOneSchedule(t *testing.T) {
	if *schedule == "" {
		t.Skip("it needs -schedule")
	}
	text, err := os.ReadFile(*schedule)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Parse(string(text))
	if err == nil && len(s.Steps) == 0 {
		s = Generate(s.Seed)
	}
	if err == nil {
		_, err = Run(s, os.Stdout)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheTextOfAScheduleRepeatsItsRun(t *testing.T) {
	for seed := range uint64(30) {
		var first, second strings.Builder
		s := Generate(seed)
		parsed, err := Parse(s.String())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(&first, fmt.Sprint(Run(s, &first)))
		fmt.Fprintln(&second, fmt.Sprint(Run(parsed, &second)))
		if first.String() != second.String() {
			t.Errorf("the runs of seed %d differ", seed)
		}
	}
}
