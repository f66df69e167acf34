//go:build integration

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// letter is n bytes of one letter.
func letter(c byte, n int) []byte { return bytes.Repeat([]byte{c}, n) }

// put writes a file through a mount and syncs it.
func (c *cluster) put(name string, data []byte) {
	c.T.Helper()
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		c.T.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, 0); err != nil {
		c.T.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		c.T.Fatal(err)
	}
}

// want reads a file with nothing cached and compares it.
func (c *cluster) want(name string, data []byte) {
	c.T.Helper()
	c.freshMount(func(dir string) {
		got, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			c.T.Fatal(err)
		}
		for i := range data {
			if i >= len(got) || got[i] != data[i] {
				c.T.Fatalf("%s: %d bytes; byte %d is not what was written last", name, len(got), i)
			}
		}
	})
}

// writerEnv names the file that this binary, run by a test, writes to, and
// writerBytes how much. Whoever starts processes closes copies of its files, and
// would wait for a mount that is stopped.
const (
	writerEnv   = "ASHLAR_E2E_WRITER"
	writerBytes = 8 << 20
)

// writer is an application: it writes, says so, and syncs when it is told to.
func writer(name string) int {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(letter('b', writerBytes), 0)
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}
	fmt.Println("written")
	bufio.NewScanner(os.Stdin).Scan()
	if err := f.Sync(); err != nil {
		fmt.Println(err)
		return 0
	}
	fmt.Println("ok")
	return 0
}

// A mount is stopped with writes in its buffers, on their way, and half done.
// Its session is lost, another writes the same blocks, the first goes on: not
// one of its bytes lands, and its application is told. I-7
func TestAPausedMountsWritesNeverLandOnThoseThatCameAfterItsLoss(t *testing.T) {
	t.Parallel()
	c := start(t)
	const size = writerBytes
	c.put(filepath.Join(c.mnt, "f"), letter('a', size))
	second := c.MountVolume("main")
	dir := second.Dir
	w := exec.Command(os.Args[0])
	w.Env = append(os.Environ(), writerEnv+"="+filepath.Join(dir, "f"))
	in, err := w.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := w.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = w.Process.Kill(); _ = w.Wait() }()
	said := bufio.NewScanner(out)
	if !said.Scan() || said.Text() != "written" {
		t.Fatalf("the writer says %q, %v", said.Text(), said.Err())
	}
	if err := second.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.Eventually("its session is lost and fenced", func() bool {
		st, ok := c.status()
		for _, s := range st.Sessions {
			ok = ok && !strings.HasSuffix(s.Name, dir)
		}
		return ok
	})
	c.put(filepath.Join(c.mnt, "f"), letter('c', size))
	if err := second.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if _, err := in.Write([]byte("sync\n")); err != nil {
		t.Fatal(err)
	}
	if !said.Scan() || said.Text() == "ok" {
		t.Errorf("its application was told %q", said.Text())
	}
	t.Log("its application was told: ", said.Text())
	c.want("f", letter('c', size))
}

// stranger is a client that holds on to what it once knew.
type stranger struct {
	rpc  *rpc.Client
	conn *masterconn.Conn
}

func (c *cluster) stranger() *stranger {
	c.T.Helper()
	conf, err := config.LoadClient(c.ClientFile(), "")
	if err != nil {
		c.T.Fatal(err)
	}
	s := &stranger{rpc: rpc.NewClient(rpc.Identity{
		Cluster: conf.Cluster, Role: wire.RoleClient, Name: "stranger", Incarnation: 77, Secret: conf.Secret,
	}, rpc.ClientOptions{})}
	s.conn, err = masterconn.Dial(c.Ctx, masterconn.Config{RPC: s.rpc, Masters: conf.Masters, Name: "stranger"})
	if err != nil {
		c.T.Fatal(err)
	}
	s.rpc.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
		return call(&wire.Attach{Ticket: s.conn.Ticket()}, nil)
	})
	c.T.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.conn.Close(ctx, false) // the cluster may be gone
		s.rpc.Close()
	})
	return s
}

func (c *cluster) signal(name string, s syscall.Signal) {
	c.T.Helper()
	pid := c.Node(name).PID
	if err := syscall.Kill(pid, s); err != nil {
		c.T.Fatal(err)
	}
	if s == syscall.SIGSTOP {
		c.Eventually(name+" has stopped", func() bool { return stopped(pid) })
	}
}

// stopped tells whether every thread of a process stands still: a signal is taken
// by one of them, which may be waiting for a disk just then while others go on.
func stopped(pid int) bool {
	all, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, name := range all {
		b, rerr := os.ReadFile(name)
		if _, state, ok := bytes.Cut(b, []byte(") ")); rerr != nil || !ok || state[0] != 'T' {
			return false
		}
	}
	return err == nil && len(all) > 0
}

// A primary is stopped with reads and a write in its socket. Another takes its
// place and a write; it wakes, answers none of them and applies nothing. Then
// the same with the leader: what it is asked while it sleeps it does not answer
// from what it knew. I-2, I-4, I-6
func TestPausedPrimariesAndLeadersAnswerNothingWhenTheyWake(t *testing.T) {
	t.Parallel()
	c := start(t)
	name := filepath.Join(c.mnt, "g")
	c.put(name, letter('a', 8192))
	var st struct{ Inode ashlar.Inode }
	c.JSON(&st, "fs", "stat", "main:/g")
	s := c.stranger()
	var e wire.Entry
	if err := s.conn.Do(c.Ctx, ashlar.Cred{}, &wire.GetAttr{Inode: st.Inode}, &e); err != nil {
		t.Fatal(err)
	}
	pg, _ := e.Object.Layout.Group(0)
	var groups wire.GroupsReply
	if err := s.conn.Do(c.Ctx, ashlar.Cred{Checked: true}, &wire.GetGroups{Groups: []ashlar.PGID{pg}}, &groups); err != nil {
		t.Fatal(err)
	}
	g := groups.Groups[0]
	addr := g.Members[g.Primary()].Addr
	victim := ""
	for _, n := range c.DevStatus().Nodes {
		if n.Addr == addr {
			victim = n.Name
		}
	}
	at := wire.Address{Group: pg, Epoch: g.Epoch, Session: s.conn.Session(), Layer: e.Object.Layer, Gen: e.Object.Gen}
	var r wire.ReadReply
	if err := s.rpc.Call(c.Ctx, addr, &wire.Read{Address: at, Len: 8192}, &r); err != nil || string(r.Data) != string(letter('a', 8192)) {
		t.Fatalf("before: %d bytes, %v", len(r.Data), err)
	}

	c.signal(victim, syscall.SIGSTOP)
	const reads = 8
	answers := make(chan error, reads+1)
	for range reads {
		go func() {
			var r wire.ReadReply
			answers <- s.rpc.Call(c.Ctx, addr, &wire.Read{Address: at, Len: 8192}, &r)
		}()
	}
	go func() {
		data := letter('z', 4096)
		answers <- s.rpc.Call(c.Ctx, addr, &wire.Write{
			Address: at, Seq: 1, Lowest: 1, Len: 4096, ChunkSize: e.Object.Layout.ChunkSize, Data: data, Sums: checksum.Append(nil, 0, data),
		}, nil)
	}()
	c.put(name, letter('b', 8192)) // returns once another is primary
	c.signal(victim, syscall.SIGCONT)
	for range reads + 1 {
		if err := <-answers; err == nil {
			t.Error("a primary that was paused has answered")
		}
	}
	c.want("g", letter('b', 8192))
	c.AwaitRedundancy()

	lead := c.Leader()
	leadAddr := c.Node(lead).Addr
	if err := s.rpc.Call(c.Ctx, leadAddr, &wire.GetStatusPage{Limit: wire.StatusPageMax}, &wire.StatusReply{}); err != nil {
		t.Fatal(err)
	}
	c.signal(lead, syscall.SIGSTOP)
	for range reads {
		go func() {
			var r wire.StatusReply
			answers <- s.rpc.Call(c.Ctx, leadAddr, &wire.GetStatusPage{Limit: wire.StatusPageMax}, &r)
		}()
	}
	c.put(filepath.Join(c.mnt, "h"), letter('h', 4096)) // returns once another leads
	c.signal(lead, syscall.SIGCONT)
	for range reads {
		if err := <-answers; err == nil {
			t.Error("a leader that was paused has answered")
		}
	}
	c.want("h", letter('h', 4096))
	c.AwaitRedundancy()
}
