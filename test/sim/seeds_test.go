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
)

// TestMain switches the collector off, which does not know the memory that
// this runtime gives to threads, and lets time go on in the parent, which is
// not in a bubble; until then it stands still (test/sim/runtime).
func TestMain(m *testing.M) {
	debug.SetGCPercent(-1)
	flag.Parse()
	if *seedFlag == 0 && *scenarioFlag == "" {
		seedRuntime(1, false)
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
		"-with="+*withFlag, "-without="+*withoutFlag)
}

// runChild runs this test binary in the environment that a deterministic run needs.
func runChild(timeout time.Duration, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c := exec.CommandContext(ctx, os.Args[0], args...)
	c.Env = []string{"GOMAXPROCS=1", "GODEBUG=profstackdepth=0"}
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	c.WaitDelay = time.Minute
	out, err := c.CombinedOutput()
	if ctx.Err() != nil {
		err = fmt.Errorf("no end after %v", timeout)
	}
	return string(out), err
}

// surely is in how many runs each of these comes to pass at least once, by the word that
// stands for it in the last line of a run.
var surely = map[string]struct {
	in   int
	what string
}{
	"locks":     {20, "a lock was granted"},
	"replicas":  {1, "each replica was read alone"},
	"afresh":    {30, "names were read under a leader that was new to the client"},
	"takeovers": {30, "a gateway took an image over"},
	"late":      {250, "a gateway woke with a write that its initiator had sent again by another path"},
	"kept":      {150, "a reservation outlived a takeover and kept another's write away"},
	"resent":    {70, "a client of NFS sent a call again by another connection"},
	"rewritten": {70, "an NFS client resent uncommitted writes"},
	"outlived":  {70, "a lock of a client of NFS outlived its session"},
	"cached":    {120, "an NFS client read a delegated file from its cache"},
	"recalled":  {120, "a delegation was recalled"},
	"objects":   {30, "an object was changed"},
	"fenced":    {70, "the session of an S3 gateway ended after a client had given up a change"},
	"abandoned": {70, "an S3 gateway read a change after its client had hung up"},
	"snapshots": {30, "the counters in a volume snapshot were checked"},
	"rollbacks": {70, "a volume was rolled back"},
	"disasters": {30, "a failure domain was destroyed while the status said ok"},
}

var countWords = regexp.MustCompile(` ([a-z]+) ([1-9]\d*)\b`)

var hashLine = regexp.MustCompile(`hash [0-9a-f]{16} events \d+ ops \d+ answered \d+ `)

// I-1 to I-8 and I-10: whole clusters under faults.
func TestSeeds(t *testing.T) {
	dir := resultsDir(t)
	end := time.Now().Add(*timeFlag)
	var mu sync.Mutex
	next, done, seen := *fromFlag, 0, map[string]int{}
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
				for _, w := range countWords.FindAllStringSubmatch(lastLine(out), -1) {
					seen[w[1]]++
				}
				if done++; done%100 == 0 {
					fmt.Printf("%d runs, seeds %d to %d\n", done, *fromFlag, next-1)
				}
				mu.Unlock()
				if err != nil {
					t.Errorf("seed %d: %v\n%s\nagain: %s\n%s", seed, err, tail(out), command(seed), shorten(seed, dir, out))
				}
			}
		})
	}
	wg.Wait()
	fmt.Printf("%d runs, seeds %d to %d\n", done, *fromFlag, next-1)
	if done == 0 {
		t.Error("no run fitted in the time")
	}
	for _, word := range sortedKeys(surely) {
		s := surely[word]
		fmt.Printf("in %d %s\n", seen[word], s.what)
		if done >= s.in && seen[word] == 0 && *withFlag+*withoutFlag == "" {
			t.Errorf("in none of %d runs %s: the workload is not what it should be", done, s.what)
		}
	}
}

// command returns the command that runs a seed alone.
func command(seed uint64) string {
	s := fmt.Sprintf("scripts/sim.sh -seed %d", seed)
	if *withFlag != "" {
		s += " -with " + *withFlag
	}
	if *withoutFlag != "" {
		s += " -without " + *withoutFlag
	}
	return s
}

// lastLine returns what a run came to.
func lastLine(out string) string {
	line, _, _ := strings.Cut(out[max(0, strings.Index(out, ": hash ")):], "\n")
	return line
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
	const most = 4 << 10
	if len(out) > most {
		return out[:most/2] + "\n...\n" + out[len(out)-most/2:]
	}
	return out
}

// shorten looks for fewer faults with which a seed still fails: it leaves out
// one after the other, from the last. It returns what is left.
func shorten(seed uint64, dir, out string) string {
	if !*shortenFlag {
		return ""
	}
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
	return fmt.Sprintf("it fails with these faults alone: %s -schedule %s\n%s", command(seed), name, b.String())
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
				twice(t, seed, dir)
			}
		})
	}
	wg.Wait()
}

// twice runs a seed two times and compares the hashes of all events. Whether
// it fails is TestSeeds' business.
func twice(t *testing.T, seed uint64, dir string) {
	var lines [2]string
	for i := range lines {
		out, _ := child(seed, dir, "")
		if lines[i] = hashLine.FindString(out); lines[i] == "" {
			t.Errorf("seed %d: no hash in\n%s", seed, tail(out))
			return
		}
	}
	if lines[0] != lines[1] {
		t.Errorf("seed %d: two runs: %s and %s", seed, lines[0], lines[1])
	}
}
