//go:build simruntime

// The post-quantum key exchange would only cost time.
//go:debug tlsmlkem=0

package sim

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
)

var (
	seedFlag     = flag.Uint64("seed", 0, "run this seed alone, in this process")
	commitFlag   = flag.String("commit", "unknown", "the commit to name in a failure; scripts/sim.sh sets it")
	scheduleFlag = flag.String("schedule", "", "faults from this file, instead of the seed's")
	withFlag     = flag.String("with", "", "features and faults that every run has, separated by commas")
	withoutFlag  = flag.String("without", "", "features and faults that no run has; all: those that -with does not name")
	dirFlag      = flag.String("dir", "", "write what is wrong below this directory")
	logFlag      = flag.String("log", "", "write the logs of all processes to this file")
	eventsFlag   = flag.String("events", "", "write every event to this file")
)

// TestOneSeed is the child's side: one run in a process of its own, which ends
// with the run, because killed processes leave goroutines that never end.
func TestOneSeed(t *testing.T) {
	if *seedFlag == 0 {
		t.Skip("run by TestSeeds, once for each seed")
	}
	// Package initialization allocates enough to start a collection before TestMain. The runtime's
	// scavenger then wakes by real time during the run, which changes the order of goroutines.
	if os.Getenv("GOGC") != "off" {
		t.Fatal("a run is deterministic only with GOGC=off: use scripts/sim.sh -seed")
	}
	conf, err := Shape(*seedFlag, Force{*withFlag, *withoutFlag})
	if err != nil {
		t.Fatal(err)
	}
	var schedule Schedule
	if *scheduleFlag == "" {
		schedule = draw(conf)
	} else {
		f, ferr := os.ReadFile(*scheduleFlag)
		if ferr != nil {
			t.Fatal(ferr)
		}
		if schedule, err = ReadSchedule(bytes.NewReader(f)); err != nil {
			t.Fatal(err)
		}
	}
	logs, events := output(t, *logFlag), output(t, *eventsFlag)
	conf.Log, conf.Events = logs, events
	runtime.MemProfileRate = 0
	debug.SetMemoryLimit(16 << 30)
	cryptotest.SetGlobalRandom(t, *seedFlag)
	settleHeap()
	synctest.Test(t, func(*testing.T) {
		seedRuntime(*seedFlag, *seedFlag%2 == 0)
		res, err := Run(conf, schedule, *dirFlag)
		err = errors.Join(err, logs.end(), events.end())
		end(conf, schedule, res, err)
	})
}

func output(t *testing.T, name string) *sink {
	s, err := newSink(name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// end prints what a run came to and ends the process.
func end(conf Config, schedule Schedule, res *Result, err error) {
	fmt.Printf("seed %d: hash %016x events %d ops %d answered %d locks %d replicas %d afresh %d takeovers %d late %d kept %d unpublished %d handovers %d resent %d rewritten %d outlived %d cached %d recalled %d objects %d fenced %d abandoned %d disasters %d snapshots %d rollbacks %d damaged %d destroyed %d stripes %d virtual %v repaired %v\n",
		conf.Seed, res.Hash, res.Events, res.Ops, res.Answered, res.Locks, res.Replicas, res.Afresh,
		res.Paths.Takeovers, res.Paths.Late, res.Paths.Kept, res.Paths.Unpublished, res.Paths.Handovers, res.NFS.Retransmitted, res.NFS.Rewritten, res.NFS.Outlived, res.NFS.CacheHits, res.NFS.Recalled,
		res.S3.Changes, res.S3.Fenced, res.S3.Abandoned, res.Lost, res.Snapshots, res.Rollbacks, res.Damaged, res.Destroyed, res.Stripes, res.Took, res.Repaired)
	fmt.Print(exemptionLines())
	if err == nil {
		fmt.Printf("\twith %s\n", strings.Join(conf.Swarm, ","))
		os.Exit(0)
	}
	conf.Log, conf.Events = nil, nil
	fmt.Printf("seed %d: FAILED\n\tagain: %s\n\t%s\n\t%+v\nschedule:\n", conf.Seed, command(conf.Seed, *scheduleFlag), strings.ReplaceAll(err.Error(), "\n", "\n\t"), conf)
	_ = schedule.Write(os.Stdout)
	os.Exit(1)
}
