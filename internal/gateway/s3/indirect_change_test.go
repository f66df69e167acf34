package s3

import (
	"bytes"
	"errors"
	"io/fs"
	"mime/multipart"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

// This file has the rows of indirectPaths for the operations that create, copy or replace a file.

const sourceHeader = "X-Amz-Copy-Source"

func either(paths ...access) access {
	return func(u user, dir string) bool {
		return slices.ContainsFunc(paths, func(reads access) bool { return reads(u, dir) })
	}
}

// replacing returns a row in which root replaces each file. versioning is the state of the bucket, or empty.
func replacing(name, versioning string, replace func(s *site, key string)) indirectPath {
	return indirectPath{name: name, prepare: func(s *site) access {
		if versioning != "" {
			s.ok(put, "?versioning", "<VersioningConfiguration><Status>"+versioning+"</Status></VersioningConfiguration>")
		}
		s.ok(put, "public", "secret")
		s.each(func(dir string) { replace(s, dir+"/file") })
		return either(s.byKey(""), s.byPath("b/"))
	}}
}

func (s *site) upload(key string) { s.ok(put, key, "secret") }

// postForm uploads anonymously. The file system decides where that is allowed.
func (s *site) postForm(key string) {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	s.must(form.WriteField("key", key))
	file, err := form.CreateFormFile("file", "name")
	s.must(err)
	_, err = file.Write([]byte("secret"))
	s.must(errors.Join(err, form.Close()))
	_, _ = s.anonymous().do(post, "", body.String(), "Content-Type", form.FormDataContentType())
}

// inParts uploads one part, or copies it from the key source.
func (s *site) inParts(key, source string) {
	id, err := s.BeginUpload(s.ctx, key)
	s.must(err)
	part, err := s.PutPart(s.ctx, key, id, 1, []byte("secret"))
	s.must(err)
	if source != "" { // the same data has the same ETag
		s.ok(put, key+"?partNumber=1&uploadId="+id, "", sourceHeader, s.Name+"/"+source)
	}
	_, err = s.CompleteUpload(s.ctx, key, id, []s3test.Part{part})
	s.must(err)
}

func (s *site) copyTree(o copytree.Options, cred ashlar.Cred, from, to string) error {
	v := s.v.WithCred(cred)
	c, err := copytree.New(o, []copytree.Path{copytree.InVolume(v, from, from)}, copytree.InVolume(v, to, to))
	if err != nil {
		return err
	}
	return c.Run(s.ctx, copytree.Progress{File: func(string) {}, Bytes: func(int) {}})
}

var replacements = []indirectPath{
	replacing("upload", "", (*site).upload),
	replacing("upload with versioning", "Enabled", (*site).upload),
	replacing("upload with suspended versioning", "Suspended", (*site).upload),
	replacing("multipart upload", "", func(s *site, key string) { s.inParts(key, "") }),
	{name: "form upload", partial: true, prepare: func(s *site) access {
		s.each(func(dir string) { s.postForm(dir + "/file") })
		if info, err := s.v.Stat("b/6/file"); err != nil || info.Sys().(*ashlar.Attr).UID != nobody.UID {
			s.t.Errorf("the form has not replaced a file in a directory that everyone may write: %v", err)
		}
		return func(u user, dir string) bool { return u.cred.UID != nobody.UID && s.byKey("")(u, dir) } // nobody has sent the data
	}},
	replacing("copy over the file", "", func(s *site, key string) { s.ok(put, key, "", sourceHeader, s.Name+"/public") }),
	replacing("multipart copy over the file", "", func(s *site, key string) { s.inParts(key, "public") }),
	replacing("copy onto itself", "", func(s *site, key string) {
		s.ok(put, key, "", sourceHeader, s.Name+"/"+key, "X-Amz-Metadata-Directive", "REPLACE")
	}),
	replacing("copy of an old version", "Enabled", func(s *site, key string) {
		old := s.ok(put, key, "secret").Version()
		s.ok(put, key, "newer")
		s.ok(put, key, "", sourceHeader, s.Name+"/"+key+"?versionId="+old)
	}),
	replacing("fs cp over the file", "", func(s *site, key string) { s.must(s.copyTree(copytree.Options{}, ashlar.Cred{}, "b/public", "b/"+key)) }),
	{name: "fs cp -r over a hard link", partial: true, prepare: func(s *site) access {
		s.ok(put, "public", "secret")
		s.each(func(dir string) {
			s.must(s.v.Link("b/"+dir+"/file", "b/"+dir+"/link"))
			s.must(s.copyTree(copytree.Options{Recursive: true}, ashlar.Cred{}, "b/public", "b/"+dir+"/file"))
		})
		return s.byPath("b/")
	}},
	{name: "restore over the file", prepare: func(s *site) access {
		taken, err := s.v.CreateSnapshot(client.SnapshotOptions{Name: "s"})
		s.must(err)
		s.each(func(dir string) { s.ok(put, dir+"/file", "newer") })
		s.must(s.v.RestoreFrom(taken, "b", client.RestoreOptions{Overwrite: true}))
		return s.byPath("b/")
	}},
}

// copying returns a row in which each file gets a copy in its own directory, which then takes the file's name.
func copying(name string, copyFile func(s *site, from, to string)) indirectPath {
	return indirectPath{name: name, partial: true, prepare: func(s *site) access {
		s.each(func(dir string) {
			copyFile(s, dir+"/file", dir+"/copy")
			s.must(s.v.Rename("b/"+dir+"/copy", "b/"+dir+"/file"))
		})
		return either(s.byKey(""), s.byPath("b/"))
	}}
}

// copyingAs returns a row in which a user copies each directory that the user can read. The user's group is that of
// the bucket's owner.
func copyingAs(name string, uid uint32, partial bool, copyDir func(s *site, cred ashlar.Cred, from, to string) error) indirectPath {
	return indirectPath{name: name, partial: partial, prepare: func(s *site) access {
		s.must(errors.Join(s.v.Mkdir("copies", 0o777), s.v.Chmod("copies", 0o777)))
		cred := ashlar.Cred{UID: uid, GID: bucketOwner}
		s.each(func(dir string) {
			err := copyDir(s, cred, "b/"+dir, "copies/"+dir)
			if _, unreadable := s.v.WithCred(cred).ReadFile("b/" + dir + "/file"); unreadable == nil {
				if _, missing := s.v.WithCred(cred).ReadFile("copies/" + dir + "/file"); missing != nil {
					s.t.Errorf("the copy of %s is missing: %v, %v", dir, err, missing)
				}
			}
		})
		return s.byPath("copies/")
	}}
}

func cloneTree(s *site, cred ashlar.Cred, from, to string) error {
	return s.v.WithCred(cred).Snapshot(from, to, nil)
}

func cpWith(o copytree.Options) func(*site, ashlar.Cred, string, string) error {
	return func(s *site, cred ashlar.Cred, from, to string) error { return s.copyTree(o, cred, from, to) }
}

var copies = []indirectPath{
	copying("copy to a new key", func(s *site, from, to string) { s.ok(put, to, "", sourceHeader, s.Name+"/"+from) }),
	copying("multipart copy to a new key", func(s *site, from, to string) { s.inParts(to, from) }),
	copyingAs("clone by root", 0, false, cloneTree),
	copyingAs("clone by the owner", fileOwner, true, cloneTree),
	copyingAs("clone by another user", 2003, true, cloneTree),
	copyingAs("fs cp -r by root", 0, true, cpWith(copytree.Options{Recursive: true})),
	copyingAs("fs cp -r by another user", 2003, true, cpWith(copytree.Options{Recursive: true})),
	copyingAs("fs cp -a by root", 0, false, cpWith(copytree.Options{Archive: true})),
	copyingAs("fs cp -a by another user", 2003, true, cpWith(copytree.Options{Archive: true})),
	{name: "receive", prepare: func(s *site) access {
		src, err := stream.OpenVolume(s.ctx, s.files, s.Name, "", s.snapshot().Name)
		s.must(err)
		s.must(s.admin.CreateVolume(s.ctx, s.Name+"-copy", admin.VolumeOptions{}))
		_, err = stream.ReceiveVolume(s.ctx, s.files, src, s.Name+"-copy", stream.ReceiveOptions{})
		s.must(errors.Join(err, src.Close(s.ctx)))
		s.v, err = s.files.Volume(s.ctx, s.Name+"-copy")
		s.must(err)
		return s.byPath("b/")
	}},
}

// history is a key with an old version that everyone could read, and a current file.
type history struct {
	*site
	number    string // of the protection
	key       string
	dir, file string // the current paths
}

func (h *history) restrict() { h.protect(h.number, h.dir, h.file) }

func (h *history) moveTo(dir, name string) {
	h.must(errors.Join(h.v.MkdirAll(dir, 0o755), h.v.Chown(dir, fileOwner, fileGroup), h.v.Rename(h.file, dir+"/"+name)))
	h.dir, h.file = dir, dir+"/"+name
}

func (h *history) rename() { h.moveTo(h.dir, "renamed") }
func (h *history) move()   { h.moveTo("elsewhere/"+h.number, "file") }
func (h *history) remove() { h.must(h.v.Remove(h.file)) }

func (h *history) renameDirectory() {
	h.must(h.v.Rename(h.dir, h.dir+"-renamed"))
	h.dir, h.file = h.dir+"-renamed", h.dir+"-renamed/file"
}

// save replaces the file as an editor does.
func (h *history) save() {
	h.must(errors.Join(h.v.WriteFile(h.dir+"/new", nil, 0o644), h.v.Chown(h.dir+"/new", fileOwner, fileGroup), h.v.Rename(h.dir+"/new", h.file)))
}

func (h *history) write()         { h.must(h.v.WriteFile(h.file, []byte("written"), 0)) }
func (h *history) uploadAgain()   { h.ok(put, h.key, "newest") }
func (h *history) addMarker()     { h.ok(del, h.key, "") }
func (h *history) deleteVersion() { h.ok(del, h.key+"?versionId="+h.ok(head, h.key, "").Version(), "") }

// deleteHidden deletes the current version after a marker has hidden it.
func (h *history) deleteHidden() {
	id := h.ok(head, h.key, "").Version()
	h.addMarker()
	h.ok(del, h.key+"?versionId="+id, "")
}

// forget removes the record that an earlier release did not write.
func (h *history) forget() { h.must(h.v.RemoveXattr(h.file, "trusted.ashlar.s3.history")) }

// restricting returns a row that reads an old version after some steps.
func restricting(name string, partial bool, steps ...func(*history)) indirectPath {
	return indirectPath{name: "old version after " + name, partial: partial, unlisted: true, prepare: func(s *site) access {
		s.ok(put, "?versioning", enableVersioning)
		s.must(s.admin.SetTrashRetention(s.ctx, s.Name, 0))
		ids := map[string]string{}
		s.each(func(n string) {
			h := &history{s, n, n + "/file", "b/" + n, "b/" + n + "/file"}
			s.must(s.v.WriteFile(h.file, nil, 0))
			s.setPermissions(h.dir, 0o755, nil)
			s.setPermissions(h.file, 0o644, nil)
			ids[n] = s.ok(put, h.key, "secret").Version()
			s.ok(put, h.key, "newer")
			for _, step := range steps {
				step(h)
				s.must(s.v.Sync())
			}
		})
		return func(u user, dir string) bool {
			return s.byKey("?versionId="+ids[dir])(u, dir) || s.byPath("b/")(u, dir)
		}
	}}
}

var laterRestrictions = []indirectPath{
	restricting("chmod", false, (*history).restrict),
	restricting("chmod and rename", false, (*history).restrict, (*history).rename),
	restricting("rename and chmod", false, (*history).rename, (*history).restrict),
	restricting("chmod in an earlier release and rename", false, (*history).forget, (*history).restrict, (*history).forget, (*history).rename),
	restricting("a move and chmod", false, (*history).move, (*history).restrict),
	restricting("chmod and a rename of the directory", false, (*history).restrict, (*history).renameDirectory),
	restricting("a rename of the directory and chmod", false, (*history).renameDirectory, (*history).restrict),
	restricting("chmod and removal", false, (*history).restrict, (*history).remove),
	restricting("chmod, rename and uploads", false, (*history).restrict, (*history).rename, (*history).uploadAgain, (*history).uploadAgain),
	restricting("chmod, a marker and uploads", false, (*history).restrict, (*history).addMarker, (*history).uploadAgain, (*history).uploadAgain),
	restricting("chmod and a save", false, (*history).restrict, (*history).save, (*history).save),
	restricting("a save, chmod and rename", false, (*history).save, (*history).save, (*history).restrict, (*history).rename),
	restricting("a write, chmod and rename", false, (*history).write, (*history).restrict, (*history).rename),
	restricting("chmod and the deletion of a later version", false, (*history).restrict, (*history).deleteHidden),
	restricting("chmod and the deletion of the current version", true, (*history).restrict, (*history).deleteVersion),
}

func (w *world) stat(name string) *ashlar.Attr {
	info, err := w.volume.Stat(name)
	w.must(err)
	return info.Sys().(*ashlar.Attr)
}

func (w *world) replacedPermissions() {
	name := w.Name + "/file"
	w.must(w.volume.Chmod(w.Name, 0o777))
	for _, c := range []struct {
		uploader, owner uint32
		mode, want      fs.FileMode
	}{
		{0, fileOwner, 0o750 | fs.ModeSetuid | fs.ModeSetgid, 0o750},
		{2003, fileOwner, 0o660, 0o660},
		{2003, 2003, 0o640, 0o640}, // the mask takes away the right to write
	} {
		list := aclWith(4, 6).WithMode(uint16(c.want)).Encode()
		w.must(errors.Join(w.volume.WriteFile(name, nil, 0o600), w.volume.Chown(name, fileOwner, fileGroup), w.volume.SetXattr(name, acl.Access, list, 0),
			w.volume.SetXattr(name, acl.Windows, []byte("deny"), 0), w.volume.Chmod(name, c.mode), w.volume.Sync()))
		w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &c.uploader, GID: &c.uploader})).ok(put, "file", "new")
		posix, _ := w.volume.GetXattr(name, acl.Access)
		windows, _ := w.volume.GetXattr(name, acl.Windows)
		if a := w.stat(name); a.UID != c.owner || a.GID != fileGroup || a.Mode != uint16(c.want) || !slices.Equal(posix, list) || string(windows) != "deny" {
			w.t.Errorf("%+v: the file has the owner %d:%d, the mode %o, and the ACLs %q and %q", c, a.UID, a.GID, a.Mode, posix, windows)
		}
	}
}

func (w *world) privateBuckets() {
	uid := uint32(2003)
	w.ok(put, "dir/file", "secret")
	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Principal":"*","Action":"s3:GetObject"`))
	taken, err := w.volume.CreateSnapshot(client.SnapshotOptions{Name: w.Name})
	w.must(err)
	fileUser := func(want bool) {
		w.t.Helper()
		if _, err := w.volume.WithCred(ashlar.Cred{UID: uid, GID: uid}).ReadFile(w.Name + "/dir/file"); (err == nil) != want {
			w.t.Errorf("the key's user reads the file: %v, want %v", err, want)
		}
	}
	w.newKey(admin.S3Key{Buckets: []string{w.Name + "/dir/"}, UID: &uid, GID: &uid})
	fileUser(false)
	first, second := w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &uid, GID: &uid}), w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &uid, GID: &uid})
	w.must(w.admin.ChangeS3Key(w.ctx, first.AccessKey, func(k *admin.S3Key) error { k.Buckets[0] += "/dir/"; return nil }))
	fileUser(true)
	w.anonymous().holds("dir/file", "secret")
	_, err = w.admin.RevokeKey(w.ctx, second.AccessKey, false)
	w.must(err)
	fileUser(false)

	other := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &uid, GID: &uid}))
	w.must(errors.Join(w.volume.RestoreFrom(taken, w.Name, client.RestoreOptions{Overwrite: true}), w.volume.DeleteSnapshot(taken)))
	if _, err := w.volume.WithCred(nobody).ReadFile(w.Name + "/dir/file"); !errors.Is(err, fs.ErrPermission) || w.stat(w.Name).Mode != 0o700 {
		w.t.Errorf("the directory has the mode %o, and another user's read returns %v", w.stat(w.Name).Mode, err)
	}
	other.holds("dir/file", "secret")
	other.ok(get, "", "").contains("dir/file")
	other.fails(s3err.AccessDenied, put, "new", "")
	w.anonymous().holds("dir/file", "secret")

	w.must(errors.Join(w.volume.Chmod(w.Name, 0o700), w.volume.Sync()))
	other.fails(s3err.AccessDenied, get, "dir/file", "")
	w.anonymous().fails(s3err.AccessDenied, get, "dir/file", "")

	existing := w.newName()
	w.must(errors.Join(w.volume.Mkdir(existing, 0o751), w.volume.Sync()))
	_, err = w.admin.CreateBucket(w.ctx, existing, admin.BucketOptions{Volume: "main", Path: existing})
	if w.must(err); w.stat(existing).Mode != 0o751 {
		w.t.Errorf("an existing directory has got the mode %o", w.stat(existing).Mode)
	}
}
