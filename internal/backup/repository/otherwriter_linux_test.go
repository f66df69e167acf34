package repository

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func wantLost(t *testing.T, result stream.Restored, err error, want ...string) {
	t.Helper()
	if err == nil || !slices.EqualFunc(result.Lost, want, func(f stream.LostFile, name string) bool { return string(f.Path) == name }) {
		t.Fatalf("got %+v, %v; want to lose %v", result, err, want)
	}
}

func TestAResumedRestoreNamesAndKeepsTheWritesOfOtherPrograms(t *testing.T) {
	for _, torn := range []bool{false, true} { // with a torn journal, the files lie after the last checkpoint
		f, v := newFixture(t), newVolume(1)
		v.fill("a/edited", 4)
		v.fill("a/intact", 4)
		v.fill("a/large", 6<<20)
		f.writeWith(v.change(0), 0)
		dir, src := t.TempDir(), f.open("")
		if _, err := stream.RestoreDirectory(t.Context(), &failingSource{src, 4 << 20}, dir, stream.RestoreOptions{}); !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}
		if journals, err := filepath.Glob(dir + "/.ashlar-restore-*"); torn {
			check(t, errors.Join(err, os.Truncate(journals[0], 0)))
		}
		changed := []string{"/a/edited", "/a/large", "/a/new"}
		for _, name := range changed {
			check(t, os.WriteFile(dir+name, []byte("mine"), 0o600))
		}
		result, err := stream.RestoreDirectory(t.Context(), src, dir, stream.RestoreOptions{Resume: true})
		wantLost(t, result, err, changed...)
		for _, name := range changed {
			if b, err := os.ReadFile(dir + name); string(b) != "mine" {
				t.Errorf("%s has %d bytes: %v", name, len(b), err)
			}
		}
	}
}

// endHook is a stream that calls a function after its last record.
type endHook struct {
	stream.Source
	hook func() error
}

func (s endHook) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	return errors.Join(s.Source.Send(ctx, start, emit), s.hook())
}

func TestARunningRestoreNoticesTheChangesOfOtherPrograms(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.fill("a/file", 4)
	f.writeWith(v.change(0), 0)
	for lost, change := range map[string]func(dir string) error{
		"/a/file": func(dir string) error { return os.WriteFile(dir+"/a/file", []byte("mine"), 0o600) },
		"/b/new":  func(dir string) error { return os.Mkdir(dir+"/b/new", 0o700) },
		"/":       func(dir string) error { return os.Remove(dir + "/a/file") },
	} {
		dir := t.TempDir()
		// A checkpoint after each record waits for the files.
		result, err := stream.RestoreDirectory(t.Context(), endHook{f.open(""), func() error { return change(dir) }}, dir, stream.RestoreOptions{CheckpointEvery: 1})
		wantLost(t, result, err, lost)
	}
}
