package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// diskRound is what a round with -disks came to. All of a directory lie in one file, a
// line each, which the clusters that run side by side append to.
type diskRound struct {
	Seed  uint64
	Met   []diskMet
	Wrong string // "": nothing was
}

// diskMet is a fault that met something.
type diskMet struct{ Fault, Role, FileSystem string }

const diskRounds = "disks.json"

// noteDisks notes how a round ended.
func (r *round) noteDisks(end error) error {
	d := diskRound{Seed: r.seed}
	for _, f := range r.met {
		if f.Kind != "device" {
			continue
		}
		i, err := strconv.Atoi(strings.TrimPrefix(f.Args[0], "n"))
		if err != nil {
			return err
		}
		d.Met = append(d.Met, diskMet{f.Args[2], f.Args[1], fileSystem(i, f.Args[1])})
	}
	if end != nil {
		d.Wrong, _, _ = strings.Cut(end.Error(), "\n")
	}
	line, err := json.Marshal(&d)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(r.o.dir, diskRounds), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(append(line, '\n'))
	return errors.Join(err, f.Close())
}

// printDisks prints what all rounds with -disks in a directory met, and which failed.
func printDisks(out io.Writer, dir string) error {
	f, err := os.Open(filepath.Join(dir, diskRounds))
	if err != nil {
		return fmt.Errorf("no round ended: %w", err)
	}
	defer f.Close()
	met := map[diskMet]int{}
	rounds, faults := 0, 0
	var wrong []diskRound
	for dec := json.NewDecoder(f); ; rounds++ {
		var d diskRound
		if err := dec.Decode(&d); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("%s: %w", f.Name(), err)
		}
		for _, m := range d.Met {
			met[m]++
			faults++
		}
		if d.Wrong != "" {
			wrong = append(wrong, d)
		}
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(t, "fault")
	for _, role := range roles {
		for _, fs := range device.FileSystems {
			fmt.Fprintf(t, "\t%s on %s", role, fs)
		}
	}
	for _, what := range slices.Sorted(maps.Keys(diskTroubles)) {
		fmt.Fprint(t, "\n", what)
		for _, role := range roles {
			for _, fs := range device.FileSystems {
				fmt.Fprintf(t, "\t%d", met[diskMet{what, role, fs}])
			}
		}
	}
	fmt.Fprintln(t)
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d schedules, %d faults that met something, and the power of all disks lost at the end of each; %d schedules failed\n", rounds, faults, len(wrong))
	for _, d := range wrong {
		fmt.Fprintf(out, "seed %d: %s\n", d.Seed, d.Wrong)
	}
	return nil
}
