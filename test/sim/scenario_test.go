//go:build simruntime

package sim

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
)

var (
	scaleFlag    = flag.String("scale", "", "run these scenarios: small, large, or names separated by commas")
	scenarioFlag = flag.String("scenario", "", "run this scenario alone, in this process")
)

// largeTimeout is the real time after which a large scenario counts as hung.
const largeTimeout = 3 * time.Hour

func TestScenariosOnHardDisksMeetTheirTargets(t *testing.T) {
	wanted := strings.Split(*scaleFlag, ",")
	var names []string
	var children errgroup.Group
	children.SetLimit(*jobsFlag)
	ran := false
	for _, s := range Scenarios {
		size, timeout := "small", childTimeout
		if s.Large {
			size, timeout = "large", largeTimeout
		}
		if names = append(names, s.Name); !slices.Contains(wanted, size) && !slices.Contains(wanted, s.Name) {
			continue
		}
		ran = true
		children.Go(func() error {
			out, err := runChild(timeout, "-test.run=^TestOneScenario$", "-scenario="+s.Name, "-log="+*logFlag)
			if err != nil {
				t.Errorf("%s: %v\n%s\nagain: scripts/sim.sh -scale %[1]s -log FILE", s.Name, err, out)
			} else {
				fmt.Printf("%s:\n%s\n", s.Name, out)
			}
			return nil
		})
	}
	_ = children.Wait() // they report their own errors
	if !ran {
		t.Errorf("no scenario %q; there are small, large, %s", *scaleFlag, strings.Join(names, ", "))
	}
}

// TestOneScenario is the child's side, like TestOneSeed.
func TestOneScenario(t *testing.T) {
	i := slices.IndexFunc(Scenarios, func(s Scenario) bool { return s.Name == *scenarioFlag })
	if i < 0 {
		t.Skip("run by TestScenariosOnHardDisksMeetTheirTargets, once for each scenario")
	}
	logs := output(t, *logFlag)
	runtime.MemProfileRate = 0
	cryptotest.SetGlobalRandom(t, 1)
	settleHeap()
	synctest.Test(t, func(*testing.T) {
		seedRuntime(1, false)
		err := Scenarios[i].Run(logs, os.Stdout)
		if err = errors.Join(err, logs.end()); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		os.Exit(0)
	})
}
