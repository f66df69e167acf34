package file_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// writeClosed creates a file and closes it without a sync.
func writeClosed(t *testing.T, fs *file.FS, name, data string) {
	t.Helper()
	h := create(t, fs, name)
	ok(t, h.WriteAt(ctx, []byte(data), 0))
	ok(t, h.Close(ctx))
}

// wantAfterPowerLoss cuts the power and checks what a new client reads.
func wantAfterPowerLoss(t *testing.T, c *filetest.Cluster, want map[string]string) {
	t.Helper()
	c.PowerLoss()
	fs, _ := newFS(c)
	for name, data := range want {
		if got := string(contents(t, open(t, fs, name, file.Read))); got != data {
			t.Errorf("%s has %q after the power loss, want %q", name, got, data)
		}
	}
}

// eachKindOfClient runs a test with a client like the SDK and with one like a mount.
func eachKindOfClient(t *testing.T, test func(t *testing.T, c *filetest.Cluster, fs *file.FS)) {
	for name, newClient := range map[string]func(*filetest.Cluster) (*file.FS, *filetest.Client){"sdk": newFS, "mount": newWriteBehind} {
		t.Run(name, func(t *testing.T) {
			c := filetest.New()
			fs, _ := newClient(c)
			test(t, c, fs)
		})
	}
}

func renameInRoot(fs *file.FS, from, to string, flags uint32) error {
	_, _, err := fs.Rename(ctx, root, &wire.Rename{OldParent: fs.Root(), OldName: from, NewParent: fs.Root(), NewName: to, Flags: flags})
	return err
}

func TestCloseSyncsOpenAndClosedFiles(t *testing.T) {
	eachKindOfClient(t, func(t *testing.T, c *filetest.Cluster, fs *file.FS) {
		other, _ := newFS(c)
		for _, name := range []string{"closed", "truncated", "cloned", "removed"} {
			writeClosed(t, fs, name, "data")
		}
		ok(t, fs.FlushAll(ctx))
		ok(t, open(t, other, "truncated", rw).Truncate(ctx, 2))
		_, err := other.Clone(ctx, root, &wire.Clone{Source: c.Inode("cloned"), Parent: other.Root(), Name: "clone"})
		ok(t, err)
		_, err = other.Remove(ctx, root, other.Root(), "removed", false)
		ok(t, err)
		ok(t, create(t, fs, "open").WriteAt(ctx, []byte("data"), 0))
		writeClosed(t, fs, "last", "data")
		ok(t, fs.Sync(ctx))
		wantAfterPowerLoss(t, c, map[string]string{"closed": "data", "truncated": "da", "cloned": "data", "open": "data", "last": "data"})

		writeClosed(t, fs, "later", "data")
		ok(t, fs.Close(ctx))
		wantAfterPowerLoss(t, c, map[string]string{"later": "data"})
	})
}

func TestClosingFilesSyncsNothingUntilAsked(t *testing.T) {
	c := filetest.New()
	fs, _ := newFS(c)
	for k := range 10 {
		writeClosed(t, fs, fmt.Sprint("f", k), "data")
	}
	ok(t, renameInRoot(fs, "f0", "free", 0))
	_, err := fs.Remove(ctx, root, fs.Root(), "f1", false)
	ok(t, err)
	for _, want := range []int{0, 9, 9} {
		if _, syncs := c.Requests(); syncs != want {
			t.Fatalf("%d syncs, want %d", syncs, want)
		}
		ok(t, fs.Sync(ctx))
	}
}

func TestAFullTableOfUnsyncedFilesForgetsNone(t *testing.T) {
	c := filetest.New()
	cl := c.Client()
	fs := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Lease: func() time.Duration { return time.Minute }, UnsyncedMax: 2})
	cl.Attach(fs)
	want := map[string]string{}
	for k := range 40 {
		name := fmt.Sprint("f", k)
		want[name] = name
		writeClosed(t, fs, name, name)
	}
	if _, syncs := c.Requests(); syncs < 40-4 {
		t.Errorf("%d of 40 files were synced, and the table holds at most 4", syncs)
	}
	ok(t, fs.Sync(ctx))
	wantAfterPowerLoss(t, c, want)
}

func TestAnIdleClientNeedsNoChunkserverToClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		fs, cl := newFS(c)
		writeClosed(t, fs, "first", "data")
		<-time.After(time.Second)
		writeClosed(t, fs, "second", "data")
		<-time.After(2 * file.SyncClosedAfter)
		cl.SetFault(func(op string) error {
			if op == "sync" {
				return ashlar.IO
			}
			return nil
		})
		ok(t, fs.Close(ctx))
		if _, syncs := c.Requests(); syncs != 2 {
			t.Errorf("%d files were synced, want 2", syncs)
		}
	})
}

func TestSyncReportsAFileThatCannotBeSynced(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	writeClosed(t, fs, "f", "data")
	cl.SetFault(func(op string) error {
		if op == "sync" {
			return ashlar.IO
		}
		return nil
	})
	if err := fs.Sync(ctx); !errors.Is(err, ashlar.IO) {
		t.Errorf("Sync returned %v, want an I/O error", err)
	}
}

func TestAReplacingRenameSyncsTheNewContent(t *testing.T) {
	for name, replace := range map[string]func(t *testing.T, fs, other *file.FS){
		"just closed": func(t *testing.T, fs, _ *file.FS) {
			writeClosed(t, fs, "tmp", "new")
			ok(t, renameInRoot(fs, "tmp", "f", 0))
		},
		"still open": func(t *testing.T, fs, _ *file.FS) {
			ok(t, create(t, fs, "tmp").WriteAt(ctx, []byte("new"), 0))
			ok(t, renameInRoot(fs, "tmp", "f", 0))
		},
		"closed long before": func(t *testing.T, fs, _ *file.FS) {
			h := create(t, fs, "tmp")
			ok(t, h.WriteAt(ctx, []byte("new"), 0))
			ok(t, h.Close(ctx))
			waitFor(t, "the file is released", func() bool { return !fs.IsOpen(h.Inode()) })
			ok(t, renameInRoot(fs, "tmp", "f", 0))
		},
		"buffered by another client": func(t *testing.T, fs, other *file.FS) {
			ok(t, create(t, fs, "tmp").WriteAt(ctx, []byte("new"), 0))
			ok(t, renameInRoot(other, "tmp", "f", 0))
		},
		"exchanged": func(t *testing.T, fs, _ *file.FS) {
			writeClosed(t, fs, "tmp", "new")
			ok(t, renameInRoot(fs, "f", "tmp", wire.RenameExchange))
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachKindOfClient(t, func(t *testing.T, c *filetest.Cluster, fs *file.FS) {
				other, _ := newFS(c)
				writeClosed(t, fs, "f", "old")
				ok(t, fs.Sync(ctx))
				replace(t, fs, other)
				ok(t, fs.SyncNames(ctx))
				wantAfterPowerLoss(t, c, map[string]string{"f": "new"})
			})
		})
	}
}

func TestARenameReplacesNothingIfTheSyncFails(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	writeClosed(t, fs, "f", "old")
	ok(t, fs.Sync(ctx))
	writeClosed(t, fs, "tmp", "new")
	cl.SetFault(func(op string) error {
		if op == "sync" {
			return ashlar.IO
		}
		return nil
	})
	if err := renameInRoot(fs, "tmp", "f", 0); !errors.Is(err, ashlar.IO) {
		t.Errorf("rename returned %v, want an I/O error", err)
	}
	wantAfterPowerLoss(t, c, map[string]string{"f": "old"})
}

func TestAFileThatIsTruncatedAndRewrittenIsSyncedBeforeItsSizeIsCommitted(t *testing.T) {
	c := filetest.New()
	fs, cl := newWriteBehind(c)
	writeClosed(t, fs, "f", "old")
	ok(t, fs.Sync(ctx))
	h := open(t, fs, "f", rw|file.Truncate)
	ok(t, h.Flush(ctx)) // as a shell does after dup2
	var commitsAtSync atomic.Int64
	cl.Synced = func() { commitsAtSync.Store(int64(c.Count("Commit"))) }
	ok(t, h.WriteAt(ctx, []byte("new"), 0))
	ok(t, h.Close(ctx))
	ok(t, fs.FlushAll(ctx)) // in case it is written behind the close
	if int(commitsAtSync.Load()) >= c.Count("Commit") {
		t.Error("the size was committed before the data was synced")
	}
	wantAfterPowerLoss(t, c, map[string]string{"f": "new"})
}

func TestACloneIsSynced(t *testing.T) {
	eachKindOfClient(t, func(t *testing.T, c *filetest.Cluster, fs *file.FS) {
		other, _ := newFS(c)
		h := create(t, fs, "f")
		ok(t, h.WriteAt(ctx, []byte("data"), 0))
		ok(t, fs.SyncNames(ctx))
		_, err := other.Clone(ctx, root, &wire.Clone{Source: h.Inode(), Parent: other.Root(), Name: "clone"})
		ok(t, err)
		wantAfterPowerLoss(t, c, map[string]string{"clone": "data"})
	})
}

// loseAtNextSync has the next sync report a power loss, as the object layer does once.
func loseAtNextSync(cl *filetest.Client) {
	var reported atomic.Bool
	cl.SetFault(func(op string) error {
		if op == "sync" && !reported.Swap(true) {
			return ashlar.E(op, ashlar.IO, "", object.ErrUnsyncedLost)
		}
		return nil
	})
}

func TestALossThatABackgroundSyncFindsIsReportedLater(t *testing.T) {
	for _, by := range []string{"fsync", "fsync of an older handle", "rename"} {
		synctest.Test(t, func(t *testing.T) {
			fs, cl := newFS(filetest.New())
			defer fs.Close(ctx)
			writeClosed(t, fs, "f", "old")
			ok(t, fs.Sync(ctx))
			writeClosed(t, fs, "tmp", "new")
			use := func() error { return open(t, fs, "tmp", rw).Sync(ctx, false) }
			switch by {
			case "fsync of an older handle":
				h := open(t, fs, "tmp", rw)
				use = func() error { return h.Sync(ctx, false) }
			case "rename":
				use = func() error { return renameInRoot(fs, "tmp", "f", 0) }
			}
			loseAtNextSync(cl)
			<-time.After(3 * file.SyncClosedAfter)
			if err := use(); !errors.Is(err, object.ErrUnsyncedLost) {
				t.Errorf("%s returned %v, want the loss", by, err)
			}
			ok(t, use())
		})
	}
}

func TestSyncReportsAFailedWriteOnce(t *testing.T) {
	for _, state := range []string{"open", "just closed"} {
		synctest.Test(t, func(t *testing.T) {
			fs, _, _ := refusing(filetest.New(), "write")
			h := create(t, fs, "f")
			ok(t, h.WriteAt(ctx, []byte("data"), 0))
			if state == "just closed" {
				ok(t, h.Close(ctx))
			}
			if err := fs.Sync(ctx); !errors.Is(err, ashlar.NoSpace) {
				t.Errorf("%s: Sync returned %v, want the error of the write", state, err)
			}
			<-time.After(time.Second)
			ok(t, fs.Sync(ctx))
			if state == "just closed" {
				h = open(t, fs, "f", rw)
			}
			if err := h.Close(ctx); !errors.Is(err, ashlar.NoSpace) {
				t.Errorf("%s: Close returned %v, want the error of the write", state, err)
			}
			ok(t, fs.Close(ctx))
		})
	}
}
