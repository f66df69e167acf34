package guests

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// outputMax is how much a command may print.
const outputMax = 16 << 20

// Job is a command that a guest carries out.
type Job struct {
	guest   *Guest
	command string
	done    chan struct{}
	// Once done is closed:
	status int
	output string
	err    error // the machine is gone
}

// Start has the guest carry out a command of bash, beside others.
func (g *Guest) Start(command string, args ...any) *Job {
	g.t.Helper()
	j := &Job{guest: g, command: fmt.Sprintf(command, args...), done: make(chan struct{})}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.jobs == nil {
		g.t.Fatalf("%s: %s: the machine is gone", g.Name, j.command)
	}
	g.last++
	g.jobs[g.last] = j
	if _, err := fmt.Fprintf(g.port, "%d %s\x00", g.last, j.command); err != nil {
		g.t.Fatalf("%s: %s: %v", g.Name, j.command, err)
	}
	return j
}

// commandMax is how long Run waits: much longer than anything takes that works.
const commandMax = 2 * time.Minute

// Run carries out a command that must succeed and returns what it printed,
// without the last newline.
func (g *Guest) Run(command string, args ...any) string {
	g.t.Helper()
	return g.Start(command, args...).Wait(commandMax)
}

// Wait returns what a command that must succeed has printed.
func (j *Job) Wait(limit time.Duration) string {
	j.guest.t.Helper()
	status, out := j.Status(limit)
	if status != 0 {
		j.guest.t.Fatalf("%s: %s: exit status %d\n%s", j.guest.Name, j.command, status, out)
	}
	return out
}

// Status returns the exit status of a command that may fail, and what it has
// printed.
func (j *Job) Status(limit time.Duration) (int, string) {
	j.guest.t.Helper()
	select {
	case <-j.done:
	case <-time.After(limit):
		j.guest.t.Fatalf("%s: %s: not done after %v", j.guest.Name, j.command, limit)
	}
	if j.err != nil {
		j.guest.t.Fatalf("%s: %s: %v", j.guest.Name, j.command, j.err)
	}
	return j.status, strings.TrimSuffix(j.output, "\n")
}

// Done tells whether the command has ended.
func (j *Job) Done() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

// Until has the guest repeat a command until it succeeds. If it never does, the test
// fails with what it printed last.
func (g *Guest) Until(limit time.Duration, command string, args ...any) string {
	g.t.Helper()
	c := fmt.Sprintf(command, args...)
	return g.Start(`until out=$(%s 2>&1); do
	((SECONDS < %d)) || { echo "not after %v: $out"; exit 1; }
	sleep 0.1
done
printf %%s "$out"`, c, int(limit.Seconds()), limit).Wait(limit + commandMax)
}

// Put copies a file of this machine to the guest, where it may be run.
func (g *Guest) Put(here, there string) {
	g.t.Helper()
	b, err := os.ReadFile(here)
	if err != nil {
		g.t.Fatal(err)
	}
	job, conn := g.Converse("head -c %d >%s && chmod 755 %[2]s", len(b), there)
	if err = conn.SetDeadline(time.Now().Add(commandMax)); err == nil {
		_, err = conn.Write(b)
	}
	if job.Wait(commandMax); err != nil {
		g.t.Fatal(err)
	}
}

// Converse starts a command whose standard input and output are a connection, until the test ends. That
// takes a guest far less time than a command for each question.
func (g *Guest) Converse(command string, args ...any) (*Job, net.Conn) {
	g.t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(Host)})
	if err != nil {
		g.t.Fatal(err)
	}
	defer l.Close()
	job := g.Start("exec <>/dev/tcp/%s/%d >&0\n%s", Host, l.Addr().(*net.TCPAddr).Port, fmt.Sprintf(command, args...))
	if err := l.SetDeadline(time.Now().Add(commandMax)); err != nil {
		g.t.Fatal(err)
	}
	conn, err := l.Accept()
	if err != nil {
		g.t.Fatalf("%s: %s: %v", g.Name, job.command, err)
	}
	g.t.Cleanup(func() { conn.Close() })
	return job, conn
}

// listen takes results from the port until it is closed.
func (g *Guest) listen() {
	r := bufio.NewReader(g.port)
	for {
		var n, status, size int
		_, err := fmt.Fscanf(r, "%d %d %d\n", &n, &status, &size)
		var out []byte
		if err == nil && (size < 0 || size > outputMax) {
			err = fmt.Errorf("%d bytes of output", size)
		}
		if err == nil {
			out = make([]byte, size)
			_, err = io.ReadFull(r, out)
		}
		g.mu.Lock()
		if err != nil {
			for _, j := range g.jobs {
				j.err = fmt.Errorf("the machine is gone: %w", err)
				close(j.done)
			}
			g.jobs = nil
			g.mu.Unlock()
			return
		}
		if j := g.jobs[n]; j != nil {
			j.status, j.output = status, string(out)
			delete(g.jobs, n)
			close(j.done)
		}
		g.mu.Unlock()
	}
}
