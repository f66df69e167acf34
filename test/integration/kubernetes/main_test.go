//go:build integration && linux

package kubernetes

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

const repository = "../../.."

var (
	dist  = flag.String("dist", "", "the absolute path of the output of `make dist-csi`, which is otherwise built")
	tools = flag.String("tools", "", "the directory of the sidecars (default: the directory that scripts/csi-tools.sh prints)")
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(harness.Main(func() int {
		status, err := runIsolated(m)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return status
	}))
}

// runIsolated first builds everything that needs the network, and then runs the tests without it.
func runIsolated(m *testing.M) (int, error) {
	if inside, err := harness.Isolated(); err != nil {
		return 0, err
	} else if inside {
		return m.Run(), nil
	}
	if err := harness.Missing(harness.Root, "ip", "umoci", "openssl", "qemu-io", "nfs-cp"); err != nil {
		return 0, err
	}
	if *tools == "" {
		build := exec.Command(filepath.Join(repository, "scripts/csi-tools.sh"))
		build.Stderr = os.Stderr
		out, err := build.Output()
		if err != nil {
			return 0, err
		}
		*tools = strings.TrimSpace(string(out))
	}
	if *dist == "" {
		dir, err := os.MkdirTemp("", "ashlar-dist-")
		if err != nil {
			return 0, err
		}
		defer os.RemoveAll(dir)
		if err := harness.Exec(context.Background(), filepath.Join(repository, "packaging/csi/build.sh"), harness.Binary(), dir); err != nil {
			return 0, err
		}
		*dist = dir
	}
	return harness.ExitStatus(harness.Isolate(context.Background(), append(os.Args[1:], "-dist", *dist, "-tools", *tools)...).Run())
}

func TestKubernetes(t *testing.T) {
	s := install(t)
	run := func(name string, test func(*site)) {
		t.Run(name, func(t *testing.T) { test(s.in(t)) })
	}
	run("TheImageHasTheProgramsOfANode", testImage)
	run("TheServerAcceptsTheChart", testChart)
	run("TheExamplesOfTheManualWork", testManual)
	run("ABadParameterIsNamedInTheClaim", testBadParameter)
	for _, kind := range kinds {
		run("VolumesAttachExpandCloneAndRestore/"+kind, func(s *site) { testLifecycle(s, kind) })
	}
	run("ClaimsBindWhileTheDriverAndTheLeaderAreKilled", testFailures)
	run("TheThousandthClaimCostsAtMostTwiceTheTenth", testCost)
	s.checkPermissions()
}
