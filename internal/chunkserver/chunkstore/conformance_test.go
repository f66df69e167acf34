package chunkstore_test

import (
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

func TestConformanceOnARealFileSystem(t *testing.T) {
	t.Parallel()
	chunkstoretest.Run(t, func(t *testing.T) chunkstoretest.Place {
		return chunkstoretest.Place{FS: vfs.OS, Dir: filepath.Join(t.TempDir(), "disk")}
	})
}

func TestConformanceInMemory(t *testing.T) {
	t.Parallel()
	chunkstoretest.Run(t, func(*testing.T) chunkstoretest.Place {
		return chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
	})
}
