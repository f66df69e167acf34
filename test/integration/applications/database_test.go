//go:build integration

package applications

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// database is what starts and asks a server whose files are in a directory. In its commands
// DIR is that, and RUN a local one, in which it has its socket.
type database struct {
	make   string // the files
	serve  string
	stop   os.Signal // has it write everything and end
	client string    // carries out what it reads, and ends at the first error
	check  string    // all that is there
}

var postgresql = func() database {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // nothing but a wrong pattern is an error
	bin := slices.Max(append(found, "")) + "/"
	return database{
		make:   bin + "initdb -k -D DIR",
		serve:  bin + "postgres -D DIR -k RUN -c listen_addresses=",
		stop:   syscall.SIGINT,
		client: bin + "psql -XqAt -v ON_ERROR_STOP=1 -h RUN postgres",
		check:  bin + "pg_amcheck -h RUN -d postgres --install-missing --heapallindexed",
	}
}()

var mariadb = database{
	make:   "mariadb-install-db --no-defaults --datadir=DIR --auth-root-authentication-method=normal --skip-test-db",
	serve:  "mariadbd --no-defaults --datadir=DIR --socket=RUN/socket --pid-file=RUN/pid --skip-networking",
	stop:   syscall.SIGTERM,
	client: "mariadb --no-defaults --socket=RUN/socket -u root --batch --skip-column-names --unbuffered mysql",
	check:  "mariadb-check --no-defaults --socket=RUN/socket -u root --extended --silent --all-databases",
}

// outlives runs a database on a mount: while each node is killed no transaction fails, and
// after every death all is there that was committed; when the server and its mount are
// killed, as with the machine that they are on, it goes on so at another mount.
func (db database) outlives(t *testing.T, c *cluster, name string) {
	mount := c.mount(t, name)
	dir := filepath.Join(mount.Dir, name)
	s := newServer(t, db, dir)
	s.start(dir)
	s.fill()

	stop := make(chan struct{})
	s.load(stop)
	for range 3 {
		before, committed := c.deaths.Load(), [clients]int64{}
		if err := harness.Await(t.Context(), "a node dies", func() bool {
			committed = s.acknowledged()
			return c.deaths.Load() > before || len(s.done) > 0
		}); err != nil {
			t.Fatal(err)
		}
		s.compare("after a node died", committed, false)
	}
	close(stop)
	for range clients {
		if err := <-s.done; err != nil {
			t.Error(err)
		}
	}
	if t.Failed() {
		return
	}
	t.Logf("%v transactions were committed while nodes died", s.acknowledged())

	s.load(nil)
	before := s.acknowledged()
	if err := harness.Await(t.Context(), "clients are at it", func() bool { return s.acknowledged()[0] > before[0]+50 }); err != nil {
		t.Fatal(err)
	}
	died := time.Now()
	_, _ = mount.Signal(syscall.SIGKILL), s.process.Process.Kill() // Both are running.
	<-mount.Done
	<-s.ended
	for range clients {
		<-s.done // they have lost their server
	}
	if err := syscall.Unmount(mount.Dir, syscall.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	s.start(filepath.Join(c.mounts[0], name))
	t.Logf("it answers %v after its machine died, at another mount", time.Since(died).Round(time.Millisecond))
	s.compare("after its machine died", s.acknowledged(), true)
	s.must(db.check, "", "")
	s.shutDown()
}
