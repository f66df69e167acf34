package index

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The archive grows to more than twice the size of the index, and a disk's reserve does not depend on that size.
func TestTheArchiveLeavesRoomForCommits(t *testing.T) {
	const capacity, leaves = 2 << 20, 512 << 10
	copies, disk, random := vfs.NewMem(), vfs.NewMem(), rand.NewChaCha8([32]byte{})
	disk.SetCapacity(capacity)
	x, err := Create(Config{
		Engine: sortedtest.Engine{}, Places: [2]Place{{FS: copies, Dir: "/0"}, {FS: copies, Dir: "/1"}}, Random: random.Uint64,
		Archive: Place{FS: disk, Dir: "/archive"}, ArchiveLeaves: leaves, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	value, least := make([]byte, 32<<10), uint64(capacity)
	for i := range 100 {
		_, _ = random.Read(value)
		e := x.NewEdit()
		e.SetValue(1, fmt.Sprint(i%30), string(value))
		if err := e.Commit(); err != nil {
			t.Fatal(err)
		}
		u, _ := disk.Usage("/")
		least = min(least, u.Free)
	}
	if least < leaves || least > 2*leaves {
		t.Fatalf("the archive has left %d bytes at least, expected a little more than %d", least, leaves)
	}
}
