package buckets_test

import (
	"context"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// The cases of TestOnACluster in this file concern what else happens to the target of a transfer.

func (w *world) createdOnACopy() {
	w.createBucket(true)
	w.put("dir/file", "monday")
	w.put("dir/file", "tuesday")
	w.send()
	name := w.name + "-copy"
	for _, dir := range []string{"/b", "/", "/b/dir", "/b/missing"} {
		_, err := w.Objects.Admin().CreateBucket(w.ctx, name, admin.BucketOptions{Volume: name, Path: dir})
		if !errors.Is(err, ashlar.Busy) || !strings.Contains(cmderr.Hint(err), "bucket restore "+name+":/b`") {
			w.t.Fatalf("a bucket in %s: %v; %s", dir, err, cmderr.Hint(err))
		}
	}
	w.must(w.Objects.Admin().CheckBucketDirectory(w.ctx, name, "/beside"))
	w.checkCopy()
	w.must(w.Objects.Admin().CheckBucketDirectory(w.ctx, name, "/"))
}

func (w *world) createdBeforeTheCopy() {
	name := w.name + "-copy"
	info, err := w.Objects.Admin().CreateBucket(w.ctx, w.name, admin.BucketOptions{Volume: w.name, Path: "/", ObjectLock: true})
	w.must(err)
	w.Record = &info.Bucket
	w.put("file", "monday")
	w.put("file", "tuesday")
	w.newVolume(name)
	_, err = w.Objects.Admin().CreateBucket(w.ctx, name, admin.BucketOptions{Volume: name, Path: "/"})
	w.must(err)
	_, err = stream.ReceiveVolume(w.ctx, w.c, w.snapshot(), name, stream.ReceiveOptions{})
	w.must(err)
	w.expectRestore(name, "/", buckets.Options{All: true}, "")
	if got := w.describe(name); len(got.Versions) != 2 {
		w.t.Errorf("the bucket has %+v", got)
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

func (w *world) otherWriter() {
	w.must(w.Files.WriteFile("ledger", []byte("original"), 0o644))
	w.send()
	name, errBroken := w.name+"-copy", errors.New("broken")
	other, err := w.Objects.Volume(w.ctx, name)
	w.must(err)
	write := func() error { return other.WriteFile("ledger", []byte("modified"), 0o644) }
	receive := func(src stream.Source, keep bool, want error) {
		w.t.Helper()
		if _, err := stream.ReceiveVolume(w.ctx, w.c, src, name, stream.ReceiveOptions{KeepDiverged: keep}); !errors.Is(err, want) {
			w.t.Fatalf("got %v, want %v", err, want)
		}
	}
	for _, c := range []struct {
		during, between func() error
		want            error
	}{
		{between: func() error { // readers and snapshots are harmless
			_, err := other.ReadFile("ledger")
			_, failed := other.CreateSnapshot(client.SnapshotOptions{Name: "own"})
			return errors.Join(err, failed)
		}},
		{during: write, want: ashlar.Conflict},
		{between: write, want: ashlar.Conflict},
		{between: func() error { return other.Chmod("ledger", 0o600) }, want: ashlar.Conflict},
		{want: ashlar.Conflict, between: func() error {
			s, err := other.CreateSnapshot(client.SnapshotOptions{Name: "midway"})
			if err == nil {
				_, err = other.Rollback(s, "", nil)
			}
			return err
		}},
	} {
		w.must(w.Files.Mkdir("after-"+w.taken[len(w.taken)-1].Name, 0o755))
		src := w.snapshot()
		if c.during != nil {
			receive(endHook{src, c.during}, false, c.want)
		} else {
			receive(endHook{src, func() error { return errBroken }}, false, errBroken)
			if _, err := buckets.Restore(w.ctx, w.c, name, "/", buckets.Options{All: true}); !errors.Is(err, ashlar.Busy) {
				w.t.Fatalf("the buckets of a partly received volume: %v", err)
			}
			w.must(c.between())
		}
		receive(src, false, c.want)
		receive(src, true, nil)
		if b, err := other.ReadFile(".snapshots/" + src.Header().To.Name + "/ledger"); string(b) != "original" {
			w.t.Fatalf("the received snapshot has %q: %v", b, err)
		}
	}
}
