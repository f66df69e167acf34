//go:build integration

package applications

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// nobody is who a server is: it refuses to be root.
const nobody = 65534

// server is a database that is in use.
type server struct {
	database
	t         *testing.T
	run       string // RUN
	process   *exec.Cmd
	ended     chan error // what it ended with
	committed [clients]atomic.Int64
	done      chan error // one for each client that has ended
}

// newServer makes the files of a server in a directory.
func newServer(t *testing.T, db database, dir string) *server {
	t.Helper()
	s := &server{database: db, t: t, run: t.TempDir()}
	for above := filepath.Dir(s.run); above != os.TempDir() && above != "/"; above = filepath.Dir(above) {
		if err := os.Chmod(above, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{s.run, dir} {
		if err := os.Chown(d, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	s.must(db.make, dir, "")
	return s
}

func (s *server) command(line, dir string) *exec.Cmd {
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.NewReplacer("DIR", dir, "RUN", s.run).Replace(args[i])
	}
	cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "PGUSER=nobody", "LC_ALL=C", "HOME="+s.run, "TMPDIR="+s.run)
	cmd.Dir = s.run
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	return cmd
}

// must runs a command and returns what it printed.
func (s *server) must(line, dir, in string) string {
	s.t.Helper()
	cmd := s.command(line, dir)
	cmd.Stdin = strings.NewReader(in)
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

// start has the server go on with the files in a directory, and waits until it answers.
func (s *server) start(dir string) {
	s.t.Helper()
	s.launch(dir)
	err := harness.Await(s.t.Context(), "the database answers", func() bool {
		probe := s.command(s.client, dir)
		probe.Stdin = strings.NewReader("select 1;")
		if probe.Run() == nil {
			return true
		}
		select {
		case <-s.ended: // processes of a killed one are in its way until they have noticed
			s.launch(dir)
		default:
		}
		return false
	})
	if err != nil {
		log, _ := os.ReadFile(s.log()) // for the message only
		s.t.Fatalf("%v\n%s", err, log)
	}
}

// shutDown stops the server cleanly.
func (s *server) shutDown() {
	s.t.Helper()
	if err := s.process.Process.Signal(s.stop); err != nil {
		s.t.Fatal(err)
	}
	if err := <-s.ended; err != nil {
		s.t.Errorf("the server ended with %v", err)
	}
}

func (s *server) log() string { return filepath.Join(s.run, "log") }

func (s *server) launch(dir string) {
	s.t.Helper()
	log, err := os.OpenFile(s.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	cmd, ended := s.command(s.serve, dir), make(chan error, 1)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	go func() { ended <- cmd.Wait() }()
	s.process, s.ended = cmd, ended
}
