package s3

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/lifecycle"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/test/harness"
)

// This test tries every kind of user on every indirect path to a file. The oracle is the result of the
// same user's access to the live file. Package nfs tests the rules of exports in snapshots.

const fileOwner, fileGroup, bucketOwner = 2001, 2100, 3000

// protection has the permissions of a directory and of the file in it.
type protection struct {
	dir, file       fs.FileMode
	dirACL, fileACL acl.List
}

// aclWith returns an ACL with the rights of the file's group and of "another user". The mode sets the other entries.
func aclWith(group, user uint16) acl.List {
	return acl.List{
		{Tag: acl.Owner, ID: acl.NoID}, {Tag: acl.User, Perm: user, ID: 2003}, {Tag: acl.Group, Perm: group, ID: acl.NoID},
		{Tag: acl.Mask, ID: acl.NoID}, {Tag: acl.Other, ID: acl.NoID},
	}
}

func (p protection) String() string {
	return fmt.Sprintf("%v %v and %v %v", p.dir, p.dirACL, p.file, p.fileACL)
}

var protections = []protection{
	{dir: 0o700, file: 0o644}, {dir: 0o750, file: 0o644}, {dir: 0o770, file: 0o640}, {dir: 0o755, file: 0o600}, {dir: 0o755, file: 0o644},
	{dir: 0o777 | fs.ModeSticky, file: 0o644}, {dir: 0o777, file: 0o640}, {dir: 0o777, file: 0o604},
	{dir: 0o777, file: 0o660, fileACL: aclWith(0, 6)}, {dir: 0o755, file: 0o644, fileACL: aclWith(4, 0)},
	{dir: 0o750, file: 0o644, dirACL: aclWith(0, 5)},
}

type user struct {
	name string
	cred ashlar.Cred
	s3   *s3test.Client
}

func (w *world) users() []user {
	all := []string{admin.AllBuckets}
	withIDs := func(name string, uid, gid uint32) user {
		return user{name, ashlar.Cred{UID: uid, GID: gid}, w.newKey(admin.S3Key{Buckets: all, UID: &uid, GID: &gid})}
	}
	return []user{
		withIDs("root", 0, 0), withIDs("the owner", fileOwner, fileOwner), withIDs("a group member", 2002, fileGroup), withIDs("another user", 2003, 2003),
		{"the bucket's owner", ashlar.Cred{UID: bucketOwner, GID: bucketOwner}, w.newKey(admin.S3Key{Buckets: all})},
		{"another tenant's key", nobody, w.newKey(admin.S3Key{CreateIn: "main:/"})},
		{"an anonymous client", nobody, w.anonymous().Client},
	}
}

// site is a bucket with a public policy in its own volume, as root sees it. It has the file N/file for each protection.
type site struct {
	*world
	v     *client.Volume
	users []user
}

func (w *world) newSite(t *testing.T, users []user) *site {
	s := &site{world: &world{w.cluster, w.gateway, users[0].s3.Bucket(w.newName()), t}, users: users}
	s.must(w.admin.CreateVolume(w.ctx, s.Name, admin.VolumeOptions{}))
	_, err := w.admin.CreateBucket(w.ctx, s.Name, admin.BucketOptions{Volume: s.Name, Path: "/b"})
	s.must(err)
	s.v, err = w.files.Volume(w.ctx, s.Name)
	s.must(err)
	s.ok(put, "?policy", s.policy(`"Effect":"Allow","Principal":"*","Action":"s3:*"`))
	s.must(errors.Join(s.v.Chown("b", bucketOwner, bucketOwner), s.v.Chmod("b", 0o755)))
	for n := range protections {
		s.create(n)
	}
	return s
}

func (s *site) create(n int) {
	dir, file := fmt.Sprint("b/", n), fmt.Sprint("b/", n, "/file")
	s.must(errors.Join(s.v.MkdirAll(dir, 0o700), s.v.WriteFile(file, []byte("secret"), 0o600), s.v.Chown(dir, fileOwner, fileGroup),
		s.v.Chown(file, fileOwner, fileGroup)))
	s.protect(fmt.Sprint(n), dir, file)
}

func (s *site) setPermissions(name string, mode fs.FileMode, l acl.List) {
	s.must(errors.Join(s.v.RemoveXattr(name, acl.Access), s.v.Chmod(name, mode)))
	if l != nil {
		s.must(s.v.SetXattr(name, acl.Access, l.WithMode(uint16(mode.Perm())).Encode(), 0))
	}
}

// protect gives a directory and a file the protection with a number.
func (s *site) protect(number, dir, file string) {
	n, _ := strconv.Atoi(number)
	s.setPermissions(dir, protections[n].dir, protections[n].dirACL)
	s.setPermissions(file, protections[n].file, protections[n].fileACL)
}

func (s *site) each(f func(dir string)) {
	for n := range protections {
		f(fmt.Sprint(n))
	}
}

// access reports whether a user can read the file of a directory.
type access func(u user, dir string) bool

func (s *site) byPath(prefix string) access {
	return func(u user, dir string) bool {
		data, _ := s.v.WithCred(u.cred).ReadFile(prefix + dir + "/file")
		return string(data) == "secret"
	}
}

func (s *site) byKey(query string) access {
	return func(u user, dir string) bool {
		r, err := s.as(u.s3).do(get, dir+"/file"+query, "")
		return err == nil && string(r.Body) == "secret"
	}
}

// oldVersions hides each file behind a delete marker, and then calls change.
func (s *site) oldVersions(change func(dir, marker string)) access {
	s.ok(put, "?versioning", enableVersioning)
	ids := map[string]string{}
	s.each(func(dir string) {
		ids[dir] = s.ok(head, dir+"/file", "").Version()
		change(dir, s.ok(del, dir+"/file", "").Version())
	})
	return func(u user, dir string) bool { return s.byKey("?versionId="+ids[dir])(u, dir) }
}

func (s *site) removeAll() { s.each(func(dir string) { s.must(s.v.RemoveAll("b/" + dir)) }) }

func (s *site) snapshot() client.VolumeSnapshot {
	taken, err := s.v.CreateSnapshot(client.SnapshotOptions{Name: "s"})
	s.must(err)
	s.removeAll()
	return taken
}

func (s *site) restoreTrash() access {
	s.must(s.v.Sync())
	_, err := s.admin.RestoreTrash(s.ctx, admin.TrashFilter{Volume: s.Name}, admin.RestoreOptions{})
	if !errors.Is(err, ashlar.Exist) { // some paths are in use
		s.must(err)
	}
	return s.byPath("b/")
}

type indirectPath struct {
	name    string
	partial bool // it may give a user less than the live file
	// unlisted skips the check of listings, which do not depend on the later permissions of a file.
	unlisted bool
	prepare  func(*site) access
}

var indirectPaths = []indirectPath{
	{name: "policy", prepare: func(s *site) access { return s.byKey("") }},
	{name: "old version", prepare: func(s *site) access { return s.oldVersions(func(_, _ string) {}) }},
	{name: "old version of a renamed directory", prepare: func(s *site) access {
		return s.oldVersions(func(dir, _ string) { s.must(s.v.Rename("b/"+dir, "b/renamed"+dir)) })
	}},
	{name: "old version of a replaced directory", prepare: func(s *site) access {
		s.must(s.admin.SetTrashRetention(s.ctx, s.Name, 0))
		return s.oldVersions(func(dir, _ string) { s.must(errors.Join(s.v.Remove("b/"+dir), s.v.Mkdir("b/"+dir, 0o755))) })
	}},
	{name: "version that is current again", prepare: func(s *site) access {
		s.oldVersions(func(dir, marker string) {
			s.must(s.v.Remove("b/" + dir))
			s.ok(del, dir+"/file?versionId="+marker, "")
		})
		return func(u user, dir string) bool { return s.byKey("")(u, dir) || s.byPath("b/")(u, dir) }
	}},
	{name: "snapshot", prepare: func(s *site) access { return s.byPath(".snapshots/" + s.snapshot().Directory + "/b/") }},
	{name: "restore from a snapshot", prepare: func(s *site) access {
		taken := s.snapshot()
		s.each(func(dir string) { s.must(s.v.RestoreFrom(taken, "b/"+dir+"/file", client.RestoreOptions{})) })
		return s.byPath("b/")
	}},
	{name: "restore from a backup", prepare: func(s *site) access {
		src, err := stream.OpenVolume(s.ctx, s.files, s.Name, "", s.snapshot().Name)
		s.must(err)
		_, err = stream.RestoreVolume(s.ctx, s.files, src, s.Name, "/restored", stream.RestoreOptions{})
		s.must(errors.Join(err, src.Close(s.ctx)))
		return s.byPath("restored/b/")
	}},
	{name: "trash", prepare: func(s *site) access {
		s.removeAll()
		return s.restoreTrash()
	}},
	{name: "trash of a replaced directory", partial: true, prepare: func(s *site) access {
		s.removeAll()
		s.each(func(dir string) { s.must(s.v.Mkdir("b/"+dir, 0o755)) })
		return s.restoreTrash()
	}},
	{name: "trash of a directory that a file has replaced", prepare: func(s *site) access {
		s.each(func(dir string) {
			s.ok(put, dir+"/file?tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
		})
		s.removeAll()
		s.each(func(dir string) { s.must(s.v.WriteFile("b/"+dir, nil, 0o644)) })
		s.restoreTrash()
		return s.byKey("")
	}},
}

func (w *world) indirectPaths() {
	users := w.users()
	live := w.newSite(w.t, users)
	for _, path := range slices.Concat(indirectPaths, replacements, copies, laterRestrictions, overwrites, transfers) {
		w.t.Run(path.name, func(t *testing.T) {
			s := w.newSite(t, users)
			reads := path.prepare(s)
			for _, u := range users {
				versions, err := s.as(u.s3).Versions(s.ctx, "")
				s.must(err)
				for n, modes := range protections {
					dir := fmt.Sprint(n)
					if got, want := reads(u, dir), live.byPath("b/")(u, dir); got != want && (got || !path.partial) {
						t.Errorf("%s reads a file with the modes %v: %v, want %v", u.name, modes, got, want)
					}
					if _, err := live.v.WithCred(u.cred).ReadDir("b/" + dir); err != nil && !path.unlisted && slices.ContainsFunc(versions, func(o s3test.Object) bool { return o.Key == dir+"/file" }) {
						t.Errorf("%s lists a file with the modes %v", u.name, modes)
					}
				}
			}
		})
	}
	var rules sync.WaitGroup
	defer rules.Wait()
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	rules.Go(func() {
		lifecycle.Run(ctx, lifecycle.Options{Store: w.store, Gateway: "test", Interval: 50 * time.Millisecond})
	})
	for _, u := range users {
		w.t.Run("lifecycle rule of "+u.name, func(t *testing.T) {
			s := w.newSite(t, users)
			s.checkExpiry(u.cred, live, func() { s.as(u.s3).ok(put, "?lifecycle", expireAll) })
		})
	}
	for _, owner := range []uint32{0, fileOwner} {
		w.t.Run(fmt.Sprint("lifecycle rule without a user in a bucket of ", owner), func(t *testing.T) {
			s := w.newSite(t, users)
			b, err := admin.ReadBucket(s.ctx, s.admin, s.Name)
			s.must(errors.Join(err, s.v.Chown("b", int(owner), int(owner))))
			s.checkExpiry(ashlar.Cred{UID: owner, GID: owner}, live, func() {
				_, err := admin.ChangeBucket(s.ctx, s.admin, b, func(b *admin.Bucket) { b.Lifecycle = expireAll })
				s.must(err)
			})
		})
	}
}

const expireAll = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter>" +
	"<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>"

// checkExpiry checks that a user's rule deletes exactly the files that the user can remove. Root counts as any other user.
func (s *site) checkExpiry(cred ashlar.Cred, live *site, setRule func()) {
	if cred.UID == 0 {
		cred = nobody
	}
	s.must(errors.Join(s.v.Mkdir("b/last", 0o777), s.v.Chmod("b/last", 0o777), s.v.WriteFile("b/last/file", nil, 0o644)))
	setRule()
	gone := func(name string) bool {
		_, err := s.v.Stat(name)
		return errors.Is(err, fs.ErrNotExist)
	}
	harness.Eventually(s.t, "the rule reaches the last key", func() bool { return gone("b/last/file") })
	s.ok(del, "?lifecycle", "")
	for n, modes := range protections {
		name := fmt.Sprint("b/", n, "/file")
		if got, want := gone(name), live.v.WithCred(cred).Remove(name) == nil; got != want {
			s.t.Errorf("the rule deletes a file with the modes %v: %v, want %v", modes, got, want)
		}
		live.create(n)
	}
}
