//go:build integration

package damage

import (
	"encoding/gob"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var (
	logsFlag   = flag.String("logs", "", "write the log of each failed case to this directory")
	workerFlag = flag.String("worker", "", "internal: be a worker process with this temporary directory")
)

// jobTimeout ends a worker whose virtual time does not advance. A job takes well under a second.
const jobTimeout = 2 * time.Minute

// job is a request to a worker. Without a trial, the worker builds the fixture.
type job struct {
	Trial *trial
	// ReadOnly returns the content of the trial's cluster instead of checking it.
	ReadOnly bool
	Level    slog.Level
}

// result is a worker's response.
type result struct {
	Fixture *fixture
	Content *content
	Err     string
}

// pool runs jobs in worker processes, so that a crash of the product fails one case and not the
// whole test. A worker is reused until one of its jobs fails.
type pool struct {
	dir  string
	mu   sync.Mutex
	idle []*worker
}

type worker struct {
	cmd     *exec.Cmd
	log     *os.File
	jobs    *gob.Encoder
	results *gob.Decoder
}

func newPool(t *testing.T) *pool {
	p := &pool{dir: t.TempDir()}
	t.Cleanup(func() {
		for _, w := range p.idle {
			w.kill()
		}
	})
	return p
}

// get returns an idle worker or starts one.
func (p *pool) get() (*worker, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.idle); n > 0 {
		w := p.idle[n-1]
		p.idle = p.idle[:n-1]
		return w, w.log.Truncate(0)
	}
	dir, err := os.MkdirTemp(p.dir, "")
	if err != nil {
		return nil, err
	}
	w := &worker{cmd: exec.Command(os.Args[0], "-test.run=^TestWorker$", "-worker="+dir)}
	w.cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400") // both save CPU time
	if w.log, err = os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644); err != nil {
		return nil, err
	}
	w.cmd.Stderr = w.log
	in, err := w.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	w.jobs, w.results = gob.NewEncoder(in), gob.NewDecoder(out)
	return w, w.cmd.Start()
}

func (w *worker) kill() {
	_ = w.cmd.Process.Kill() // it may have crashed already
	_ = w.cmd.Wait()         // it reports the signal
	_ = w.log.Close()
}

// run runs a job. It fails the test on any error.
func (p *pool) run(t *testing.T, j job) (r result) {
	t.Helper()
	w, err := p.get()
	if err != nil {
		t.Fatal(err)
	}
	if j.Level = slog.LevelWarn; *logsFlag != "" {
		j.Level = slog.LevelInfo
	}
	watchdog := time.AfterFunc(jobTimeout, func() { _ = w.cmd.Process.Signal(syscall.SIGQUIT) })
	if err = w.jobs.Encode(j); err == nil {
		err = w.results.Decode(&r)
	}
	watchdog.Stop()
	if err != nil {
		r.Err = fmt.Sprint("the process crashed or hung: ", err)
	}
	if r.Err == "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.idle = append(p.idle, w)
		return r
	}
	w.kill()
	log, err := os.ReadFile(w.log.Name())
	if err == nil && *logsFlag != "" {
		err = os.WriteFile(filepath.Join(*logsFlag, strings.ReplaceAll(t.Name(), "/", "_")+".log"), log, 0o644)
	}
	if err != nil {
		t.Error(err)
	}
	t.Fatalf("%s\n%s", r.Err, excerpt(string(log)))
	return r
}

// excerpt returns the first warnings of a log, and the beginning of a stack trace if it has one.
func excerpt(log string) string {
	lines := slices.DeleteFunc(strings.SplitAfter(log, "\n"), func(line string) bool { return strings.Contains(line, " level=INFO ") })
	trace := slices.IndexFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "time=") })
	if trace < 0 {
		trace = len(lines)
	}
	return strings.Join(slices.Concat(lines[:min(trace, 10)], lines[trace:min(trace+30, len(lines))]), "")
}

// TestWorker is the main function of a worker process.
func TestWorker(t *testing.T) {
	if *workerFlag == "" {
		t.Skip("TestDamage runs this in its worker processes")
	}
	// All jobs share one bubble, because packages keep channels and timers in global pools.
	synctest.Test(t, func(*testing.T) {
		work(os.Stdin, os.Stdout)
		os.Exit(1) // the nodes of a failed job would keep the bubble running
	})
}

// work runs jobs until the parent process ends.
func work(in io.Reader, out io.Writer) {
	jobs, results := gob.NewDecoder(in), gob.NewEncoder(out)
	for {
		var j job
		err := jobs.Decode(&j)
		if err != nil {
			return
		}
		var r result
		switch {
		case j.Trial == nil:
			r.Fixture, err = buildFixture(*workerFlag, j.Level)
		case j.ReadOnly:
			r.Content, err = j.Trial.read(*workerFlag, j.Level)
		default:
			err = j.Trial.run(*workerFlag, j.Level)
		}
		if err != nil {
			r.Err = err.Error()
		}
		if results.Encode(r) != nil {
			return
		}
	}
}
