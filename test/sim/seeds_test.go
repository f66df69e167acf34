//go:build simruntime

package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

var (
	fromFlag    = flag.Uint64("from", 1, "first seed")
	runsFlag    = flag.Uint64("runs", 0, "how many seeds; 0 for as many as the time allows")
	timeFlag    = flag.Duration("for", time.Minute, "how long to go on without -runs")
	shortenFlag = flag.Bool("shorten", true, "look for fewer faults with which a seed still fails")
	jobsFlag    = flag.Int("jobs", 2, "runs at a time")
	totalsFlag  = flag.String("totals", "", "JSON file that counts the runs since each rare event, across searches")
)

// TestMain switches the collector off, which does not know the memory that
// this runtime gives to threads, and lets time go on in the parent, which is
// not in a bubble; until then it stands still (test/sim/runtime).
func TestMain(m *testing.M) {
	debug.SetGCPercent(-1)
	flag.Parse()
	if *seedFlag == 0 && *scenarioFlag == "" {
		seedRuntime(1, false)
		// This runtime never takes a processor away from a system call, so each wait for a child
		// occupies one. The goroutines that read the children's output need another.
		runtime.GOMAXPROCS(*jobsFlag + 1)
	}
	os.Exit(m.Run())
}

// childTimeout is the real time after which a run counts as hung.
const childTimeout = 15 * time.Minute

// child runs one seed in a process of its own, with a schedule from a file if it has a name.
// Its environment and the number of its arguments are always the same, as for a seed that
// scripts/sim.sh runs alone: they move what the run allocates, and the order of a few things
// follows from where they are.
func child(seed uint64, dir, schedule string) (string, error) {
	return runChild(childTimeout, "-test.run=^TestOneSeed$", fmt.Sprintf("-seed=%d", seed),
		"-dir="+filepath.Join(dir, fmt.Sprint(seed)), "-schedule="+schedule, "-log=", "-events=",
		"-with="+*withFlag, "-without="+*withoutFlag, "-commit="+*commitFlag)
}

// machineMemory is locked by a run that needs all of it.
var machineMemory sync.RWMutex

// runChild runs this test binary. A run collects no garbage, so two long ones can exhaust the memory. The run
// that the kernel then kills has no result, and is repeated alone.
func runChild(timeout time.Duration, args ...string) (string, error) {
	machineMemory.RLock()
	out, err := runProcess(timeout, args)
	machineMemory.RUnlock()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		return out, err
	}
	fmt.Printf("the run %s was killed, probably for lack of memory; repeating it alone\n", args[1])
	machineMemory.Lock()
	defer machineMemory.Unlock()
	return runProcess(timeout, args)
}

// runProcess runs this test binary in the environment that a deterministic run needs.
func runProcess(timeout time.Duration, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c := exec.CommandContext(ctx, "/proc/self/exe", args...) // another build may have replaced the file
	c.Args[0] = os.Args[0]
	c.Env = []string{"GOMAXPROCS=1", "GOGC=off", "GODEBUG=profstackdepth=0"}
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	c.WaitDelay = time.Minute
	out, err := c.CombinedOutput()
	if ctx.Err() != nil {
		err = fmt.Errorf("no end after %v", timeout)
	}
	return string(out), err
}

var hashLine = regexp.MustCompile(`hash [0-9a-f]{16} events \d+ ops \d+ answered \d+ `)

// I-1 to I-8 and I-10: whole clusters under faults.
func TestSeeds(t *testing.T) {
	dir := resultsDir(t)
	end := time.Now().Add(*timeFlag)
	var mu sync.Mutex
	next, outputs, failed := *fromFlag, map[uint64]string{}, map[uint64]bool{}
	take := func() (uint64, bool) {
		mu.Lock()
		defer mu.Unlock()
		if *runsFlag > 0 && next >= *fromFlag+*runsFlag || *runsFlag == 0 && time.Now().After(end) {
			return 0, false
		}
		next++
		return next - 1, true
	}
	var wg sync.WaitGroup
	for range *jobsFlag {
		wg.Go(func() {
			for seed, ok := take(); ok; seed, ok = take() {
				out, err := child(seed, dir, "")
				mu.Lock()
				if outputs[seed], failed[seed] = out, err != nil; len(outputs)%100 == 0 {
					fmt.Printf("%d runs, seeds %d to %d\n", len(outputs), *fromFlag, next-1)
				}
				mu.Unlock()
				if err != nil {
					t.Errorf("seed %d: %v; again: %s\n%s", seed, err, command(seed, ""), tail(out))
					if *shortenFlag {
						t.Log(shorten(seed, dir, out))
					}
				}
				if seed == *fromFlag {
					checkRepeats(t, seed, dir, out)
				}
			}
		})
	}
	wg.Wait()
	if len(outputs) == 0 {
		t.Fatal("no run fitted in the time")
	}
	var all, passed []counts
	for _, seed := range sortedKeys(outputs) {
		c := parseCounts(outputs[seed])
		if all = append(all, c); !failed[seed] {
			passed = append(passed, c)
		}
	}
	t.Logf("report: simulated seeds %d to %d at commit %s, the first one twice", *fromFlag, next-1, *commitFlag)
	for _, line := range summarize(all) {
		t.Log("report: " + line)
	}
	if *withFlag+*withoutFlag == "" { // forced features change how often the events occur
		if err := checkRareEvents(passed, *totalsFlag); err != nil {
			t.Error(err)
		}
	}
}

// command returns the command that runs a seed alone, with a schedule from a file if it has a name.
func command(seed uint64, schedule string) string {
	commit, dirty := strings.CutSuffix(*commitFlag, "-dirty")
	s := fmt.Sprintf("scripts/sim.sh -at %s -seed %d", commit, seed)
	if dirty {
		s = fmt.Sprintf("scripts/sim.sh -seed %d", seed)
	}
	for _, option := range [][2]string{{"with", *withFlag}, {"without", *withoutFlag}, {"schedule", schedule}} {
		if option[1] != "" {
			s += fmt.Sprintf(" -%s %s", option[0], option[1])
		}
	}
	if dirty {
		s += " # at commit " + commit + " with uncommitted changes"
	}
	return s
}

// resultsDir is where histories that are wrong are explained; it stays if
// something is.
func resultsDir(t *testing.T) string {
	if *dirFlag != "" {
		return *dirFlag
	}
	dir, err := os.MkdirTemp("", "ashlar-sim-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			os.RemoveAll(dir)
		}
	})
	return dir
}

func tail(out string) string {
	const most = 8 << 10
	if len(out) > most {
		return out[:most/2] + "\n...\n" + out[len(out)-most/2:]
	}
	return out
}

// shorten looks for fewer faults with which a seed still fails: it leaves out
// one after the other, from the last. It returns what is left.
func shorten(seed uint64, dir, out string) string {
	_, text, ok := strings.Cut(out, "schedule:\n")
	if !ok {
		return "it did not come to its end; the schedule is the seed's"
	}
	schedule, err := ReadSchedule(strings.NewReader(strings.TrimSuffix(text, "FAIL\n")))
	if err != nil {
		return "its schedule does not read: " + err.Error()
	}
	name := filepath.Join(dir, fmt.Sprintf("schedule-%d", seed))
	fails := func(s Schedule) bool {
		if err := writeSchedule(name, s); err != nil {
			return false
		}
		_, err := child(seed, filepath.Join(dir, "shorter"), name)
		return err != nil
	}
	for i := len(schedule) - 1; i >= 0; i-- {
		shorter := append(append(Schedule(nil), schedule[:i]...), schedule[i+1:]...)
		if fails(shorter) {
			schedule = shorter
		}
	}
	if err := writeSchedule(name, schedule); err != nil {
		return err.Error()
	}
	var b strings.Builder
	_ = schedule.Write(&b) // a Builder takes everything
	return fmt.Sprintf("it fails with these faults alone: %s\n%s", command(seed, name), b.String())
}

func writeSchedule(name string, s Schedule) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(s.Write(f), f.Close())
}

func TestTheSameSeedIsTheSameRun(t *testing.T) {
	dir := resultsDir(t)
	var wg sync.WaitGroup
	for job := range *jobsFlag {
		wg.Go(func() {
			for seed := *fromFlag + uint64(job); seed < *fromFlag+10; seed += uint64(*jobsFlag) {
				first, _ := child(seed, dir, "") // TestSeeds reports failures
				checkRepeats(t, seed, dir, first)
			}
		})
	}
	wg.Wait()
}

// checkRepeats runs a seed again, and compares the hash of all events with that in the first run's output.
func checkRepeats(t *testing.T, seed uint64, dir, first string) {
	second, err := child(seed, dir, "")
	switch a, b := hashLine.FindString(first), hashLine.FindString(second); {
	case b == "":
		t.Errorf("seed %d: the second run did not finish: %v; again: %s\n%s", seed, err, command(seed, ""), tail(second))
	case a != b:
		t.Errorf("seed %d does not repeat: %q and %q; again: %s", seed, a, b, command(seed, ""))
	}
}
