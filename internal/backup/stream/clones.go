package stream

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters do not record which file is a clone of which. A backup therefore guesses the original
// from the size, the placement and a sample of the data. The chunkservers then report where the two
// files may differ, as for an increment, so a wrong guess costs only space.
const (
	cloneMin = 256 << 10 // the size from which a backup looks for an original
	// cloneLarge is the size from which a file is remembered even if originalsMax files are.
	cloneLarge   = 64 << 20
	originalsMax = 1 << 18
	guessesMax   = 4       // the number of files that are remembered for one likeness
	guessWindow  = 1 << 30 // the part of a file that decides between several guesses
	sampleSize   = 4 << 10
)

// likeness is a hash of the properties that a clone shares with its original.
type likeness [16]byte

// originals holds the files whose contents the reader of a backup has, and which may have clones.
type originals struct {
	bySize     map[uint64]ashlar.Inode // the only file of a size, or 0 if there are several
	byLikeness map[likeness][]ashlar.Inode
}

// newFile adds the contents of a regular file whose Create record was the last item.
func (w *treeWalk) newFile(ctx context.Context, a ashlar.Attr) error {
	item := w.next()
	if !w.enabled || a.Size < cloneMin {
		return w.data(ctx, item, a, 0)
	}
	if item == w.start.Item { // The interrupted backup may have stored the file as a clone.
		rest := &Record{Kind: Zero, At: w.start, Inode: a.Inode & inodeMask, Offset: w.start.Offset, Size: a.Size - min(w.start.Offset, a.Size)}
		if err := w.add(ctx, item, func() ([]*Record, error) { return []*Record{rest}, nil }); err != nil {
			return err
		}
	}
	if err := w.loadOriginals(ctx); err != nil {
		return err
	}
	guesses, remember, err := w.guess(ctx, a)
	if err != nil {
		return err
	}
	if item > w.start.Item {
		if c, err := w.closest(ctx, a, guesses); err != nil {
			return err
		} else if c != nil {
			return w.clone(ctx, item-1, c)
		}
	}
	remember()
	return w.data(ctx, item, a, 0)
}

// clone adds a Clone record to the item of the Create record, and then the differences from the original.
func (w *treeWalk) clone(ctx context.Context, item uint64, c *changedInode) error {
	r := &Record{Kind: Clone, At: Position{item, 1}, Inode: c.inode & inodeMask, Source: c.before.Inode & inodeMask, Size: c.after.Size}
	r.Older = c.before.Inode != in(w.to, c.before.Inode)
	if err := w.add(ctx, item, func() ([]*Record, error) { return []*Record{r}, nil }); err != nil {
		return err
	}
	c.item = item
	return w.changedData(ctx, c)
}

// loadOriginals starts with the files of the older snapshot that have changed or are gone. The first
// clone of a file counts as a change of it.
func (w *treeWalk) loadOriginals(ctx context.Context) error {
	if w.originals.bySize != nil {
		return nil
	}
	w.originals = originals{map[uint64]ashlar.Inode{}, map[likeness][]ashlar.Inode{}}
	if w.header.Full() {
		return nil
	}
	return eachChange(ctx, w.fs, w.from.ID, w.to.ID, func(page []wire.Change) error {
		attrs := make([]ashlar.Attr, len(page))
		err := inParallel(ctx, len(page), func(ctx context.Context, i int) (err error) {
			if c := page[i]; c.Name == "" && c.Before != 0 {
				attrs[i], err = w.fs.GetAttr(ctx, superuser, in(w.from, c.Inode))
			}
			return err
		})
		for i := 0; i < len(attrs) && err == nil; i++ {
			if attrs[i].Type == ashlar.TypeFile && attrs[i].Size >= cloneMin {
				err = w.addOldOriginal(ctx, attrs[i])
			}
		}
		return err
	})
}

func (w *treeWalk) addOldOriginal(ctx context.Context, a ashlar.Attr) error {
	if stored, err := w.filter.includedBefore(ctx, a); err != nil || !stored {
		return err
	}
	_, remember, err := w.guess(ctx, a)
	if err == nil {
		remember()
	}
	return err
}

// guess returns the possible originals of a file, and a function that makes the file one itself.
// It reads samples only of files that have the same size as another.
func (w *treeWalk) guess(ctx context.Context, a ashlar.Attr) (guesses []ashlar.Inode, remember func(), err error) {
	o := &w.originals
	first, seen := o.bySize[a.Size]
	hasSpace := a.Size >= cloneLarge || len(o.bySize)+len(o.byLikeness) < originalsMax
	if !seen {
		return nil, func() {
			if hasSpace {
				o.bySize[a.Size] = a.Inode
			}
		}, nil
	}
	if first != 0 {
		l, err := w.likenessOf(ctx, first, a.Size)
		if err != nil {
			return nil, nil, err
		}
		o.bySize[a.Size], o.byLikeness[l] = 0, []ashlar.Inode{first}
	}
	l, err := w.likenessOf(ctx, a.Inode, a.Size)
	guesses = o.byLikeness[l]
	return guesses, func() {
		if hasSpace {
			o.byLikeness[l] = append(guesses[max(0, len(guesses)+1-guessesMax):], a.Inode)
		}
	}, err
}

func (w *treeWalk) likenessOf(ctx context.Context, ino ashlar.Inode, size uint64) (l likeness, err error) {
	err = w.withFile(ctx, ino, func(h *file.Handle) error {
		sample, segments := make([]byte, sampleSize), h.Object().Layout.Segments
		if _, err := h.ReadAt(ctx, sample, size/2&^(sampleSize-1)); err != nil && !isUnreadable(err) {
			return err
		}
		sum := sha256.Sum256(fmt.Append(sample, size, segments[:min(len(segments), 1)]))
		l = likeness(sum[:len(l)])
		return nil
	})
	return l, err
}

// closest compares a file with the guess that differs least from it. It returns nil if it shares no data with any.
func (w *treeWalk) closest(ctx context.Context, a ashlar.Attr, guesses []ashlar.Inode) (best *changedInode, err error) {
	window := min(a.Size, guessWindow)
	least := window
	for _, original := range guesses {
		if stored, err := w.isStored(ctx, original); err != nil {
			return nil, err
		} else if !stored {
			continue
		}
		runs, err := w.differences(ctx, a.Inode, original, 0, window)
		if err != nil {
			return nil, err
		}
		c, differing := &changedInode{inode: a.Inode, data: true, before: ashlar.Attr{Inode: original, Size: a.Size}, after: a}, uint64(0)
		for _, run := range runs {
			if differing += run[1] - run[0]; run[0] < DataMax {
				c.runs = append(c.runs, [2]uint64{run[0], min(run[1], DataMax)})
			}
		}
		if differing < least {
			best, least = c, differing
		}
	}
	return best, nil
}

// isStored reports whether the chain certainly has an original. The older snapshot also has files that
// its backup may lack: those without a name, and those below /.snapshots.
func (w *treeWalk) isStored(ctx context.Context, original ashlar.Inode) (bool, error) {
	if original == in(w.to, original) { // this stream has sent it
		return true, nil
	}
	p, err := w.locate(ctx, w.from, original)
	return p != "" && !strings.HasPrefix(p, "/"+client.SnapshotsDir+"/"), err
}

// differences is [file.FS.Differences], but does not fail a backup because of lost data.
func (w *treeWalk) differences(ctx context.Context, a, b ashlar.Inode, start, end uint64) ([][2]uint64, error) {
	runs, err := w.fs.Differences(ctx, a, b, start, end)
	return w.orWhole(start, end, runs, err)
}
