package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// everydayFiles is how many files are copied, made or locked for each figure.
const everydayFiles = 400

// everyday is what people wait for where they do not expect it: copies that keep everything, locks,
// and databases.
func (w *workload) everyday() error {
	dir := filepath.Join(w.dir, "everyday")
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	if err := errors.Join(w.copies(dir), w.calls(dir), w.sqlite(dir), w.pgbench(dir)); err != nil {
		return fmt.Errorf("everyday: %w", err)
	}
	return os.RemoveAll(dir)
}

// each runs f, which does something n times, and reports the microseconds of one.
func (w *workload) each(name string, n int, f func() error) error {
	start := time.Now()
	if err := f(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	w.emit(name, "us", float64(time.Since(start).Microseconds())/float64(n))
	return nil
}

func (w *workload) copies(dir string) error {
	src, err := os.MkdirTemp("", "ashlar-bench-src")
	if err != nil {
		return err
	}
	defer os.RemoveAll(src)
	for i := range everydayFiles {
		if err := os.WriteFile(filepath.Join(src, strconv.Itoa(i)), make([]byte, 20*i), 0o644); err != nil {
			return err
		}
	}
	for _, c := range []struct{ name, how, from string }{{"cp_r", "-r", src}, {"cp_a", "-a", src}, {"cp_al", "-al", filepath.Join(dir, "cp_r")}} {
		if err := w.each(c.name, everydayFiles, exec.Command("cp", c.how, c.from, filepath.Join(dir, c.name)).Run); err != nil {
			return err
		}
	}
	return nil
}

func (w *workload) calls(dir string) error {
	f, err := os.Create(filepath.Join(dir, "locked"))
	if err != nil {
		return err
	}
	defer f.Close()
	return errors.Join(
		w.each("lock_unlock", everydayFiles, func() error {
			for range everydayFiles {
				for _, t := range []int16{unix.F_WRLCK, unix.F_UNLCK} {
					if err := unix.FcntlFlock(f.Fd(), unix.F_SETLKW, &unix.Flock_t{Type: t, Len: 1}); err != nil {
						return err
					}
				}
			}
			return nil
		}),
		w.each("same_size", everydayFiles, func() error { // rsync --inplace ends with that
			for i := range everydayFiles {
				f, err := os.Create(filepath.Join(dir, fmt.Sprintf("s%d", i)))
				if err != nil {
					return err
				}
				_, err = f.Write(make([]byte, 1000))
				if err := errors.Join(err, f.Truncate(1000), f.Close()); err != nil {
					return err
				}
			}
			return nil
		}),
	)
}

// sqlite reads and changes rows by key, each in a transaction of its own, with the settings that a
// new database has.
func (w *workload) sqlite(dir string) error {
	const selects, updates = 1000, 100
	if _, err := exec.LookPath("sqlite3"); err != nil {
		return err
	}
	run := func(sql func(io.Writer)) func() error {
		return func() error {
			var in bytes.Buffer
			sql(&in)
			c := exec.Command("sqlite3", "-bail", filepath.Join(dir, "sqlite.db"))
			c.Stdin = &in
			out, err := c.CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
			}
			return nil
		}
	}
	err := run(func(in io.Writer) {
		fmt.Fprintln(in, "CREATE TABLE t(k INTEGER PRIMARY KEY, v); BEGIN;")
		for k := range 10000 {
			fmt.Fprintf(in, "INSERT INTO t VALUES(%d, '%0100d');\n", k, k)
		}
		fmt.Fprintln(in, "COMMIT;")
	})()
	if err != nil {
		return err
	}
	return errors.Join(
		w.each("sqlite_select", selects, run(func(in io.Writer) {
			for k := range selects {
				fmt.Fprintf(in, "SELECT v FROM t WHERE k = %d;\n", k*37%10000)
			}
		})),
		w.each("sqlite_update", updates, run(func(in io.Writer) {
			for k := range updates {
				fmt.Fprintf(in, "UPDATE t SET v = '%0100d' WHERE k = %d;\n", k+1, k*37%10000)
			}
		})),
	)
}

// pgbench is PostgreSQL's own benchmark with four clients, if that is installed. The server runs as
// nobody: it refuses to be root.
func (w *workload) pgbench(dir string) error {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // nothing but a wrong pattern is an error
	if len(found) == 0 {
		fmt.Fprintln(os.Stderr, "bench: PostgreSQL is not installed; leaving it out (scripts/deps.sh applications installs it)")
		return nil
	}
	const nobody = 65534
	bin := slices.Max(found)
	run, err := os.MkdirTemp("/tmp", "pg")
	if err != nil {
		return err
	}
	defer os.RemoveAll(run)
	data := filepath.Join(dir, "pg")
	if err := errors.Join(os.Mkdir(data, 0o700), os.Chown(data, nobody, nobody), os.Chown(run, nobody, nobody)); err != nil {
		return err
	}
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(bin, program), args...)
		c.Dir = data
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		return c
	}
	output := func(program string, args ...string) (string, error) {
		out, err := command(program, args...).CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(out))
		}
		return string(out), nil
	}
	if _, err := output("initdb", "-k", "-D", "."); err != nil {
		return err
	}
	if _, err := output("pg_ctl", "-w", "-D", ".", "-l", filepath.Join(run, "log"), "-o", "-k "+run+" -c listen_addresses=", "start"); err != nil {
		return err
	}
	_, err = output("pgbench", "-h", run, "-i", "-q", "-s", "5", "postgres")
	var out string
	if err == nil {
		out, err = output("pgbench", "-h", run, "-c", "4", "-j", "2", "-T", strconv.Itoa(max(3, int(w.run.Seconds()))), "postgres")
	}
	if _, serr := output("pg_ctl", "-w", "-D", ".", "-m", "fast", "stop"); serr != nil || err != nil {
		return errors.Join(err, serr)
	}
	_, rest, _ := strings.Cut(out, "\ntps = ")
	number, _, _ := strings.Cut(rest, " ")
	tps, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return fmt.Errorf("pgbench: %w in %q", err, out)
	}
	w.emit("pgbench_4c", "tps", tps)
	return nil
}
