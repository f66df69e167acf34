package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// surely is in how many runs each of these comes to pass at least once, by the word that
// stands for it in the first line of a run.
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
	"damaged":   {20, "a chunk was damaged"},
	"destroyed": {70, "faults destroyed the last copy of a block"},
	"stripes":   {30, "a chunk was encoded at the end"},
	"disasters": {30, "a failure domain was destroyed while the status said ok"},

	"unpublished": {100, "an image was unpublished while its initiator had unanswered writes"},
	"handovers":   {70, "an attached image moved to a newer guest"},
}

// counts has the rare events and the exemptions of a run, by name.
type counts map[string]int

var (
	countLines = regexp.MustCompile(`(?m)^(seed \d+: hash \w+|\texemptions for ).*`)
	countWords = regexp.MustCompile(` ([a-z][a-z0-9-]*) (\d+)\b`)
)

// parseCounts reads the counts in the output of a run.
func parseCounts(out string) counts {
	c := counts{}
	for _, line := range countLines.FindAllString(out, -1) {
		for _, w := range countWords.FindAllStringSubmatch(line, -1) {
			c[w[1]], _ = strconv.Atoi(w[2]) // it has only digits
		}
	}
	return c
}

// formatExemptions returns a line for the known faults and one for the other rows. It omits rows that c lacks.
func formatExemptions(c counts) []string {
	var faults, rules []string
	for _, e := range exemptions {
		if n, ok := c[e.name]; ok && e.fault != "" {
			faults = append(faults, fmt.Sprint(e.name, " ", n))
		} else if ok {
			rules = append(rules, fmt.Sprint(e.name, " ", n))
		}
	}
	return []string{"exemptions for known faults: " + strings.Join(faults, ", "), "exemptions for rules of the failure model: " + strings.Join(rules, ", ")}
}

// exemptionLines describes the exemptions that have applied in this process.
func exemptionLines() string {
	c := counts{}
	for _, e := range exemptions {
		if n := e.hits.Load(); n > 0 {
			c[e.name] = int(n)
		}
	}
	return "\t" + strings.Join(formatExemptions(c), "\n\t") + "\n"
}

// summarize returns the totals of all exemptions and rare events, including zeros.
func summarize(runs []counts) []string {
	total := counts{}
	for _, run := range runs {
		for _, e := range exemptions {
			total[e.name] += run[e.name]
		}
		for word := range surely {
			total[word] += min(run[word], 1)
		}
	}
	var events []string
	for _, word := range sortedKeys(surely) {
		events = append(events, fmt.Sprint(word, " ", total[word]))
	}
	return append(formatExemptions(total), "runs with rare events: "+strings.Join(events, ", "))
}

// totalsSlack multiplies the limits of surely for accumulated counts. These are checked after every
// search, so chance alone would otherwise reach a limit from time to time.
const totalsSlack = 2

// checkRareEvents returns an error for each event that is overdue after the runs. The file, if it has
// a name, keeps the number of runs since each event from one search to the next.
func checkRareEvents(runs []counts, file string) error {
	var overdue error
	add := func(since counts, slack int) {
		for _, word := range sortedKeys(surely) {
			for _, run := range runs {
				if since[word]++; run[word] > 0 {
					since[word] = 0
				}
			}
			if s, n := surely[word], since[word]; n >= len(runs) && n >= slack*s.in {
				overdue = errors.Join(overdue, fmt.Errorf("in none of the last %d runs %s: the workloads no longer reach this case", n, s.what))
			}
		}
	}
	if file == "" {
		add(counts{}, 1)
	} else if err := updateTotals(file, func(since counts) { add(since, totalsSlack) }); err != nil {
		return fmt.Errorf("cannot update the totals in %s: %w", file, err)
	}
	return overdue
}

// updateTotals changes the file atomically. Several searches may share it.
func updateTotals(file string, change func(since counts)) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	lock, err := os.Create(file + ".lock")
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	totals := struct {
		Since counts `json:"runs_since_last_seen"`
	}{counts{}}
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &totals)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	change(totals.Since)
	if b, err = json.MarshalIndent(totals, "", "\t"); err != nil {
		return err
	}
	if err := os.WriteFile(file+".tmp", b, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".tmp", file)
}

func TestShortSearchesTogetherNoticeAMissingEvent(t *testing.T) {
	file, run := filepath.Join(t.TempDir(), "totals.json"), counts{}
	for word := range surely {
		run[word] = 1
	}
	run["late"] = 0
	half := slices.Repeat([]counts{run}, surely["late"].in/2)
	if checkRareEvents(half, "") != nil || checkRareEvents(slices.Concat(half, half), "") == nil {
		t.Error("a search without totals does not apply the limit")
	}
	for search := 1; search <= 2*totalsSlack; search++ {
		if err := checkRareEvents(half, file); (err != nil) != (search == 2*totalsSlack) {
			t.Fatalf("search %d: %v", search, err)
		}
	}
	for _, late := range []int{1, 0} {
		run["late"] = late
		if err := checkRareEvents(half, file); err != nil {
			t.Errorf("after the event has occurred: %v", err)
		}
	}
}

func TestTotalsAddUpTheOutputOfRunsAndIncludeZeros(t *testing.T) {
	exS3ClockSkew.hits.Store(3)
	run := parseCounts("seed 7: hash 00ff events 9 locks 5 late 0\n" + exemptionLines() + "\tan error about late 4\n")
	got := strings.Join(summarize([]counts{run, run}), "\n")
	for _, want := range []string{" s3-clock-skew 6,", " torn-write 0,", " locks 2,", " late 0,"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from\n%s", want, got)
		}
	}
}
