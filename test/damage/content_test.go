//go:build integration

package damage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// content is what the cluster must return. Its methods change the cluster and the expectation
// together.
type content struct {
	Files  map[string]*file // by VOLUME/NAME
	Images map[string]*file // images and snapshots by name
	Events []string
	Writes uint64 // seeds the data of the next write
}

// random returns bytes that no other write has.
func (w *content) random(n int64) []byte {
	w.Writes++
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(w.Writes), byte(w.Writes >> 8)}).Read(b) // it never fails
	return b
}

func emptyFile(size int64) *file { return &file{Size: size, Pages: map[int64][]byte{}} }

// changeFile opens or creates a file, changes it and syncs it.
func (w *content) changeFile(ctx context.Context, c *client.Client, name string, change func(f *client.File, want *file) error) error {
	volume, base, _ := strings.Cut(name, "/")
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	f, err := v.WithContext(ctx).OpenFile(base, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if w.Files[name] == nil {
		w.Files[name] = emptyFile(0)
	}
	return errors.Join(change(f, w.Files[name]), f.Sync(), f.Close())
}

func (w *content) writeFile(ctx context.Context, c *client.Client, name string, off, n int64) error {
	return w.changeFile(ctx, c, name, func(f *client.File, want *file) error {
		b := w.random(n)
		want.Size = max(want.Size, off+n)
		want.write(b, off)
		_, err := f.WriteAt(b, off)
		return err
	})
}

func (w *content) truncateFile(ctx context.Context, c *client.Client, name string, size int64) error {
	return w.changeFile(ctx, c, name, func(f *client.File, want *file) error {
		want.truncate(size)
		return f.Truncate(size)
	})
}

func (w *content) removeFile(ctx context.Context, c *client.Client, name string) error {
	volume, base, _ := strings.Cut(name, "/")
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	delete(w.Files, name)
	return v.WithContext(ctx).Remove(base)
}

func (w *content) cloneFile(ctx context.Context, c *client.Client, from, to string) error {
	volume, base, _ := strings.Cut(from, "/")
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	w.Files[to] = w.Files[from].clone()
	return v.WithContext(ctx).Clone(base, path.Base(to))
}

// writeImage writes n bytes at each offset.
func (w *content) writeImage(ctx context.Context, c *client.Client, name string, n int64, offsets ...int64) error {
	i, err := c.OpenImage(ctx, name, client.OpenImage{Wait: true})
	if err != nil {
		return err
	}
	for _, off := range offsets {
		b := w.random(n)
		w.Images[name].write(b, off)
		err = errors.Join(err, i.WriteAt(ctx, b, uint64(off), true))
	}
	return errors.Join(err, i.Close(ctx))
}

// verify reads every directory, file, image and event.
func (w *content) verify(ctx context.Context, c *client.Client) error {
	var found []string
	err := eachFile(ctx, c, func(name string, got []byte) error {
		if found = append(found, name); w.Files[name] == nil {
			return nil
		}
		return compare(got, w.Files[name])
	})
	if err != nil {
		return err
	}
	slices.Sort(found)
	if want := slices.Sorted(maps.Keys(w.Files)); !slices.Equal(found, want) {
		return fmt.Errorf("the files are %q, want %q", found, want)
	}
	for name, want := range w.Images {
		if err := verifyImage(ctx, c, name, want); err != nil {
			return fmt.Errorf("image %s: %w", name, err)
		}
	}
	events, err := readEvents(ctx, c)
	if err == nil && !slices.Equal(events[:min(len(events), len(w.Events))], w.Events) {
		err = fmt.Errorf("the event log is %q, want it to begin with %q", events, w.Events)
	}
	return err
}

// verifyReadable reads every file and image, and ignores I/O errors.
func (w *content) verifyReadable(ctx context.Context, c *client.Client) (err error) {
	check := func(name string, failure error) {
		if failure != nil && !errors.Is(failure, ashlar.IO) && !errors.Is(failure, ashlar.Corrupt) {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, failure))
		}
	}
	for name, want := range w.Files {
		volume, base, _ := strings.Cut(name, "/")
		v, err := c.Volume(ctx, volume)
		if err != nil {
			return err
		}
		got, err := v.WithContext(ctx).ReadFile(base)
		if err == nil {
			err = compare(got, want)
		}
		check(name, err)
	}
	for name, want := range w.Images {
		check(name, verifyImage(ctx, c, name, want))
	}
	return err
}

// eachFile reads every file of every volume.
func eachFile(ctx context.Context, c *client.Client, f func(name string, data []byte) error) error {
	all, err := c.Admin().Volumes(ctx)
	if err != nil {
		return err
	}
	for _, volume := range all {
		v, err := c.Volume(ctx, volume.Name)
		if err != nil {
			return err
		}
		v = v.WithContext(ctx)
		err = fs.WalkDir(v, ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			data, err := v.ReadFile(name)
			if err == nil {
				err = f(volume.Name+"/"+name, data)
			}
			if err != nil {
				return fmt.Errorf("file %s/%s: %w", volume.Name, name, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var imageBuffer = make([]byte, imageSize)

// readImage reads an image into imageBuffer.
func readImage(ctx context.Context, c *client.Client, name string) error {
	i, err := c.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
	if err != nil {
		return err
	}
	return errors.Join(i.ReadAt(ctx, imageBuffer, 0), i.Close(ctx))
}

func verifyImage(ctx context.Context, c *client.Client, name string, want *file) error {
	if err := readImage(ctx, c, name); err != nil {
		return err
	}
	return compare(imageBuffer, want)
}

// readContent returns the files and images that the cluster has.
func readContent(ctx context.Context, c *client.Client) (*content, error) {
	w := &content{Files: map[string]*file{}, Images: map[string]*file{}}
	err := eachFile(ctx, c, func(name string, data []byte) error {
		w.Files[name] = emptyFile(int64(len(data)))
		w.Files[name].write(data, 0)
		return nil
	})
	if err != nil {
		return nil, err
	}
	images, err := c.Images(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, i := range images {
		if err := readImage(ctx, c, i.Name); err != nil {
			return nil, err
		}
		w.Images[i.Name] = emptyFile(imageSize)
		w.Images[i.Name].write(imageBuffer, 0)
	}
	return w, nil
}

var zeroPage [pageSize]byte

func compare(got []byte, want *file) error {
	if int64(len(got)) != want.Size {
		return fmt.Errorf("WRONG SIZE: %d bytes, want %d", len(got), want.Size)
	}
	for off := int64(0); off < want.Size; off += pageSize {
		page, b := want.Pages[off], got[off:min(off+pageSize, want.Size)]
		if page == nil {
			page = zeroPage[:]
		}
		if !bytes.Equal(b, page[:len(b)]) {
			return fmt.Errorf("WRONG DATA in the block at %d: it begins with %x, want %x", off, b[:min(len(b), 8)], page[:8])
		}
	}
	return nil
}

func readEvents(ctx context.Context, c *client.Client) (events []string, err error) {
	for e, err := range c.Admin().Events(ctx, admin.EventQuery{}) {
		if err != nil {
			return nil, err
		}
		events = append(events, fmt.Sprint(e.Number, " ", e.Kind, " ", e.Subject, " ", e.What))
	}
	return events, nil
}
