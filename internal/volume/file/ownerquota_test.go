package file_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withOwnerQuota returns a client that buffers changes, in a volume with one user or group quota.
func withOwnerQuota(t *testing.T, owner wire.QuotaOwner, set uint8, limit uint64) (*filetest.Cluster, *file.FS) {
	c := filetest.New()
	c.Reservation = 1 << 30
	ok(t, c.Client().Do(ctx, root, &wire.SetOwnerQuota{Root: filetest.Root, Owner: owner, Set: set, Bytes: limit, Inodes: limit}, nil))
	if set == wire.QuotaInodes {
		fs, _ := newWriteBehind(c)
		t.Cleanup(func() { _ = fs.Close(ctx) })
		return c, fs
	}
	fs, _ := buffering(t, c)
	return c, fs
}

func userCred(uid, gid uint32) ashlar.Cred { return ashlar.Cred{UID: uid, GID: gid, Checked: true} }

func tryCreateAs(fs *file.FS, cred ashlar.Cred, name string) (*file.Handle, error) {
	_, _ = fs.Lookup(ctx, cred, fs.Root(), name) // as a kernel does first
	h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: fs.Root(), Name: name, Mode: 0o644}, rw)
	return h, err
}

func createAs(t *testing.T, fs *file.FS, cred ashlar.Cred, name string) *file.Handle {
	t.Helper()
	h, err := tryCreateAs(fs, cred, name)
	ok(t, err)
	return h
}

func wantHeadroom(t *testing.T, h *file.Handle, off, n, want uint64) {
	t.Helper()
	if got, err := headroom(t, h, off, n); got != want || errors.Is(err, ashlar.Quota) != (want == 0) {
		t.Fatalf("%d bytes at %d: room for %d, %v; want %d", n, off, got, err, want)
	}
}

func TestEachUserOfAMountHasItsOwnRoom(t *testing.T) {
	_, fs := withOwnerQuota(t, wire.QuotaOwner{Default: true}, wire.QuotaBytes, 100)
	a1, a2 := createAs(t, fs, userCred(1, 1), "a1"), createAs(t, fs, userCred(1, 2), "a2")
	b, r := createAs(t, fs, userCred(2, 1), "b"), createAs(t, fs, root, "r")
	wantHeadroom(t, r, 0, 1000, 1000)
	wantHeadroom(t, a1, 0, 60, 60)
	wantHeadroom(t, b, 0, 90, 90)
	wantHeadroom(t, a2, 0, 60, 40)
	wantHeadroom(t, r, 1000, 1000, 1000)
	wantHeadroom(t, a1, 60, 1, 0)
	wantHeadroom(t, b, 90, 20, 10)
	for _, h := range []*file.Handle{a1, a2, b, r} {
		ok(t, h.Close(ctx))
	}
}

func TestTheMembersOfAGroupShareItsRoom(t *testing.T) {
	_, fs := withOwnerQuota(t, wire.QuotaOwner{Group: true, ID: 9}, wire.QuotaBytes, 100)
	a, b := createAs(t, fs, userCred(1, 9), "a"), createAs(t, fs, userCred(2, 9), "b")
	wantHeadroom(t, a, 0, 1, 1)
	wantHeadroom(t, b, 0, 1, 1)
	wantHeadroom(t, a, 1, 60, 60)
	wantHeadroom(t, b, 1, 60, 38)
}

func TestAMountCreatesNoFileBeyondAUsersLimit(t *testing.T) {
	_, fs := withOwnerQuota(t, wire.QuotaOwner{ID: 1}, wire.QuotaInodes, 50)
	for n := range 50 {
		ok(t, createAs(t, fs, userCred(1, 1), fmt.Sprint(n)).Close(ctx))
	}
	if _, err := tryCreateAs(fs, userCred(1, 1), "more"); !errors.Is(err, ashlar.Quota) {
		t.Errorf("got %v", err)
	}
}

func TestAChangeOfOwnerIncludesTheBufferedData(t *testing.T) {
	_, fs := withOwnerQuota(t, wire.QuotaOwner{Group: true, ID: 9}, wire.QuotaBytes, 100)
	h := createAs(t, fs, userCred(1, 1), "f")
	wantHeadroom(t, h, 0, 101, 101)
	chgrp := &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetGID, GID: 9}
	if _, err := fs.SetAttr(ctx, userCred(1, 1), chgrp); !errors.Is(err, ashlar.Quota) {
		t.Errorf("a user's chgrp: %v", err)
	}
	// A restore writes as root, and then sets the owner.
	wantHeadroom(t, h, 101, 10, 10)
	_, err := fs.SetAttr(ctx, root, chgrp)
	ok(t, err)
	ok(t, h.Sync(ctx, false))
	ok(t, h.Close(ctx))
	if a, err := fs.GetAttr(ctx, root, h.Inode()); err != nil || a.Size != 111 || a.GID != 9 {
		t.Errorf("got %+v, %v", a, err)
	}
}

func TestAChownDoesNotGiveTheOldOwnerTheRoomOfTheNewOne(t *testing.T) {
	c, other := withOwnerQuota(t, wire.QuotaOwner{ID: 1}, wire.QuotaBytes, 100)
	fs, cl := newFS(c)
	given, kept := createAs(t, fs, userCred(1, 1), "given"), createAs(t, fs, userCred(1, 1), "kept")
	chown := sync.OnceValue(func() error {
		_, err := other.SetAttr(ctx, root, &wire.SetAttr{Inode: given.Inode(), Valid: wire.SetUID, UID: 2})
		return errors.Join(err, other.SyncNames(ctx))
	})
	cl.SetFault(func(op string) error {
		if op == "GetFreeSpace" {
			return chown()
		}
		return nil
	})
	wantHeadroom(t, given, 0, 500, 500)
	wantHeadroom(t, kept, 0, 500, 100)
}
