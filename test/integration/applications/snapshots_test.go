//go:build integration

package applications

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

// commitsBetween is how many transactions a client commits between two snapshots, at least.
const commitsBetween = 20

// snapshotOfDatabase is a volume snapshot, and the transactions that were acknowledged before and after it.
type snapshotOfDatabase struct {
	name          string
	before, after [clients]int64
}

func TestPostgreSQLStartsFromEachSnapshotTakenUnderLoad(t *testing.T) {
	count := 3
	if all {
		count = 20
	}
	c := &cluster{Fixture: harness.StartFixture(t, "--volume", volume)}
	mount := c.mount(t, "mount").Dir
	// With so little memory and WAL, the server writes tables and recycles WAL files all the time.
	db := postgresql
	db.make += " --wal-segsize=1"
	db.serve += " -c shared_buffers=256kB -c min_wal_size=2MB -c max_wal_size=2MB"
	dir := filepath.Join(mount, "db")
	s := newServer(t, db, dir)
	s.start(dir)
	s.fill()

	stop := make(chan struct{})
	s.load(stop)
	snapshots := s.takeSnapshots(c, count)
	close(stop)
	for range clients {
		c.Check(<-s.done)
	}
	s.shutDown()
	t.Logf("%v transactions were committed", s.acknowledged())

	s.serve = postgresql.serve + " -c fsync=off" // the copies are thrown away
	for _, snapshot := range snapshots {
		s.startFrom(filepath.Join(mount, ".snapshots", snapshot.name, "db"), snapshot)
	}
}

// takeSnapshots takes snapshots of the volume while the clients commit. Every second one races with a checkpoint.
func (s *server) takeSnapshots(c *cluster, count int) (snapshots []snapshotOfDatabase) {
	s.t.Helper()
	ctx := s.t.Context()
	session, err := client.Dial(ctx, c.ClientFile())
	c.Check(err)
	defer func() { c.Check(session.Close(ctx)) }()
	v, err := session.Volume(ctx, volume)
	c.Check(err)
	for n := range count {
		last := s.acknowledged()[0]
		c.Eventually("the clients commit", func() bool { return s.acknowledged()[0] >= last+commitsBetween || len(s.done) > 0 })
		statement := s.command(s.client+" -c "+[]string{"checkpoint", "select"}[n%2], "")
		c.Check(statement.Start())
		snapshot := snapshotOfDatabase{name: fmt.Sprint("load", n), before: s.acknowledged()}
		_, err := v.CreateSnapshot(client.SnapshotOptions{Name: snapshot.name})
		snapshot.after = s.acknowledged()
		c.Check(err)
		c.Check(statement.Wait())
		snapshots = append(snapshots, snapshot)
	}
	return snapshots
}

// startFrom recovers a copy of the database in a snapshot, and checks its transactions, tables and indexes.
func (s *server) startFrom(source string, snapshot snapshotOfDatabase) {
	s.t.Helper()
	dir := filepath.Join(s.run, "restored")
	if out, err := exec.CommandContext(s.t.Context(), "cp", "-a", source, dir).CombinedOutput(); err != nil {
		s.t.Fatalf("copy %s: %v\n%s", source, err, out)
	}
	if err := os.Remove(filepath.Join(dir, "postmaster.pid")); err != nil {
		s.t.Fatal(err)
	}
	s.start(dir)
	s.compare("in snapshot "+snapshot.name, snapshot.before, false)
	for who, n := range snapshot.after {
		got := s.must(s.client, "", fmt.Sprintf("select count(*) from kept where who = %d;", who))
		if rows, err := strconv.ParseInt(got, 10, 64); err != nil || rows > n+1 {
			s.t.Errorf("snapshot %s has %s rows of client %d, which had committed only %d after it", snapshot.name, got, who, n)
		}
	}
	s.must(s.check, "", "")
	s.shutDown()
	if err := os.RemoveAll(dir); err != nil {
		s.t.Fatal(err)
	}
}
