package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (x *scheduling) snapshot() VolumeSnapshot {
	x.t.Helper()
	s, err := x.v.CreateSnapshot(SnapshotOptions{})
	ok(x.t, err)
	return s
}

func TestARestoredTreeInheritsNoACL(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		s := x.snapshot()
		open := acl.List{
			{Tag: acl.Owner, Perm: 7, ID: acl.NoID}, {Tag: acl.User, Perm: 7, ID: 1000}, {Tag: acl.Group, ID: acl.NoID},
			{Tag: acl.Mask, Perm: 7, ID: acl.NoID}, {Tag: acl.Other, ID: acl.NoID},
		}
		ok(t, errors.Join(x.v.RemoveAll("a/tree"), x.v.SetXattr("a", acl.Default, open.Encode(), 0)))
		ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{}))
		for _, name := range []string{"a/tree", "a/tree/deep", "a/tree/one"} {
			for _, list := range []string{acl.Access, acl.Default} {
				_, err := x.v.GetXattr(name, list)
				want(t, list+" of "+name, err, ashlar.NoAttr)
			}
		}
	})
}

func (x *scheduling) attr(name string) ashlar.Attr {
	x.t.Helper()
	a, err := x.v.find(x.t.Context(), name, false)
	ok(x.t, err)
	return a
}

func (x *scheduling) wantOwnedDirectory(name string) {
	x.t.Helper()
	if a := x.attr(name); a.UID != 7 || a.GID != 8 || a.Mode != 0o750 {
		x.t.Errorf("%s has the owner %d:%d and the mode %o", name, a.UID, a.GID, a.Mode)
	}
}

func TestAFailedRestoreGivesItsDirectoriesTheirOwners(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		ok(t, x.v.Chown("a/tree/deep", 7, 8))
		s := x.snapshot()
		ok(t, errors.Join(x.v.RemoveAll("a/tree/deep"), x.v.Remove("a/tree/one"), x.v.Mkdir("a/tree/one", 0o755)))
		want(t, "restoring a file over a directory", x.v.RestoreFrom(s, "a/tree", RestoreOptions{Overwrite: true}), ashlar.IsDir)
		x.wantOwnedDirectory("a/tree/deep")
	})
}

// cancelable is a connection to the masters that obeys contexts.
type cancelable struct{ *mastering }

func (c cancelable) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return c.DoIn(ctx, 0, cred, body, reply)
}

func (c cancelable) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.mastering.DoIn(ctx, in, cred, body, reply)
}

// restoreAndCancel restores a path with Overwrite, and cancels the restore when it reports the file cancelAt.
func (x *scheduling) restoreAndCancel(s VolumeSnapshot, name, cancelAt string) {
	x.t.Helper()
	c, _ := x.another()
	c.meta = cancelable{x.mastering}
	v, err := c.Volume(x.t.Context(), "main")
	ok(x.t, err)
	ctx, cancel := context.WithCancel(x.t.Context())
	defer cancel()
	_ = v.WithContext(ctx).RestoreFrom(s, name, RestoreOptions{Overwrite: true, WidenAccess: true, Restored: func(name string) { // it may have ended first
		if name == cancelAt {
			cancel()
		}
	}})
}

func TestACanceledRestoreGivesItsDirectoriesTheirOwners(t *testing.T) {
	for _, name := range []string{"a/tree", "a/tree/deep/two"} {
		withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
			ok(t, x.v.Chown("a/tree/deep", 7, 8))
			s := x.snapshot()
			ok(t, x.v.RemoveAll("a/tree/deep"))
			x.restoreAndCancel(s, name, "a/tree/deep/two")
			x.wantOwnedDirectory("a/tree/deep")
		})
	}
}

func TestARestoreKeepsUnchangedHardLinksAndReportsSplitOnes(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		ok(t, x.v.make("create", "a/tree/three", &wire.Make{Type: ashlar.TypeFile, Mode: 0o640}))
		ok(t, errors.Join(x.v.Link("a/tree/one", "unchanged"), x.v.Link("a/tree/deep/two", "changed"), x.v.Link("a/tree/three", "a/tree/inner")))
		s := x.snapshot()
		ok(t, errors.Join(x.v.Chmod("changed", 0o600), x.v.Chmod("a/tree/inner", 0o600)))
		var split []string
		ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{Overwrite: true, WidenAccess: true, LinkSplit: func(name string) { split = append(split, name) }}))
		if len(split) != 1 || split[0] != "a/tree/deep/two" || x.attr("a/tree/deep/two").Mode != 0o640 || x.attr("changed").Mode != 0o600 {
			t.Errorf("the restore has reported %v as split", split)
		}
		for name, link := range map[string]string{"a/tree/one": "unchanged", "a/tree/three": "a/tree/inner"} {
			if a := x.attr(name); a.Inode != x.attr(link).Inode || a.Mode != 0o640 {
				t.Errorf("%s is not restored as a hard link of %s", name, link)
			}
		}
	})
}

func TestARestoreWritesNothingIntoTheSnapshotsDirectory(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		ok(t, errors.Join(x.v.MkdirAll("a/.snapshots/planted", 0o777), x.v.Mkdir(SnapshotsDir, 0o755), x.v.Mkdir(".snapshots/old", 0o755)))
		ok(t, x.v.Symlink(".snapshots/old", "link"))
		s := x.snapshot()
		for _, to := range []string{".snapshots", ".snapshots/new", ".snapshots/old/new", ".snapshots/missing/new", "link/new"} {
			want(t, "restoring to "+to, x.v.RestoreFrom(s, "a", RestoreOptions{To: to, Overwrite: true}), ashlar.ReadOnly)
		}
		ok(t, x.v.RestoreFrom(s, "a", RestoreOptions{To: ".", Overwrite: true}))
		_, err := x.v.Stat(".snapshots/planted")
		want(t, "a directory in /.snapshots", err, ashlar.NotExist)
	})
}

func TestARestoreSplitsHardLinksAtAQuota(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		names := []string{"a/tree/one", "a/tree/link", "a/tree/deep/link1", "a/tree/deep/link2"}
		for _, name := range names[1:] {
			ok(t, x.v.Link(names[0], name))
		}
		ok(t, x.v.SetQuota("a/tree/deep", Limits{Bytes: new(uint64(1 << 30))}))
		x.mu.Lock()
		_, err := namespace.Recount(&x.mem, 100)
		x.mem.Commit()
		x.mu.Unlock()
		ok(t, err)
		s := x.snapshot()
		ok(t, x.v.Chmod(names[0], 0o600))
		var split []string
		ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{Overwrite: true, WidenAccess: true, QuotaSplit: func(name string) { split = append(split, name) }}))
		for _, name := range names {
			if a := x.attr(name); a.Mode != 0o640 || a.Nlink != 2 {
				t.Errorf("%s has the mode %o and %d links", name, a.Mode, a.Nlink)
			}
		}
		if len(split) != 1 {
			t.Errorf("the restore has reported %v as split", split)
		}
	})
}

func TestARestoreRemovesOnlyAbandonedTemporaryFiles(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		s := x.snapshot()
		running, release := x.v.claimTempNames()
		defer release()
		ended, end := x.v.claimTempNames()
		end()
		killed, expire := x.v.claimTempNames()
		time.AfterFunc(abandonTime/2, expire)
		for _, prefix := range []string{running, ended, killed, snapshotPrefix} {
			ok(t, x.v.make("create", "a/tree/deep/"+prefix+"1", &wire.Make{Type: ashlar.TypeFile}))
		}
		ok(t, x.v.RestoreFrom(s, "a", RestoreOptions{Overwrite: true}))
		left, err := x.v.SnapshotLeftoversBelow(".")
		if err != nil || !slices.Equal(left, []string{"a/tree/deep/" + snapshotPrefix + "1", "a/tree/deep/" + running + "1"}) {
			t.Errorf("left over: %v, %v", left, err)
		}
	})
}

func TestACanceledRestoreCompletesTheFileThatItHasBegun(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		s := x.snapshot()
		ok(t, x.v.Chmod("a/tree/deep/two", 0o600))
		x.restoreAndCancel(s, "a/tree/deep", "a/tree/deep/two") // the file still has its temporary name
		if a := x.attr("a/tree/deep/two"); a.Mode != 0o640 {
			t.Errorf("the file has the mode %o", a.Mode)
		}
	})
}

func TestARestoreFollowsOnlyTheSymbolicLinksOfTheSnapshot(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		ok(t, errors.Join(x.v.Symlink("/a/../a/tree", "same"), x.v.Symlink("a/tree", "changed"), x.v.Mkdir("victim", 0o755)))
		ok(t, x.v.make("create", "victim/two", &wire.Make{Type: ashlar.TypeFile}))
		s, victim := x.snapshot(), x.attr("victim/two")
		ok(t, errors.Join(x.v.RemoveAll("a/tree/deep"), x.v.Symlink("/victim", "a/tree/deep"), x.v.Remove("changed"), x.v.Symlink("victim", "changed")))
		for name, link := range map[string]string{
			"a/tree/deep/two": "/a/tree/deep", "same/deep/two": "/a/tree/deep", "changed/one": "/changed", "changed/deep/two": "/changed",
		} {
			for _, overwrite := range []bool{false, true} {
				err := x.v.RestoreFrom(s, name, RestoreOptions{Overwrite: overwrite})
				if !errors.Is(err, ashlar.Conflict) || !strings.Contains(err.Error(), " "+link+" is now") {
					t.Errorf("restoring %s: %v", name, err)
				}
			}
		}
		if all, err := x.v.ReadDir("victim"); err != nil || len(all) != 1 || x.attr("victim/two").Inode != victim.Inode {
			t.Errorf("the target of the links has changed: %v, %v", all, err)
		}
		ok(t, x.v.RestoreFrom(s, "same/one", RestoreOptions{Overwrite: true}))
		ok(t, x.v.RestoreFrom(s, "changed/one", RestoreOptions{To: "changed/one"}))
	})
}

func TestARestoreToANewPathRemovesOnlyAbandonedTrees(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		s := x.snapshot()
		var temporary []string
		ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{To: "first", Restored: func(name string) {
			if name == "a/tree" { // this restore is still running during the second
				ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{To: "second"}))
				temporary, _ = x.v.SnapshotLeftovers(".") // the test checks the list
			}
		}}))
		if len(temporary) != 1 {
			t.Fatalf("a running restore has the temporary names %v", temporary)
		}
		x.attr("first/deep/two")

		killed, expire := x.v.claimTempNames()
		time.AfterFunc(abandonTime/2, expire)
		ok(t, errors.Join(x.v.Rename("first", temporary[0]), x.v.Rename("second", killed+"1")))
		ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{To: "first"}))
		if left, err := x.v.SnapshotLeftovers("."); err != nil || len(left) > 0 {
			t.Errorf("left over: %v, %v", left, err)
		}
	})
}
