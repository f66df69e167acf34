//go:build integration

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func randomBytes(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// backUpAsJob takes a snapshot of the volume source, and stores it as a job does. base is nil for a full backup.
func (s *streams) backUpAsJob(base *repository.Backup, to string) (repository.Backup, *stream.VolumeSource) {
	if base == nil {
		base = new(repository.Backup)
	}
	s.Check(s.volume("source").Sync())
	src := s.snapshot("source", base.Snapshot.Name, to)
	src.ForBackup(base.Unreadable)
	return s.backUp(src), src
}

// restoresSnapshot restores a backup into the volume restored, with an interruption.
func (s *streams) restoresSnapshot(b repository.Backup) {
	name, src := b.Snapshot.Name, s.read(b)
	if _, err := stream.RestoreVolume(s.Ctx, s.client, &brokenSource{src, 5}, "restored", name, stream.RestoreOptions{}); !errors.Is(err, errBrokenOff) {
		s.T.Fatal(err)
	}
	_, err := stream.RestoreVolume(s.Ctx, s.client, src, "restored", name, stream.RestoreOptions{Resume: true})
	s.Check(err)
	s.same("restored backup "+name, s.describe("source", ".snapshots/"+name), s.describe("restored", name))
}

func TestABackupStoresUnchangedClonesOnce(t *testing.T) {
	const size = 6 << 20
	s := startStreams(t, "source", "restored")
	v := s.volume("source")
	patch := func(name string, b []byte, offset int64) {
		f, err := v.OpenFile(name, os.O_WRONLY, 0)
		s.Check(err)
		_, err = f.WriteAt(b, offset)
		s.Check(errors.Join(err, f.Close()))
	}
	s.Check(errors.Join(v.WriteFile("original", randomBytes(1, size), 0o644), v.WriteFile("unrelated", randomBytes(2, size), 0o644)))
	for i := range 5 {
		s.Check(v.Clone("original", fmt.Sprint("clone", i)))
	}
	patch("clone3", randomBytes(3, 8192), 0)
	patch("clone4", make([]byte, 8192), 5<<20)
	b, _ := s.backUpAsJob(nil, "full")
	if b.Bytes > 2*size+1<<20 {
		t.Errorf("the full backup has %d bytes", b.Bytes)
	}
	s.restoresSnapshot(b)

	s.Check(errors.Join(v.Clone("unrelated", "later"), v.Clone("clone3", "second"), v.Remove("clone3"), v.Clone("clone1", "third")))
	patch("unrelated", randomBytes(4, 8192), 1<<20)
	if b, _ = s.backUpAsJob(&b, "increment"); b.Bytes > 1<<20 {
		t.Errorf("the increment has %d bytes", b.Bytes)
	}
	s.restoresSnapshot(b)

	// A backup that is interrupted within a clone resumes.
	src := s.snapshot("source", "", "resumed")
	src.ForBackup(nil)
	o := repository.WriteOptions{Recipients: b.Recipients, SegmentData: 1}
	for err, records := errBrokenOff, 3; err != nil; records++ {
		if b, err = s.repo.Write(s.Ctx, &brokenSource{src, records}, o); err != nil && !errors.Is(err, errBrokenOff) {
			t.Fatal(err)
		}
	}
	s.restoresSnapshot(b)
}

func TestAFileBelowTheSnapshotsDirectoryIsNoOriginalOfALaterClone(t *testing.T) {
	const size = 1 << 20
	s := startStreams(t, "source")
	v := s.volume("source")
	s.Check(errors.Join(v.MkdirAll(".snapshots/old", 0o755), v.WriteFile(".snapshots/old/file", randomBytes(1, size), 0o644)))
	b, _ := s.backUpAsJob(nil, "full")
	s.Check(v.Clone(".snapshots/old/file", "file"))
	if b, _ = s.backUpAsJob(&b, "increment"); b.Bytes != size {
		t.Errorf("the increment has %d bytes", b.Bytes)
	}
}

func TestABackupNamesAnUnreadableFileAndIncludesItLater(t *testing.T) {
	s := startStreams(t, "source", "restored")
	v, payroll := s.volume("source"), randomBytes(1, 200<<10)
	s.Check(errors.Join(v.Mkdir("office", 0o755), v.WriteFile("office/payroll", payroll, 0o644), v.WriteFile("other", []byte("intact"), 0o644), v.Sync()))
	flip := func() { // all replicas
		s.Check(filepath.WalkDir(s.Dir, func(name string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() || !strings.Contains(name, "/chunks/") {
				return nil // files come and go
			}
			b, _ := os.ReadFile(name)
			at := bytes.Index(b, payroll[1:33])
			if at < 0 {
				return nil
			}
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			s.Check(err)
			_, err = f.WriteAt([]byte{^b[at-1]}, int64(at-1))
			return errors.Join(err, f.Close())
		}))
	}
	flip()
	b, src := s.backUpAsJob(nil, "damaged")
	if warning := src.DescribeUnreadable(s.Ctx, b.Unreadable); !strings.Contains(warning, "source:/office/payroll") {
		t.Fatal(b.Unreadable, warning)
	}
	b, _ = s.backUpAsJob(&b, "still-damaged")
	result, err := stream.RestoreVolume(s.Ctx, s.client, s.read(b), "restored", "damaged", stream.RestoreOptions{})
	if err == nil || len(result.Lost) != 1 || result.Lost[0].Path != "/office/payroll" {
		t.Fatal(result, err)
	}
	flip()
	if b, _ = s.backUpAsJob(&b, "readable"); len(b.Unreadable) > 0 {
		t.Fatal(b.Unreadable)
	}
	s.restoresSnapshot(b)
}
