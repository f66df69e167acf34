package fusefs_test

import (
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func TestANewVolumeShowsOneShortInodeNumberInAllCalls(t *testing.T) {
	for _, ino32 := range []bool{false, true} {
		dir, _ := mountClient(t, filetest.New(), func(o *fusefs.Options) { o.Ino32 = ino32 })
		name := filepath.Join(dir, "f")
		ok(t, os.WriteFile(name, nil, 0o644))
		var stat unix.Stat_t
		ok(t, unix.Stat(name, &stat))
		var statx unix.Statx_t
		ok(t, unix.Statx(unix.AT_FDCWD, name, unix.AT_STATX_FORCE_SYNC, unix.STATX_INO|unix.STATX_BTIME, &statx))
		if stat.Ino > math.MaxUint32 || statx.Ino != stat.Ino {
			t.Errorf("stat shows %d, and statx shows %d", stat.Ino, statx.Ino)
		}

		d, err := os.Open(dir)
		ok(t, err)
		entries := make([]byte, 4096)
		n, err := unix.Getdents(int(d.Fd()), entries)
		ok(t, err)
		ok(t, d.Close())
		var listed uint64
		for entries = entries[:n]; len(entries) > 0; entries = entries[binary.NativeEndian.Uint16(entries[16:]):] {
			listed = max(listed, binary.NativeEndian.Uint64(entries)) // the file is newer than the root
		}
		if listed != stat.Ino {
			t.Errorf("the listing shows %d, and stat shows %d", listed, stat.Ino)
		}
	}
}
