package address

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

func TestFallAndRiseDecideWhenACheckCounts(t *testing.T) {
	for _, c := range []struct {
		unproven        bool
		results, failed string // x is a failure
	}{
		{false, "xx.xxx.x..x", ".....xxxx.."},
		{true, "x..xx", "xx..."},
		{true, ".xx", "..."},
	} {
		state, failed := checkState{unproven: c.unproven}, ""
		for _, r := range c.results {
			state.record(checkTiming{fall: 3, rise: 2}, map[rune]error{'x': errors.New("x")}[r])
			failed += map[bool]string{true: "x", false: "."}[state.failure != ""]
		}
		if failed != c.failed {
			t.Errorf("the results %s give %s, want %s", c.results, failed, c.failed)
		}
	}
}

func TestAProgramSetsItsOwnTiming(t *testing.T) {
	c := checks{dir: t.TempDir()}
	for text, want := range map[string]struct {
		timing checkTiming
		err    string
	}{
		"exit 0":                     {programTiming, ""},
		"echo no answer >&2; exit 7": {programTiming, "http: exit status 7: no answer"},
		"# ashlar: interval=30s timeout=20s\n# Ashlar: fall=10 rise=2\r": {checkTiming{30 * time.Second, 20 * time.Second, 10, 2}, ""},
		"# ashlar: timeout=100ms\nexec tail -f /dev/null":                {checkTiming{5 * time.Second, 100 * time.Millisecond, 3, 1}, "deadline exceeded"},
		"# ashlar: fall=0":      {programTiming, `http: invalid setting "fall=0"`},
		"# ashlar: timeout=20":  {programTiming, "use a duration"},
		"# ashlar: intervall=1": {programTiming, "unknown setting"},
	} {
		timing, err := c.check(t.Context(), writeProgram(t, c.dir, "http", text, 0o755))
		if timing != want.timing || (err == nil) != (want.err == "") || err != nil && !strings.Contains(err.Error(), want.err) {
			t.Errorf("%q has the timing %v and the result %v, want %v", text, timing, err, want)
		}
	}
}

func TestChecksFollowTheirDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), checksDir)
	writeProgram(t, dir, "readme", "exit 1", 0o644) // not executable, so not a check
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := checks{dir: dir}
		go c.run(ctx, func() bool { return true }, func() <-chan struct{} { return nil })
		expect := func(after time.Duration, want string) {
			t.Helper()
			clock.Sleep(ctx, clock.Real, after)
			synctest.Wait()
			if got := c.failed(); (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("the checks report %q, want %q", got, want)
			}
		}
		expect(time.Second, "")
		http := writeProgram(t, dir, "http", "# ashlar: interval=30s fall=4\nexit 7", 0o755)
		expect(90*time.Second, "")
		expect(10*time.Second, "exit status 7")
		if err := os.Remove(http); err != nil {
			t.Fatal(err)
		}
		expect(programTiming.interval, "")
		writeProgram(t, dir, "http", "exit 0", 0o777)
		expect(programTiming.interval, "other users can modify it")
	})
}

func FuzzParseTiming(f *testing.F) {
	f.Add("#!/bin/sh\n# ashlar: interval=30s timeout=1d fall=10 rise=2\n")
	f.Fuzz(func(t *testing.T, text string) {
		timing, _ := parseTiming(text) // the timing is used after an error too
		if min(timing.interval, timing.timeout) < checkTimeMin || min(timing.fall, timing.rise) < 1 {
			t.Errorf("%q has the timing %v", text, timing)
		}
	})
}
