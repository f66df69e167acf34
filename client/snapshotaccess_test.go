package client

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// listFor returns an ACL with the mode 0750 and an entry for a user.
func listFor(uid uint32, perm uint16) []byte {
	return acl.List{
		{Tag: acl.Owner, Perm: 7, ID: acl.NoID}, {Tag: acl.User, Perm: perm, ID: uid}, {Tag: acl.Group, Perm: 5, ID: acl.NoID},
		{Tag: acl.Mask, Perm: 5, ID: acl.NoID}, {Tag: acl.Other, ID: acl.NoID},
	}.Encode()
}

func wantWidening(t *testing.T, err error, started bool, file WidenedFile) {
	t.Helper()
	e, is := errors.AsType[*WideningError](err)
	if !is || !errors.Is(err, ashlar.Conflict) || e.Started != started || len(e.Files) != 1 || e.Files[0] != file {
		t.Fatalf("got %v, want the refusal of %v", err, file)
	}
}

func TestARestoreWidensAccessOnlyOnRequest(t *testing.T) {
	const dir, file = "a/tree/deep", "a/tree/deep/two"
	for _, c := range []struct {
		name, change string // change is empty if the restore admits nobody
		apply        func(v *Volume) error
	}{
		{file, "mode 0600 becomes 0640", func(v *Volume) error { return v.Chmod(file, 0o600) }},
		{dir, "mode 0700 becomes 0750", func(v *Volume) error { return v.Chmod(dir, 0o700) }},
		{file, "owner 9:8 becomes 7:8", func(v *Volume) error { return v.Chown(file, 9, 8) }},
		{dir, "owner 7:9 becomes 7:8", func(v *Volume) error { return v.Chown(dir, 7, 9) }},
		{dir, "the ACL changes", func(v *Volume) error { return v.SetXattr(dir, acl.Access, listFor(9, 0), 0) }},
		{dir, "the default ACL changes", func(v *Volume) error { return v.SetXattr(dir, acl.Default, listFor(9, 5), 0) }},
		{file, "the Windows ACL changes", func(v *Volume) error { return v.SetXattr(file, acl.Windows, []byte("deny"), 0) }},
		{file, "", func(v *Volume) error { return v.Chmod(file, 0o666) }},
		{file, "", func(v *Volume) error { return v.Chmod(file, 0o040) }},
		{dir, "", func(v *Volume) error { return v.SetXattr(dir, acl.Access, listFor(9, 5), 0) }},
	} {
		withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
			ok(t, errors.Join(x.v.Chown(dir, 7, 8), x.v.Chown(file, 7, 8)))
			s := x.snapshot()
			ok(t, errors.Join(c.apply(x.v), x.v.Remove("a/tree/one")))
			err := x.v.RestoreFrom(s, "a", RestoreOptions{Overwrite: true})
			if c.change != "" {
				wantWidening(t, err, false, WidenedFile{c.name, c.change})
				_, err = x.v.find(t.Context(), "a/tree/one", false)
				want(t, "a deleted file after the refusal", err, ashlar.NotExist)
				err = x.v.RestoreFrom(s, "a", RestoreOptions{Overwrite: true, WidenAccess: true})
			}
			ok(t, err)
			if x.wantOwnedDirectory(dir); x.attr(file).Mode != 0o640 || x.attr(file).UID != 7 {
				t.Errorf("the file has the attributes %+v", x.attr(file))
			}
		})
	}
}

func TestARestoreKeepsARestrictionThatBeginsWhileItRuns(t *testing.T) {
	for _, name := range []string{"a", "a/z"} { // the restore has entered only the first
		withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
			ok(t, errors.Join(x.v.Mkdir("a/z", 0o755), x.v.Chmod("a", 0o755)))
			s := x.snapshot()
			var once sync.Once
			err := x.v.RestoreFrom(s, "a", RestoreOptions{Overwrite: true, Restored: func(string) {
				once.Do(func() { ok(t, x.v.Chmod(name, 0o700)) })
			}})
			if wantWidening(t, err, true, WidenedFile{name, "mode 0700 becomes 0755"}); x.attr(name).Mode != 0o700 {
				t.Errorf("%s has the mode %o", name, x.attr(name).Mode)
			}
		})
	}
}

func TestARestoreFinishesTheDirectoriesOfAKilledRestore(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		ok(t, x.v.Chown("a/tree/deep", 7, 8))
		s := x.snapshot()
		ok(t, x.v.RemoveAll("a/tree/deep"))
		was, killed := x.attr("a/tree"), x.v.newSnapshot(nil)
		killed.overwrite = true
		_, err := killed.emptyDir(&was, "", entry{was.Inode, "deep"})
		ok(t, errors.Join(err, x.v.RestoreFrom(s, "a", RestoreOptions{Overwrite: true})))
		x.wantOwnedDirectory("a/tree/deep")
		_, err = x.v.GetXattr("a/tree/deep", x.v.unfinishedXattr())
		want(t, "the marker of a finished directory", err, ashlar.NoAttr)
	})
}

func TestOnlyItsOwnMarkerMakesARestoreOpenAPrivateDirectory(t *testing.T) {
	const dir = "a/tree/deep"
	for _, c := range []struct {
		mode  uint16
		name  string       // of an extended attribute
		inode ashlar.Inode // is added to the directory's inode in the value
	}{
		{0o4700, "user.other", 0},
		{0o700, "user.ashlar.restore", 0},    // any user who could write to the directory can have set it
		{0o700, "trusted.ashlar.restore", 1}, // a copy of an unfinished directory
		{0o500, "trusted.ashlar.restore", 0}, // a user has changed the mode
	} {
		withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
			s, ino := x.snapshot(), x.attr(dir).Inode
			ok(t, x.v.SetXattr(dir, c.name, []byte(unfinishedValue(ino+c.inode)), 0))
			_, err := x.v.fs.SetAttr(t.Context(), x.v.cred, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: c.mode})
			ok(t, err)
			err = x.v.RestoreFrom(s, "a", RestoreOptions{Overwrite: true})
			if wantWidening(t, err, false, WidenedFile{dir, fmt.Sprintf("mode %04o becomes 0750", c.mode)}); x.attr(dir).Mode != c.mode {
				t.Errorf("%s has the mode %o", dir, x.attr(dir).Mode)
			}
		})
	}
}

func TestAUserCanRepeatTheRestoreOfAnotherUsersFile(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		ok(t, errors.Join(x.v.Chmod("a", 0o755), x.v.Chmod("a/tree", 0o777), x.v.Chown("a/tree/one", 7, 8), x.v.Chmod("a/tree/one", 0o664)))
		s := x.snapshot()
		ok(t, x.v.Remove("a/tree/one"))
		for range 2 {
			ok(t, x.v.WithCred(ashlar.Cred{UID: 9, GID: 9}).RestoreFrom(s, "a/tree/one", RestoreOptions{Overwrite: true}))
		}
	})
}
