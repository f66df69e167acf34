//go:build integration

package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/randomtree"
)

var (
	streamSeed   = flag.Uint64("stream-seed", 1, "seed of the random changes that are sent and backed up")
	streamRounds = flag.Int("stream-rounds", 3, "number of snapshots that are sent and backed up")
	backupFiles  = flag.Int("backup-files", 500, "number of files among which a backup finds 100 changed blocks")
)

// streams is a cluster with a client and a backup repository.
type streams struct {
	*cluster
	client *client.Client
	repo   *repository.Repository
	key    *age.X25519Identity
}

func startStreams(t *testing.T, volumes ...string) *streams {
	c := start(t)
	for _, name := range volumes {
		c.Ashlar("volume", "create", name)
	}
	s, err := store.Open(store.Config{Location: harness.TempDir(t)}, "")
	c.Check(err)
	c.Check(store.Prepare(c.Ctx, s))
	key, err := age.GenerateX25519Identity()
	c.Check(err)
	return &streams{c, c.sdk("streams"), repository.Open(s, "job"), key}
}

func (s *streams) volume(name string) *client.Volume {
	v, err := s.client.Volume(s.Ctx, name)
	s.Check(err)
	return v
}

// snapshot takes a snapshot and opens its stream.
func (s *streams) snapshot(volume, from, to string) *stream.VolumeSource {
	_, err := s.volume(volume).CreateSnapshot(client.SnapshotOptions{Name: to})
	s.Check(err)
	src, err := stream.OpenVolume(s.Ctx, s.client, volume, from, to)
	s.Check(err)
	return src
}

func (s *streams) describe(volume, path string) map[string]string {
	s.T.Helper()
	info, err := s.volume(volume).Stat(path)
	s.Check(err)
	files, err := plumbing.OpenFS(s.Ctx, s.client, volume, nil)
	s.Check(err)
	tree, err := randomtree.Describe(s.Ctx, files, info.Sys().(*ashlar.Attr).Inode)
	s.Check(errors.Join(err, files.Close(s.Ctx)))
	return tree
}

func (s *streams) same(what string, want, got map[string]string) {
	s.T.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		s.T.Fatalf("%s differs from its source:\n%s", what, diff)
	}
}

// send serializes a stream from a position on, and returns a reader for a share of the bytes.
func (s *streams) send(src stream.Source, start stream.Position, share float64) stream.Source {
	var b bytes.Buffer
	s.Check(stream.Write(s.Ctx, &b, src, start))
	r, err := stream.NewReader(bytes.NewReader(b.Bytes()[:min(b.Len(), 1000+int(float64(b.Len())*share))]))
	s.Check(err)
	return r
}

func (s *streams) backUp(src stream.Source) repository.Backup {
	b, err := s.repo.Write(s.Ctx, src, repository.WriteOptions{Recipients: []string{s.key.Recipient().String()}})
	s.Check(err)
	return b
}

func (s *streams) read(b repository.Backup) *repository.Reader {
	r, err := s.repo.Read(s.Ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{s.key}})
	s.Check(err)
	s.T.Cleanup(func() { s.Check(r.Close()) })
	return r
}

// describeLocal is randomtree.Describe for a directory of this machine.
func describeLocal(root string) (map[string]string, error) {
	out, firstName := map[string]string{}, map[uint64]string{}
	for queue := []string{""}; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		var st unix.Stat_t
		if err := unix.Lstat(root+p, &st); err != nil {
			return nil, err
		}
		if first, ok := firstName[st.Ino]; ok {
			out[p] = fmt.Sprintf("link to %q", first)
			continue
		}
		firstName[st.Ino] = p
		text := fmt.Sprintf("type %d mode %o owner %d:%d device %d mtime %d", st.Mode>>12, st.Mode&0o7777, st.Uid, st.Gid, st.Rdev, st.Mtim.Nano())
		b := make([]byte, 4096)
		n, err := unix.Llistxattr(root+p, b)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(strings.FieldsFuncSeq(string(b[:n]), func(r rune) bool { return r == 0 })) {
			if n, err = unix.Lgetxattr(root+p, name, b); err != nil {
				return nil, err
			}
			text += fmt.Sprintf(" %s=%x", name, b[:n])
		}
		var content string
		switch st.Mode & syscall.S_IFMT {
		case syscall.S_IFLNK:
			content, err = os.Readlink(root + p)
		case syscall.S_IFREG:
			b, err = os.ReadFile(root + p)
			content = fmt.Sprintf("links %d size %d %x", st.Nlink, len(b), sha256.Sum256(b))
		case syscall.S_IFDIR:
			var entries []fs.DirEntry
			entries, err = os.ReadDir(root + p)
			for _, e := range entries {
				if e.Name() != client.SnapshotsDir {
					queue = append(queue, p+"/"+e.Name())
				}
			}
		}
		if err != nil {
			return nil, err
		}
		out[p] = text + " " + content
	}
	return out, nil
}

func TestEveryReceivedOrRestoredSnapshotEqualsItsSource(t *testing.T) {
	s, random := startStreams(t, "source", "copy", "second", "restored"), rand.New(rand.NewPCG(*streamSeed, 0))
	files, err := plumbing.OpenFS(s.Ctx, s.client, "source", nil)
	s.Check(err)
	var from string
	var want map[string]string
	var backup repository.Backup
	for round := range *streamRounds + 1 {
		// Random changes may replace the program, so the last round only rewrites it.
		to, last := fmt.Sprint("s", round), round == *streamRounds
		if round%4 == 2 && !last { // Deleted inodes return.
			snapshots, err := s.volume("source").Snapshots()
			s.Check(err)
			_, err = s.volume("source").Rollback(snapshots[0], "before-"+to, nil)
			s.Check(err)
		}
		if !last {
			s.Check(randomtree.Change(s.Ctx, files, random, 60, 3<<20))
		}
		s.writeProgram(to)
		src := s.snapshot("source", from, to)
		want = s.describe("source", ".snapshots/"+to)
		if p := want["/program"]; !strings.Contains(p, "mode 4755") || !strings.Contains(p, "security.capability") {
			t.Fatalf("the source has the program %q", p)
		}

		o := stream.ReceiveOptions{CheckpointWork: 1 << (16 + random.IntN(6))}
		if round == 2 {
			s.Check(s.volume("copy").WriteFile("own", []byte("data"), 0o644))
			if _, err := stream.ReceiveVolume(s.Ctx, s.client, src, "copy", o); !errors.Is(err, ashlar.Conflict) {
				t.Fatalf("a volume that has diverged: %v", err)
			}
			o.KeepDiverged = true
		}
		// The transfer breaks twice. Each attempt resumes at the last checkpoint.
		for _, share := range []float64{random.Float64(), random.Float64(), 1} {
			at, err := stream.ResumePosition(s.Ctx, s.client, "copy", false)
			s.Check(err)
			result, err := stream.ReceiveVolume(s.Ctx, s.client, s.send(src, at, share), "copy", o)
			if err != nil && (share == 1 || !strings.Contains(err.Error(), "ends too early")) {
				t.Fatal(err)
			}
			if result.Diverged != "" {
				_, err := s.volume("copy").Stat(".snapshots/" + result.Diverged + "/own")
				s.Check(err)
			}
		}
		s.same("received snapshot "+to, want, s.describe("copy", ".snapshots/"+to))

		// The commands pass the copy on to a third volume.
		send := s.Command(s.Ctx, "send", "copy@"+to)
		if from != "" {
			send.Args = append(send.Args, "--from", from)
		}
		receive := s.Command(s.Ctx, "receive", "second")
		sent, err := send.Output()
		s.Check(err)
		receive.Stdin = bytes.NewReader(sent)
		if out, err := receive.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		s.same("forwarded snapshot "+to, want, s.describe("second", ".snapshots/"+to))

		backup = s.backUp(src)
		_, err = stream.RestoreVolume(s.Ctx, s.client, s.read(backup), "restored", to, stream.RestoreOptions{})
		s.Check(err)
		s.same("restored backup "+to, want, s.describe("restored", to))
		s.Check(src.Close(s.Ctx))
		from = to
	}

	s.refusesAStoreInsideTheVolume()
	s.restoresEveryBackupOfAnImage(random)

	s.Ashlar("volume", "delete", "source", "--force")
	dir := filepath.Join(s.Dir, "restored")
	result, err := stream.RestoreDirectory(s.Ctx, s.read(backup), dir, stream.RestoreOptions{})
	if err != nil || result.Warnings != nil {
		t.Fatal(result.Warnings, err)
	}
	got, err := describeLocal(dir)
	s.Check(err)
	s.same("the local restore", want, got)
}

// writeProgram creates or rewrites a setuid program with capabilities. A write or a change of owner removes both.
func (s *streams) writeProgram(contents string) {
	v, netRaw := s.volume("source"), append([]byte{1, 0, 0, 2, 0, 0x20}, make([]byte, 14)...)
	s.Check(errors.Join(v.WriteFile("program", []byte(contents), 0o755), v.Sync()))
	s.Check(errors.Join(v.Chown("program", 5, 5), v.Chmod("program", 0o755|fs.ModeSetuid), v.SetXattr("program", "security.capability", netRaw, 0), v.Sync()))
}

var errBrokenOff = errors.New("the test has broken off the stream")

// brokenSource fails after a number of records.
type brokenSource struct {
	stream.Source
	records int
}

func (b *brokenSource) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	return b.Source.Send(ctx, start, func(r *stream.Record) error {
		if b.records--; b.records < 0 {
			return errBrokenOff
		}
		return emit(r)
	})
}

// restoresEveryBackupOfAnImage backs up an image that is written, zeroed, shrunk and grown.
func (s *streams) restoresEveryBackupOfAnImage(random *rand.Rand) {
	const sector = 512
	_, err := s.client.CreateImage(s.Ctx, "disk", client.CreateImage{Size: 1 << 20})
	s.Check(err)
	var want []byte
	var from string
	for round, size := range []int{6 << 20, 2 << 20, 5 << 20, 4 << 20} {
		to := fmt.Sprint("s", round)
		s.Check(s.client.ResizeImage(s.Ctx, "disk", uint64(size), true))
		want = append(want, make([]byte, size)...)[:size]
		disk, err := s.client.OpenImage(s.Ctx, "disk", client.OpenImage{})
		s.Check(err)
		for i := range 12 {
			offset := random.IntN(size/sector) * sector
			part := want[offset:min(size, offset+sector*(1+random.IntN(1000)))]
			if clear(part); i%3 == 2 {
				s.Check(disk.Zero(s.Ctx, uint64(offset), uint64(len(part))))
				continue
			}
			_, _ = rand.NewChaCha8([32]byte{byte(round), byte(i)}).Read(part)
			s.Check(disk.WriteAt(s.Ctx, part, uint64(offset), false))
		}
		s.Check(errors.Join(disk.Close(s.Ctx), s.client.SnapshotImage(s.Ctx, "disk@"+to)))
		src, err := stream.OpenImage(s.Ctx, s.client, "disk", from, to)
		s.Check(err)
		backup, raw := s.read(s.backUp(src)), filepath.Join(s.Dir, to+".raw")
		_, err = stream.RestoreRawFile(s.Ctx, backup, raw)
		s.Check(err)
		if got, err := os.ReadFile(raw); err != nil || !bytes.Equal(got, want) {
			s.T.Fatalf("the raw file of %s differs: %v", to, err)
		}

		receive := func(src stream.Source, name string, want error) {
			s.T.Helper()
			if _, err := stream.ReceiveImage(s.Ctx, s.client, src, name, stream.ReceiveOptions{CheckpointWork: 100 << 10}); !errors.Is(err, want) {
				s.T.Fatalf("receive %s: %v, want %v", name, err, want)
			}
		}
		records := 0
		s.Check(backup.Send(s.Ctx, stream.Position{}, func(*stream.Record) error { records++; return nil }))
		receive(&brokenSource{backup, min(3+3*round, records-1)}, to, errBrokenOff)
		if round == 0 { // A stream and a backup of one snapshot cannot resume each other.
			receive(src, to, ashlar.Exist)
			receive(&brokenSource{src, 4}, "mixed", errBrokenOff)
			receive(backup, "mixed", ashlar.Exist)
		}
		receive(backup, to, nil)
		s.is(s.open(s.client, to, client.OpenImage{ReadOnly: true}), 0, want)
		s.Check(src.Close(s.Ctx))
		from = to
	}
}

func (s *streams) refusesAStoreInsideTheVolume() {
	link := filepath.Join(s.Dir, "link")
	s.Check(os.Symlink(s.mnt, link))
	for _, dir := range []string{s.mnt, link + "/store"} {
		out, err := s.Command(s.Ctx, "backup", "add", "j", "main:", dir, "--node", "n1", "--public-key", s.key.Recipient().String()).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "is on volume main") {
			s.T.Errorf("the store %s: %v: %s", dir, err, out)
		}
	}
}

func TestAnIncrementalBackupCostsOnlyTheChange(t *testing.T) {
	const block, changed, perDirectory = 4096, 100, 1000
	s := startStreams(t, "source")
	v, files := s.volume("source"), *backupFiles
	name := func(i int) string { return fmt.Sprintf("top/%d/%d", i/perDirectory, i) }
	each := func(n int, f func(i int) error) {
		group, ctx := errgroup.WithContext(s.Ctx)
		group.SetLimit(64)
		for i := 0; i < n && ctx.Err() == nil; i++ {
			group.Go(func() error { return f(i) })
		}
		s.Check(errors.Join(group.Wait(), v.Sync()))
	}
	write := func(i, size int) error {
		b := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16), byte(size >> 12)}).Read(b)
		f, err := v.OpenFile(name(i), os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		_, err = f.Write(b)
		return errors.Join(err, f.Close())
	}
	s.Check(v.Mkdir("top", 0o755))
	each((files+perDirectory-1)/perDirectory, func(i int) error { return v.Mkdir(fmt.Sprint("top/", i), 0o755) })
	// A view with a cache, as a mount has, creates files without waiting for each one.
	mount, err := plumbing.OpenFS(s.Ctx, s.sdk("mount"), "source", func(ashlar.Inode, uint64, uint64) {})
	s.Check(err)
	for first := 0; first < files; first += perDirectory {
		dir, err := v.Stat(filepath.Dir(name(first)))
		s.Check(err)
		for i := first; i < min(first+perDirectory, files); i++ {
			m := &wire.Make{Parent: dir.Sys().(*ashlar.Attr).Inode, Name: fmt.Sprint(i), Mode: 0o644, Exclusive: true}
			h, _, err := mount.Create(s.Ctx, ashlar.Cred{Checked: true}, m, file.Write)
			s.Check(err)
			s.Check(h.Close(s.Ctx))
		}
	}
	s.Check(mount.Close(s.Ctx))
	each(changed, func(i int) error { return write(i*(files/changed), 4*block) })
	timed := func(what string, src *stream.VolumeSource) repository.Backup {
		began := time.Now()
		b := s.backUp(src)
		t.Logf("%s: %d of %d files, %d bytes stored, %v", what, b.Files, files, b.Stored, time.Since(began))
		return b
	}
	timed("full backup", s.snapshot("source", "", "full"))

	each(changed, func(i int) error { return write(i*(files/changed), block) })
	b := timed("100 changed blocks", s.snapshot("source", "full", "blocks"))
	if b.Bytes != changed*block || b.Stored > 2*changed*block || b.Files > changed+2 {
		t.Errorf("the backup has %+v", b.Progress)
	}

	s.Check(v.Rename("top", "renamed"))
	var sent bytes.Buffer
	s.Check(stream.Write(s.Ctx, &sent, s.snapshot("source", "blocks", "renamed"), stream.Position{}))
	if sent.Len() > 4096 {
		t.Errorf("renaming a directory sends %d bytes", sent.Len())
	}
}
