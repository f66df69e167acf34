package s3

import (
	"errors"
	"net/http"
	"os"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

func (w *world) changedVersions() {
	w.ok(put, "?versioning", enableVersioning)
	v := w.volume
	write := func(name string, flag int, change func(*client.File) error) error {
		f, err := v.OpenFile(name, os.O_WRONLY|flag, 0)
		if err != nil {
			return err
		}
		return errors.Join(change(f), f.Close())
	}
	writeNew := func(f *client.File) error {
		_, err := f.Write([]byte("new"))
		return err
	}
	for _, c := range []struct {
		key, old, want string
		change         func(name string) error
	}{
		{"overwrite", "signed", "newned", func(name string) error { return write(name, 0, writeNew) }},
		{"empty", "", "new", func(name string) error { return write(name, 0, writeNew) }},
		{"dir/emptied", "signed", "new", func(name string) error { return write(name, os.O_TRUNC, writeNew) }},
		{"append", "signed", "signednew", func(name string) error { return write(name, os.O_APPEND, writeNew) }},
		{"shorten", "signed", "si", func(name string) error { return write(name, 0, func(f *client.File) error { return f.Truncate(2) }) }},
		{"extend", "signed", "signed\x00", func(name string) error { return write(name, 0, func(f *client.File) error { return f.Truncate(7) }) }},
		{"link", "signed", "newned", func(name string) error {
			return errors.Join(v.Link(name, w.Name+".link"), write(w.Name+".link", 0, writeNew))
		}},
		{"rename", "signed", "new", func(name string) error {
			return errors.Join(v.WriteFile(name+".tmp", []byte("new"), 0o644), v.Rename(name+".tmp", name))
		}},
		{"snapshot", "signed", "newned", func(name string) error {
			s, err := v.CreateSnapshot(client.SnapshotOptions{})
			w.must(errors.Join(err, write(name, 0, writeNew)))
			if data, err := v.InSnapshot(s).ReadFile(name); string(data) != "signed" {
				w.t.Errorf("the snapshot has %q: %v", data, err)
			}
			return v.DeleteSnapshot(s)
		}},
	} {
		uploaded := w.ok(put, c.key, c.old)
		w.must(c.change(w.Name + "/" + c.key))
		w.ok(get, c.key+"?versionId="+uploaded.Version(), "").is(http.StatusOK, c.old).has("ETag", uploaded.Header.Get("ETag"))
		current := w.ok(get, c.key, "").is(http.StatusOK, c.want).Version()
		versions, err := w.Versions(w.ctx, c.key)
		w.must(err)
		if len(versions) != 2 || versions[0].VersionID != current || versions[1].VersionID != uploaded.Version() || current == uploaded.Version() {
			w.t.Errorf("%s has the versions %+v, want %s and %s", c.key, versions, current, uploaded.Version())
		}
	}

	// Opening a file for writing creates no version.
	id := w.ok(put, "opened", "signed").Version()
	w.must(write(w.Name+"/opened", 0, func(*client.File) error { return nil }))
	w.ok(get, "opened", "").has("X-Amz-Version-Id", id)

	// A file that changes outside the bucket does not return with its ID.
	name := w.Name + "/opened"
	w.must(errors.Join(v.Rename(name, w.Name+".out"), write(w.Name+".out", 0, writeNew), v.Rename(w.Name+".out", name)))
	w.fails(s3err.NoSuchVersion, get, "opened?versionId="+id, "")
}

func (w *world) versionsOfFiles() {
	w.ok(put, "?versioning", enableVersioning)
	w.must(w.volume.WriteFile(w.Name+"/k", []byte("one"), 0o644))
	one := w.ok(get, "k", "").Version()
	w.must(w.volume.WriteFile(w.Name+"/k", []byte("two"), 0o644))
	w.fails(s3err.NoSuchVersion, get, "k?versionId="+one, "")
	two := w.ok(get, "k", "").Version()
	w.ok(put, "k", "three")
	w.ok(get, "k?versionId="+two, "").is(http.StatusOK, "two")
}
