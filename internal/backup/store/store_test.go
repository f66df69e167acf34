package store_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/store/storetest"
)

func openDirectory(t *testing.T, dir string) store.Store {
	t.Helper()
	s, err := store.Open(store.Config{Location: dir}, "")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestTheMemoryStoreKeepsTheContract(t *testing.T) { storetest.Check(t, new(store.Memory)) }

func TestTheDirectoryStoreKeepsTheContract(t *testing.T) {
	storetest.Check(t, openDirectory(t, filepath.Join(t.TempDir(), "new")))
}

func TestAnEmptyMountPointIsNotAStore(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	for _, s := range []store.Store{openDirectory(t, dir), openDirectory(t, filepath.Join(dir, "below"))} {
		_, listErr := s.List(ctx, "")
		_, readErr := s.Read(ctx, "a", 0, 1)
		for _, err := range []error{s.Create(ctx, "a", nil), s.Delete(ctx, "a"), listErr, readErr} {
			if !errors.Is(err, store.ErrNoStore) || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("got %v", err)
			}
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("the mount point contains %v, %v", entries, err)
	}
}

func TestLocationsAreCleanedOrRefusedWithTheCause(t *testing.T) {
	s3 := func(location, endpoint string) store.Config {
		return store.Config{Location: location, Endpoint: endpoint, AccessKey: "key"}
	}
	for in, want := range map[store.Config]store.Config{
		{Location: " /mnt//b/ "}:                 {Location: "/mnt/b"},
		{Location: "file:///mnt/b"}:              {Location: "/mnt/b"},
		s3("S3://b/p/q/", "S3.example.com"):      s3("s3://b/p/q", "https://s3.example.com"),
		s3("s3://b", " HTTP://127.0.0.1:9000/ "): s3("s3://b", "http://127.0.0.1:9000"),
	} {
		if got, err := in.Clean(); err != nil || got != want {
			t.Errorf("%+v became %+v, %v", in, got, err)
		}
	}
	for in, want := range map[store.Config]string{
		{Location: "backups"}:                        "absolute",
		{Location: "https://u:hidden@example.com/b"}: "--endpoint",
		{Location: "s3://b", Endpoint: "h"}:          "--access-key is missing",
		s3("/mnt", "h"):                              "no S3 options",
		s3("s3://b", ""):                             "--endpoint is missing",
		s3("s3://u:hidden@b", "h"):                   "bucket name",
		s3("s3://b/../c", "h"):                       "prefix",
		s3("s3://b", "https://u:hidden@example.com"): "invalid --endpoint",
		s3("s3://b", "https://example.com/b"):        "invalid --endpoint",
	} {
		if _, err := in.Clean(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%+v: %v; want %q", in, err, want)
		}
	}
}

func FuzzCleaningALocationTwiceChangesNothing(f *testing.F) {
	f.Add("s3://b/p/", "example.com:9000")
	f.Add("file:///a/../b", "")
	f.Fuzz(func(t *testing.T, location, endpoint string) {
		c := store.Config{Location: location}
		if c.IsS3() {
			c.Endpoint, c.AccessKey = endpoint, "key"
		}
		once, err := c.Clean()
		if err != nil {
			return
		}
		if twice, err := once.Clean(); err != nil || twice != once {
			t.Errorf("%+v became %+v, %v", once, twice, err)
		}
	})
}
