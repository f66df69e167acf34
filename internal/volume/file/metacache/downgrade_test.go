package metacache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache/metacachetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestExclusiveLeasesOfUnchangedFilesAreDowngraded(t *testing.T) {
	for _, c := range []struct {
		name  string
		files ashlar.Inode
		open  bool
		want  wire.LeaseMode
	}{
		{"many closed files", 2*evictBatch + 1, false, wire.LeaseShared},
		{"few closed files", downgradeAbove, false, wire.LeaseExclusive},
		{"open files", 2 * downgradeAbove, true, wire.LeaseExclusive},
	} {
		synctest.Test(t, func(t *testing.T) {
			tree := treeOf(t, Options{Meta: &metacachetest.Leader{}, Files: &metacachetest.Files{Open: c.open}, Lease: func() time.Duration { return time.Hour }})
			const written = ashlar.Inode(1)
			for ino := written; ino <= c.files; ino++ {
				a := metacachetest.File(ino, 1)
				tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseExclusive)
			}
			<-time.After(DowngradeEvery + time.Second)
			if got := tree.Holds(c.files); got != wire.LeaseExclusive {
				t.Fatalf("%s: the first scan left a new lease %v", c.name, got)
			}
			tree.EndUse(tree.UseNow(written, wire.LeaseExclusive))
			<-time.After(DowngradeEvery)
			if got := tree.Holds(written); got != wire.LeaseExclusive {
				t.Errorf("%s: the lease on a file that was just written is %v", c.name, got)
			}
			for ino := written + 1; ino <= c.files; ino++ {
				if got := tree.Holds(ino); got != c.want {
					t.Fatalf("%s: the lease on file %d is %v, want %v", c.name, ino, got, c.want)
				}
			}
		})
	}
}
