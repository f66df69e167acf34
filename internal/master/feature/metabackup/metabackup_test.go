package metabackup

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

func TestBackupsSpreadOverRacksAndAvoidTheMastersFileSystems(t *testing.T) {
	v := &placement.View{Nodes: map[ashlar.NodeID]*placement.Node{}, Disks: map[ashlar.DiskID]*placement.Disk{}}
	var places []*backupPlace
	add := func(node ashlar.NodeID, rack, dir string, free uint64, withDataDir bool) {
		id := ashlar.DiskID(len(places) + 1)
		v.Nodes[node] = &placement.Node{ID: node, Rack: rack, Up: true}
		v.Disks[id] = &placement.Disk{ID: id, UUID: wire.UUID{byte(id)}, Node: node, Attached: true}
		places = append(places, &backupPlace{BackupDisk: wire.BackupDisk{UUID: v.Disks[id].UUID, Dir: dir, Free: free, WithDataDir: withDataDir}, node: string(rune('0' + node))})
	}
	check := func(want ...string) {
		t.Helper()
		var got []string
		for _, p := range chooseDisks(places, v, nil, func(node string) bool { return node == "1" }) {
			got = append(got, p.Dir)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the order is %v, want %v", got, want)
		}
	}
	add(1, "a", "system", 100, true)
	v.Disks[1].Drain = true // a draining disk is better than none
	check("system")
	v.Disks[1].Drain = false
	add(1, "a", "large", 90, false)
	add(1, "a", "same node", 80, false)
	add(2, "a", "same rack", 70, true)
	add(3, "b", "other rack", 10, false)
	add(4, "c", "full", 0, false)
	check("large", "other rack", "same rack", "same node", "full")
}

func TestTheNewestBackupIsChosenByTheLogAndNotByTheClock(t *testing.T) {
	p := &backupPlace{BackupDisk: wire.BackupDisk{Files: []wire.BackupFile{
		{ID: "c", Info: wire.BackupInfo{History: 1, Index: 5}},
		{ID: "b", Info: wire.BackupInfo{History: 1, Index: 9}},
		{ID: "a", Info: wire.BackupInfo{History: 2, Index: 7}},
	}}}
	if all := catalog([]*backupPlace{p}); all[0].ID+all[1].ID+all[2].ID != "abc" {
		t.Errorf("the order is %s, %s, %s", all[0].ID, all[1].ID, all[2].ID)
	}
}

func TestABackupIsDueAfterItsIntervalAFailureARevocationOrAWrongClock(t *testing.T) {
	hourly := settings{Interval: time.Hour}
	for _, c := range []struct {
		rec  record
		age  time.Duration
		want bool
	}{
		{record{settings: hourly}, time.Minute, false},
		{record{settings: hourly}, retryAfter, true},
		{record{settings: hourly, Last: "x"}, 59 * time.Minute, false},
		{record{settings: hourly, Last: "x"}, time.Hour, true},
		{record{settings: hourly, Last: "x", Error: "full"}, retryAfter, true},
		{record{settings: hourly, Last: "x"}, -24 * time.Hour, true},
		{record{settings: hourly, Last: "x", Trust: 1}, time.Second, true},
		{record{}, 24 * time.Hour, false},
	} {
		if c.rec.Attempted = 1e18; c.rec.due(1e18+int64(c.age), 0) != c.want {
			t.Errorf("%+v after %v: want %v", c.rec, c.age, c.want)
		}
	}
}

func TestADirectoryThatHangsBlocksNobodyAndGetsOneCallOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, release, calls := make(chan struct{}, 1), make(chan struct{}), make(chan struct{}, 2)
		defer close(release)
		for range 2 {
			_, err := detach(context.Background(), busy, time.Second, func() (any, error) {
				calls <- struct{}{}
				return <-release, nil
			})
			if !errors.Is(err, errDirectoryHangs) || len(calls) != 1 {
				t.Errorf("got %v after %d calls", err, len(calls))
			}
		}
	})
}

func TestAFailedReadIsNoReasonToPruneABackup(t *testing.T) {
	const old = "20260101-000000-1"
	for _, c := range []struct {
		keep           int
		shared, pruned bool
	}{{keep: 1, pruned: true}, {keep: 2}, {keep: 1, shared: true}} {
		dir := backupfile.Dir{FS: vfs.OS, Path: t.TempDir(), Fits: func(uint64) bool { return true }}
		if err := dir.Write(t.Context(), old, 0, []byte("unreadable"), true); err != nil {
			t.Fatal(err)
		}
		files, err := dir.List()
		if err != nil || len(files) != 1 {
			t.Fatal(files, err)
		}
		place := &backupPlace{Store: dir, BackupDisk: wire.BackupDisk{Files: files}}
		if c.shared {
			place.Store, place.shared = &extraDirectory{dir, make(chan struct{}, 1)}, true
		}
		(&backupRun{term: &leader.Term{Context: t.Context()}, id: "20260202-000000-2"}).prune([]*backupPlace{place}, c.keep)
		if files, err = dir.List(); err != nil || (len(files) == 0) != c.pruned {
			t.Errorf("%+v: %v are left: %v", c, files, err)
		}
	}
}
