package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// salvageUnit is the size of the reads with which a backup saves the data around an unreadable block.
	salvageUnit = 64 << 10
	// firstRetryItem is the item of the first range that a backup reads again. It follows all other items.
	firstRetryItem = 1 << 63
	// unreadableNamed is the number of unreadable files that a warning names.
	unreadableNamed = 5
)

// Range is a part of a file or image.
type Range struct {
	Inode  ashlar.Inode `json:"inode"` // 0 for an image
	Offset uint64       `json:"offset"`
	Size   uint64       `json:"size"`
}

// backupMode holds the settings that only the source of a backup has.
type backupMode struct {
	enabled bool
	retry   []Range
}

// ForBackup lets the stream have Clone and Unreadable records. retry has the unreadable ranges of the
// backup of the older snapshot, which the stream includes again. Call it before Send.
func (m *backupMode) ForBackup(retry []Range) { *m = backupMode{true, retry} }

// isUnreadable reports whether an error means that no replica has the data.
func isUnreadable(err error) bool { return errors.Is(err, ashlar.IO) || errors.Is(err, ashlar.Corrupt) }

// orWhole returns the result of a search for data. If lost data has failed the search in a backup,
// it returns the whole range, whose reads then find the lost parts.
func (m *backupMode) orWhole(start, end uint64, runs [][2]uint64, err error) ([][2]uint64, error) {
	if m.enabled && isUnreadable(err) {
		return [][2]uint64{{start, end}}, nil
	}
	return runs, err
}

// salvage reads b again in small parts after a read has failed. See [split] for the arguments.
func salvage(file Record, b []byte, offset uint64, zeros bool, read func([]byte, uint64) error) (records []*Record, err error) {
	for part := range slices.Chunk(b, salvageUnit) {
		switch err := read(part, offset); {
		case err == nil:
			records = append(records, split(file, part, offset, zeros)...)
		case isUnreadable(err):
			records = append(records, &Record{Kind: Unreadable, At: Position{file.At.Item, offset}, Inode: file.Inode, Offset: offset, Size: uint64(len(part))})
		default:
			return nil, err
		}
		offset += uint64(len(part))
	}
	return records, nil
}

// addRetry adds the part of the retried range number i that lies within the size of its file or image.
func (p *pipeline) addRetry(ctx context.Context, i int, r Range, size uint64, read func([]byte, uint64) error) error {
	file := Record{At: Position{Item: firstRetryItem + uint64(i)}, Inode: r.Inode}
	return p.addRange(ctx, file, r.Offset, min(r.Offset+r.Size, size), true, read)
}

// retryUnreadable adds the ranges that the previous backup lacks, unless their files are gone.
func (w *treeWalk) retryUnreadable(ctx context.Context) error {
	for i, r := range w.retry {
		if exists, err := w.exists(ctx, w.to, r.Inode); err != nil {
			return err
		} else if !exists {
			continue
		}
		a, err := w.fs.GetAttr(ctx, superuser, in(w.to, r.Inode))
		if err == nil {
			err = w.addRetry(ctx, i, r, a.Size, w.reader(ctx, a.Inode))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// locate returns a path of a file in a snapshot, or "" if no path leads to the file.
func (s *VolumeSource) locate(ctx context.Context, snapshot client.VolumeSnapshot, file ashlar.Inode) (p string, err error) {
	for ino := in(snapshot, file); ino != snapshot.Root; {
		var found wire.InodeLocations
		err := s.fs.Do(ctx, superuser, &wire.LocateInodes{Inodes: []ashlar.Inode{ino}}, &found)
		if err != nil || len(found.List) == 0 || found.List[0].Parent == 0 {
			return "", err
		}
		p, ino = "/"+found.List[0].Name+p, in(snapshot, found.List[0].Parent)
	}
	return p, nil
}

// pathOf returns a path of a file of the newer snapshot for a message, or else its number.
func (s *VolumeSource) pathOf(ctx context.Context, file ashlar.Inode) string {
	if p, err := s.locate(ctx, s.to, file); err == nil && p != "" {
		return ashlar.Printable(s.header.Name + ":" + p)
	}
	return fmt.Sprintf("inode %d", file&inodeMask)
}

// DescribeUnreadable returns a warning that names the files of some ranges, which are sorted by inode.
func (s *VolumeSource) DescribeUnreadable(ctx context.Context, ranges []Range) string {
	files := slices.CompactFunc(slices.Clone(ranges), func(a, b Range) bool { return a.Inode == b.Inode })
	var names []string
	for _, r := range files[:min(len(files), unreadableNamed)] {
		names = append(names, s.pathOf(ctx, r.Inode))
	}
	if len(files) > len(names) {
		names = append(names, fmt.Sprintf("%d more files", len(files)-len(names)))
	}
	return unreadableWarning(strings.Join(names, ", "))
}

// DescribeUnreadable returns a warning that names the image.
func (s *ImageSource) DescribeUnreadable(context.Context, []Range) string {
	return unreadableWarning("image " + s.header.Name)
}

func unreadableWarning(names string) string {
	return "cannot read parts of " + names + ", so the backup lacks them; the next backup tries again; see `ashlar lost blocks` and `ashlar lost history`"
}
