package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/test/harness/cache"
)

// history keeps the last result of each stage, and the flaky tests, in the user's cache. Each
// record is a file, so runs at the same time need no lock.
type history struct {
	dir    string
	commit string // the commit under test, or "" if the working tree differs from it
}

// stageRecord is the last result of a stage.
type stageRecord struct {
	Commit  string
	Ended   time.Time
	Verdict string
}

// flakyRecord is the original failure of a flaky test.
type flakyRecord struct {
	Package, Test string
	Digest        string // of the package's source
	Time          time.Time
	Output        string
}

func openHistory() (*history, error) {
	dir, err := cache.Dir()
	if err != nil {
		return nil, err
	}
	h := &history{dir: filepath.Join(dir, "results")}
	if changes, err := git("status", "--porcelain"); err == nil && changes == "" {
		if h.commit, err = git("rev-parse", "--short", "HEAD"); err != nil {
			return nil, err
		}
	}
	return h, errors.Join(os.MkdirAll(h.dir, 0o755), os.Setenv(cache.Env, dir))
}

// record saves the flaky tests of a stage. It saves the result only if the whole short form ran on a commit.
func (h *history) record(r *result) error {
	for _, f := range r.flaky {
		source, err := loadPackage(f.id.pkg)
		if err != nil {
			return err
		}
		name := fmt.Sprintf("flaky-%.6x.json", sha256.Sum256([]byte(f.id.String())))
		if err := h.write(name, flakyRecord{f.id.pkg, f.id.test, source.digest(), time.Now(), f.output}); err != nil {
			return err
		}
	}
	if h.commit == "" || len(r.stage.extra) > 0 || r.stage.fullSize {
		return nil
	}
	return h.write("stage-"+r.stage.name+".json", stageRecord{h.commit, time.Now(), r.verdict()})
}

func (h *history) write(name string, record any) error {
	text, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(h.dir, name), text, 0o644)
}

// read reports whether a record exists and is intact.
func (h *history) read(name string, record any) bool {
	text, err := os.ReadFile(filepath.Join(h.dir, name))
	return err == nil && json.Unmarshal(text, record) == nil
}

// last returns the last result of a stage, or a zero record if none is known.
func (h *history) last(s stage) (r stageRecord) {
	h.read("stage-"+s.name+".json", &r)
	return r
}

// sortByUrgency puts failed stages first, and then the stages that ran longest ago.
func (h *history) sortByUrgency(stages []stage) {
	slices.SortStableFunc(stages, func(a, b stage) int {
		switch x, y := h.last(a), h.last(b); {
		case (x.Verdict == verdictFailed) == (y.Verdict == verdictFailed):
			return x.Ended.Compare(y.Ended)
		case x.Verdict == verdictFailed:
			return -1
		}
		return 1
	})
}

// printEarlierFlaky prints the tests that were flaky before a time, and whose package is unchanged.
func (h *history) printEarlierFlaky(out io.Writer, before time.Time) {
	entries, _ := os.ReadDir(h.dir) // Without the directory there are no records.
	for _, e := range entries {
		var r flakyRecord
		if !strings.HasPrefix(e.Name(), "flaky-") || !h.read(e.Name(), &r) || !r.Time.Before(before) {
			continue
		}
		if source, err := loadPackage(r.Package); err == nil && source.digest() == r.Digest {
			fmt.Fprintf(out, "reminder: %s was flaky on %s, and its package has not changed since (%s)\n",
				testID{r.Package, r.Test}, r.Time.Format(time.DateOnly), filepath.Join(h.dir, e.Name()))
			printMessages(out, r.Output)
		}
	}
}
