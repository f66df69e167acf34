package watchfs

import (
	"errors"
	"io/fs"
	"runtime"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/vfstest"
)

func TestItConforms(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) { return Wrap(vfs.OS), t.TempDir() })
}

// stuck returns a watched disk with one file, of which syncs wait for release.
func stuck(t *testing.T) (w *FS, f vfs.File, release chan struct{}) {
	t.Helper()
	release = make(chan struct{})
	w = Wrap(errfs.Wrap(vfs.NewMem(), errfs.StallUntil(errfs.Sync, "", release)))
	f, err := w.Create("file")
	if err != nil {
		t.Fatal(err)
	}
	return w, f, release
}

// begun runs a sync and returns once it is under way.
func begun(w *FS, f vfs.File) (done chan error) {
	done = make(chan error, 1)
	go func() { done <- f.Sync() }()
	for !w.Busy() {
		runtime.Gosched()
	}
	return done
}

func TestAnOperationGrowsOldByWholePeriods(t *testing.T) {
	w, f, release := stuck(t)
	for range 2 * ring { // of quiet
		if age := w.Tick(); age != 0 {
			t.Fatalf("nothing is under way, and %d periods old", age)
		}
	}
	done := begun(w, f)
	for want := range 3 * AgeMax {
		if _, err := f.WriteAt([]byte("others go on"), 0); err != nil {
			t.Fatal(err)
		}
		if age := w.Tick(); age != min(want, AgeMax) {
			t.Fatalf("%d periods old after %d", age, want)
		}
	}
	close(release)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if age := w.Tick(); age != 0 || w.Busy() {
		t.Errorf("it is over, and %d periods old", age)
	}
}

func TestADiskThatIsCutOffIsReachedByNothingNew(t *testing.T) {
	w, f, release := stuck(t)
	done := begun(w, f)
	gone := errors.New("cut off")
	w.Cut(gone)
	if _, err := f.WriteAt([]byte("late"), 0); !errors.Is(err, gone) {
		t.Errorf("a write after the cut: %v", err)
	}
	if _, err := w.Open("file"); !errors.Is(err, gone) {
		t.Errorf("an open after the cut: %v", err)
	}
	if !w.Busy() {
		t.Error("what was under way is forgotten")
	}
	close(release)
	if err := <-done; err != nil {
		t.Errorf("what was under way: %v", err)
	}
	if w.Busy() {
		t.Error("busy, and nothing is under way")
	}
	if err := w.SyncError(); err != nil {
		t.Errorf("no sync failed: %v", err)
	}
}

// Whoever finds the disk idle after a cut knows whether a sync was lost in it.
func TestAFailedSyncIsKnownBeforeItIsOver(t *testing.T) {
	release := make(chan struct{})
	w := Wrap(errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if op.Kind&errfs.Sync == 0 {
			return nil
		}
		<-release
		return syscall.EIO
	}))
	f, err := w.Create("file")
	if err != nil {
		t.Fatal(err)
	}
	if err := w.SyncDir("removed"); !errors.Is(err, fs.ErrNotExist) || w.SyncError() != nil {
		t.Errorf("sync of a directory that is gone: %v, counted as %v", err, w.SyncError())
	}
	done := begun(w, f)
	w.Cut(errors.New("cut off"))
	close(release)
	for w.Busy() {
		runtime.Gosched()
	}
	if err := w.SyncError(); !errors.Is(err, syscall.EIO) {
		t.Errorf("idle, and the sync's error is %v", err)
	}
	<-done
}
