package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// An error of an application fails the round unless a fault of the round
// explains it.
func TestErrorsOfApplicationsAreJudged(t *testing.T) {
	base := time.Now().Add(-time.Minute)
	at := func(seconds float64) int64 { return toNow(base.Add(time.Duration(seconds * float64(time.Second)))) }
	fault := func(line string) window {
		t.Helper()
		f, err := parseFault(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		return window{f, at(f.At.Seconds()), at((f.At + f.For).Seconds())}
	}
	const lost = `time=%s level=WARN msg="the session with the masters has expired" session=7` + "\n"
	for _, c := range []struct {
		what  string
		fault string
		lost  float64 // when the session was, 0 for never
		errno syscall.Errno
		when  float64
		ok    bool
	}{
		{"the mount is killed", "10s kill m1 2s", 0, syscall.ENOTCONN, 11, true},
		{"the mount was killed long ago", "10s kill m1 2s", 0, syscall.ENOTCONN, 30, false},
		{"the mount was killed and is not back yet", "10s kill m1 2s", 0, syscall.ENOENT, 18, true},
		{"a node is killed", "10s kill n1 2s", 0, syscall.EIO, 11, false},
		{"a disk is full", "10s disk n1 chunks full 2s", 0, syscall.ENOSPC, 11, true},
		{"a disk is full and says something else", "10s disk n1 chunks full 2s", 0, syscall.EIO, 11, false},
		{"a disk of metadata is full", "10s disk n1 data full 2s", 0, syscall.ENOSPC, 11, false},
		{"a disk fails", "10s disk n1 chunks write 2s", 0, syscall.EIO, 11, false},
		{"nothing happened", "10s cut n1 n2 2s", 0, syscall.EIO, 11, false},
		{"the session is lost", "10s cut n1 clients 5s", 14, syscall.EIO, 14.5, true},
		{"the session is lost and no space is left", "10s cut n1 clients 5s", 14, syscall.ENOSPC, 14.5, false},
		{"the session was lost long ago", "10s cut n1 clients 5s", 14, syscall.EIO, 30, false},
		{"the paused mount lost its session", "10s pause m1 6s", 16.1, syscall.EIO, 16.2, true},
		{"a session was lost because a node died", "10s kill n1 5s", 14, syscall.EIO, 14.5, false},
		{"a session was lost because a node was paused", "10s pause n1 5s", 14, syscall.EIO, 14.5, false},
	} {
		dir := t.TempDir()
		r := &round{dir: dir, began: base, windows: []window{fault(c.fault)}}
		r.c = &cluster{mount: &mount{log: filepath.Join(dir, "mount.log"), back: []time.Time{base.Add(9 * time.Second), base.Add(17 * time.Second)}}}
		log := ""
		if c.lost > 0 {
			log = fmt.Sprintf(lost, base.Add(time.Duration(c.lost*float64(time.Second))).UTC().Format(time.RFC3339Nano))
		}
		line := fmt.Sprintf(`{"op":"write","error":"%v","errno":%d,"call":%d,"return":%d}`+"\n", c.errno, int(c.errno), at(c.when), at(c.when+0.1))
		for name, text := range map[string]string{"mount.log": log, "errors": line} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.judge(); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.what, err)
		}
		if r.earlier, r.windows = r.windows, nil; c.lost == 0 { // the next round has begun meanwhile
			if err := r.judge(); (err == nil) != c.ok {
				t.Errorf("%s, in the round before: %v", c.what, err)
			}
		}
	}
}

func TestASyncMayFailOnlyIfTwoDisksFailTogether(t *testing.T) {
	for second, want := range map[string]bool{
		"4s disk n1 chunks full 1s": true,
		"9s disk n1 chunks full 1s": false,
		"4s disk n2 chunks full 1s": false,
		"4s disk n1 chunks read 1s": false,
		"4s disk n1 data write 1s":  false,
		"4s kill n1 1s":             false,
	} {
		r := new(round)
		for _, line := range []string{"3s disk n2 chunks flaky 3s", second} {
			f, err := parseFault(strings.Fields(line))
			if err != nil {
				t.Fatal(err)
			}
			r.windows = append(r.windows, window{f, int64(f.At), int64(f.At + f.For)})
		}
		for _, call := range []string{"sync", "read"} {
			e := &appError{Error: call + " file: input/output error", Errno: syscall.EIO, Return: int64(time.Minute)}
			if got := r.allowed(e, nil); got != (want && call == "sync") {
				t.Errorf("with %q, a failed %s is allowed: %v", second, call, got)
			}
		}
	}
}
