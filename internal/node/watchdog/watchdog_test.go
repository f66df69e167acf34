//go:build linux

package watchdog

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// masterEnv makes the test binary act as a node whose master listens at the variable's value.
const masterEnv = "WATCHDOG_TEST_MASTER"

func TestMain(m *testing.M) {
	switch {
	case IsWatchdog():
		Run()
	case os.Getenv(masterEnv) != "":
		w := Start(7, slog.New(slog.DiscardHandler))
		w.SetMasters([]string{os.Getenv(masterEnv)})
		fmt.Printf("%x\n", w.Digest())
		io.Copy(io.Discard, os.Stdin)
	default:
		m.Run()
	}
}

// node is a process with a watchdog.
type node struct {
	*exec.Cmd
	stdin   io.Closer
	digest  string
	notices chan *wire.DeathNotice
}

func startNode(t *testing.T) *node {
	n := &node{Cmd: exec.CommandContext(t.Context(), "/proc/self/exe"), notices: make(chan *wire.DeathNotice, 1)}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	master := rpc.NewServer(rpc.Identity{}, rpc.ServerOptions{})
	master.HandleDeathNotices(func(notice *wire.DeathNotice) { n.notices <- notice })
	go master.Serve(ln)
	t.Cleanup(master.Close)
	n.Env, n.SysProcAttr = []string{masterEnv + "=" + ln.Addr().String()}, &syscall.SysProcAttr{Setpgid: true}
	n.stdin, err = n.StdinPipe()
	check(t, err)
	out, err := n.StdoutPipe()
	check(t, err)
	check(t, n.Start())
	t.Cleanup(func() { n.Wait() })
	_, err = fmt.Fscanln(out, &n.digest)
	check(t, err)
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// watchdog waits until a child other than former has reached Run, and returns its process ID.
func (n *node) watchdog(t *testing.T, former int) int {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); clock.Sleep(t.Context(), clock.Real, 5*time.Millisecond) {
		files, _ := filepath.Glob("/proc/[0-9]*/status")
		for _, file := range files {
			status, _ := os.ReadFile(file)
			_, ignored, _ := strings.Cut(string(status), "\nSigIgn:\t")
			ignored, _, _ = strings.Cut(ignored, "\n")
			mask, _ := strconv.ParseUint(ignored, 16, 64)
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			if pid != former && mask&(1<<(syscall.SIGTERM-1)) != 0 && bytes.Contains(status, fmt.Appendf(nil, "\nPPid:\t%d\n", n.Process.Pid)) {
				return pid
			}
		}
	}
	t.Fatal("the node has no watchdog")
	return 0
}

func TestTheMastersGetTheNoticeHoweverTheNodeEnds(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, n *node, watchdog int){
		"it exits":            func(t *testing.T, n *node, _ int) { check(t, n.stdin.Close()) },
		"its group is killed": func(t *testing.T, n *node, _ int) { check(t, syscall.Kill(-n.Process.Pid, syscall.SIGKILL)) },
		"its service is stopped": func(t *testing.T, n *node, watchdog int) {
			check(t, syscall.Kill(watchdog, syscall.SIGTERM))
			check(t, n.Process.Signal(syscall.SIGTERM))
		},
		"its first watchdog was killed": func(t *testing.T, n *node, watchdog int) {
			check(t, syscall.Kill(watchdog, syscall.SIGKILL))
			n.watchdog(t, watchdog)
			check(t, n.Process.Kill())
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			watchdog := n.watchdog(t, 0)
			if len(n.notices) > 0 {
				t.Fatal("the notice was sent while the node ran")
			}
			end(t, n, watchdog)
			select {
			case notice := <-n.notices:
				if digest := notice.Digest(); notice.Process != 7 || hex.EncodeToString(digest[:]) != n.digest {
					t.Errorf("the notice %v does not match the digest %s", notice, n.digest)
				}
			case <-time.After(time.Minute):
				t.Fatal("no notice has arrived")
			}
		})
	}
}

func encode(tasks ...task) (b []byte) {
	for _, t := range tasks {
		line, _ := json.Marshal(t)
		b = append(b, line...)
	}
	return b
}

// A process that has closed the pipe may still serve (I-6).
func TestTheEndOfThePipeAloneIsNoDeath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipe := encode(task{Parent: 5}, task{Parent: 5, Masters: []string{"a"}}, task{Parent: 5, Masters: []string{"cut short"}})
		var parent atomic.Int64
		parent.Store(5)
		done := make(chan task)
		go func() {
			done <- awaitDeath(bytes.NewReader(pipe[:len(pipe)-1]), func() int { return int(parent.Load()) })
		}()
		select {
		case <-done:
			t.Fatal("the node was taken for dead while it was the parent")
		case <-time.After(time.Minute):
		}
		parent.Store(1)
		if last := <-done; !slices.Equal(last.Masters, []string{"a"}) {
			t.Errorf("the notice goes to %q", last.Masters)
		}
	})
}
