package siteconfig

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
)

// restriction removes the references to missing data from a file. An item with several references loses
// only the affected ones. Parse has checked all items, so decoding them cannot fail.
type restriction struct {
	file  *File
	lacks func(source string) error
	notes []string
}

// Restrict removes the items and LUNs whose data is missing, and returns a sentence for each. lacks is
// like [job.Contents.Lacks]. A later Apply of the whole file adds the removed parts.
func (f *File) Restrict(lacks func(source string) error) (notes []string) {
	r := &restriction{file: f, lacks: lacks}
	r.restrictItems()
	return r.notes
}

// RestrictToBackup is like [File.Restrict]. It also removes rights from keys, which is permanent for a client key.
func (f *File) RestrictToBackup(c job.Contents) (notes []string) {
	r := &restriction{file: f, lacks: c.Lacks}
	r.restrictItems()
	r.keep(keyKind, r.restrictKey)
	r.keep(s3KeyKind, r.restrictCreateIn)
	return r.notes
}

// Exclusions returns the patterns of a backup job.
func (f *File) Exclusions(jobName string) []string {
	for _, raw := range f.items[jobKind.name] {
		if j, _ := jobKind.decode(raw, nil); j.Name == jobName {
			return j.Exclude
		}
	}
	return nil
}

func (r *restriction) notef(format string, a ...any) {
	r.notes = append(r.notes, ashlar.Escaped(fmt.Sprintf(format, a...)))
}

// keep removes the items of a kind for which check fails.
func (r *restriction) keep(k section, check func(item string, raw rawItem) error) {
	kind := k.info().name
	r.file.items[kind] = slices.DeleteFunc(r.file.items[kind], func(raw rawItem) bool {
		name, _, _ := k.identify(raw)
		err := check(kind+" "+name, raw)
		if err != nil {
			r.notef("%s %s is left out, because %v", kind, name, err)
		}
		return err != nil
	})
}

// keepElements removes the elements of a list for which check fails. It returns the last failure.
func (r *restriction) keepElements(item string, raw rawItem, key string, check func(string) error) (last error) {
	if list, ok := raw[key].([]any); ok {
		raw[key] = slices.DeleteFunc(list, func(element any) bool {
			name, _ := element.(string)
			err := check(name)
			if err != nil {
				r.notef("%s loses its access to %s, because %v", item, name, err)
				last = err
			}
			return err != nil
		})
	}
	return last
}

func textOf(raw rawItem, key string) string {
	text, _ := decodeText(raw[key]) // an omitted setting is empty
	return text
}

func (r *restriction) restrictItems() {
	r.file.items[volumeKind.name] = slices.DeleteFunc(r.file.items[volumeKind.name], func(raw rawItem) bool {
		return r.lacks(textOf(raw, "name")+":") != nil
	})
	lostBuckets := map[string]error{}
	r.keep(bucketKind, func(item string, raw rawItem) error {
		err := r.checkData(item, raw)
		lostBuckets[textOf(raw, "name")] = err
		return err
	})
	r.keep(s3KeyKind, func(item string, raw rawItem) error {
		err := r.keepElements(item, raw, "buckets", func(entry string) error {
			name, _, _ := strings.Cut(entry, "/")
			return lostBuckets[name]
		})
		if k, _ := s3KeyKind.decode(raw, nil); len(k.Buckets) == 0 && k.CreateIn == "" {
			return err
		}
		return nil
	})
	for _, raw := range r.file.items[targetKind.name] {
		r.restrictLUNs(raw)
	}
	for _, k := range []section{quotaKind, userQuotaKind, groupQuotaKind, exportKind, shareKind, imageOwnerKind, scheduleKind, jobKind, directoryPoolKind} {
		r.keep(k, r.checkData)
	}
}

// checkData fails if the data of an item is missing. Apply creates an excluded directory, so its items stay.
// The directory of a Kubernetes volume is an exception.
func (r *restriction) checkData(item string, raw rawItem) error {
	if source := cmp.Or(textOf(raw, "source"), textOf(raw, "image")); source != "" {
		return r.lacks(admin.FullSource(source))
	}
	volume := textOf(raw, "volume")
	if volume == "" {
		return nil
	}
	dir := rooted(textOf(raw, "path"))
	err := r.lacks(volume + ":" + strings.TrimSuffix(dir, "/") + "/")
	if errors.Is(err, job.ErrExcluded) && !csiDirectory.MatchString(dir) {
		r.notef("%s gets an empty directory, because %v", item, err)
		return nil
	}
	return err
}

// restrictLUNs removes the LUNs of a target whose source is missing. A removable LUN loses only its medium.
func (r *restriction) restrictLUNs(target rawItem) {
	luns, _ := target["luns"].([]any)
	t, _ := targetKind.decode(target, nil)
	kept := []any{}
	for i, l := range t.LUNs {
		var err error
		if l.Source != "" {
			err = r.lacks(admin.FullSource(l.Source))
		}
		switch raw, _ := luns[i].(rawItem); {
		case err == nil:
			kept = append(kept, raw)
		case l.Removable:
			r.notef("LUN %d of target %s has no medium, because %v", l.Number, t.Name, err)
			delete(raw, "source")
			kept = append(kept, raw)
		default:
			r.notef("LUN %d of target %s is left out, because %v", l.Number, t.Name, err)
		}
	}
	target["luns"] = kept
}

func (r *restriction) restrictKey(item string, raw rawItem) error {
	err := cmp.Or(
		r.keepElements(item, raw, "volumes", func(name string) error { return r.lacks(name + ":") }),
		r.keepElements(item, raw, "images", func(pool string) error { return r.lacks(pool + "/") }))
	if k, _ := keyKind.decode(raw, nil); len(k.Volumes)+len(k.Images) == 0 {
		return err
	}
	return nil
}

func (r *restriction) restrictCreateIn(item string, raw rawItem) error {
	k, _ := s3KeyKind.decode(raw, nil)
	volume, _, creates := strings.Cut(k.CreateIn, ":")
	if !creates {
		return nil
	}
	err := r.lacks(volume + ":")
	if err == nil || len(k.Buckets) == 0 {
		return err
	}
	r.notef("%s cannot create buckets, because %v", item, err)
	delete(raw, "create_in")
	return nil
}
