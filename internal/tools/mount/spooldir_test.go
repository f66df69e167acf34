package mount

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
)

func TestOnlyTheSpoolOfADeadMountCanBeClaimed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "spools")
	f, path, err := createSpoolFile(dir, "c-1-", func(*os.File) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("the spool is not private: %v, %v", info, err)
	}
	own, _ := spoolFiles(dir, "c-1-")
	if others, _ := spoolFiles(dir, "c-10-"); !slices.Equal(own, []string{path}) || len(others) > 0 {
		t.Errorf("the volume has the spools %q, and another volume has %q", own, others)
	}
	if _, err := claimSpoolFile(path); !errors.Is(err, errSpoolInUse) {
		t.Errorf("claiming the spool of a running mount: %v", err)
	}
	f.Close()
	// The file has no valid header, so nothing says that it may be deleted.
	if err := recoverFile(context.Background(), client.Config{}, path); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("recovering a damaged spool: %v", err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := claimSpoolFile(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("claiming a recovered spool: %v", err)
	}
}

// session stands for a client's session with the masters.
type session struct{}

func (session) Session() ashlar.SessionID                   { return 1 }
func (session) Cluster() (ashlar.ClusterID, ashlar.History) { return ashlar.ClusterID{1}, 1 }

func TestADeletedSpoolAcceptsNothing(t *testing.T) {
	s := &spooler{conf: client.Config{Logger: slog.New(slog.DiscardHandler)}}
	var err error
	s.file, s.path, err = createSpoolFile(filepath.Join(t.TempDir(), "spools"), "c-1-", func(f *os.File) (err error) {
		s.spool, err = spool.New(f, session{}, 1, "")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.file.Close()
	for _, want := range []bool{true, false} {
		s.checkName()
		if got := s.spool.AddFile(new(spool.File), nil, nil) != nil; got != want {
			t.Errorf("a file was accepted: %v, want %v", got, want)
		}
		os.Remove(s.path)
	}
}

func TestASpoolDirectoryMustBePrivate(t *testing.T) {
	shared, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.Chmod(shared, 0o777), os.Symlink(t.TempDir(), link)); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{shared, link} {
		if privateDir(dir) == nil {
			t.Errorf("%s was accepted", dir)
		}
	}
}
