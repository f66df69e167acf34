package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ExportImageDiff writes the changes between two snapshots of an image to w as a diff file. Use it
// for incremental backups. [Client.ImportImageDiff] applies the diff.
func (c *Client) ExportImageDiff(ctx context.Context, from, to string, w io.Writer) error {
	return c.exportDiff(ctx, from, to, func(older, newer *Image, d *diffHeader) error {
		out := &diffWriter{w: bufio.NewWriterSize(w, 1<<20)}
		if err := out.header(d); err != nil {
			return err
		}
		return out.changes(ctx, older, newer, 0, nil)
	})
}

// ExportImageDiffFile is like [Client.ExportImageDiff], but writes to a file and can resume. If f
// already holds the start of the same diff, the export continues from there. The written data is
// read back and verified by checksum. No other code may use f during the call.
//
// If progress is not nil, it is called with the current position in the image, in bytes.
func (c *Client) ExportImageDiffFile(ctx context.Context, from, to string, f *os.File, progress func(done uint64)) error {
	return c.exportDiff(ctx, from, to, func(older, newer *Image, d *diffHeader) error {
		for try := 0; ; try++ {
			has, err := readPartDiff(f, d)
			switch {
			case err != nil:
				return err
			case has.whole:
				return syncFile(f) // who wrote it may have been killed before
			case try > transferTries:
				return ashlar.E("export", ashlar.Corrupt, f.Name(), fmt.Errorf("verification of the exported diff file failed repeatedly: the data read back at"+
					" offset %d differs from the data that was written", has.size))
			}
			if err := has.goOn(ctx, f, older, newer, d, progress); err != nil {
				return err
			}
		}
	})
}

func (c *Client) exportDiff(ctx context.Context, from, to string, f func(older, newer *Image, d *diffHeader) error) error {
	older, newer, d, err := c.openSnapshots(ctx, from, to)
	if err != nil {
		return err
	}
	h := &diffHeader{ImageDiff: *d}
	if err = state.CheckBase(ctx, c.do, from, &wire.CheckBase{Inode: older.inode}); err == nil {
		h.Samples, err = sampleBase(ctx, older, newer)
	}
	if err == nil {
		err = f(older, newer, h)
	}
	return errors.Join(err, newer.Close(ctx), older.Close(ctx))
}

// partDiff is what a file has of changes.
type partDiff struct {
	size    int64  // of what is good of it, 0 if it is none of these changes
	records uint64 // that are in that
	next    uint64 // up to where in the image they reach
	whole   bool
}

// readPartDiff reads what a file has of changes, up to what is damaged or cut off.
func readPartDiff(f *os.File, d *diffHeader) (*partDiff, error) {
	var b bytes.Buffer
	want := &diffWriter{w: bufio.NewWriter(&b)}
	if err := errors.Join(want.header(d), want.w.Flush()); err != nil {
		return nil, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	in, head := &diffReader{r: bufio.NewReaderSize(f, 1<<20)}, make([]byte, b.Len())
	if _, err := io.ReadFull(in.r, head); err != nil || !bytes.Equal(head, b.Bytes()) {
		return &partDiff{}, ignoreEnd(err)
	}
	has := &partDiff{size: int64(len(head))}
	for {
		off, n, p, err := in.next()
		switch {
		case errors.Is(err, ashlar.Corrupt):
			return has, nil
		case err != nil:
			return nil, err
		case n == 0:
			has.whole = true
			return has, nil
		}
		has.size += diffRecordHead + int64(len(p))
		has.records, has.next = in.records, off+uint64(n)
	}
}

// ignoreEnd is err, unless it is that a file ends.
func ignoreEnd(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// goOn writes what a file has not of changes.
func (has *partDiff) goOn(ctx context.Context, f *os.File, older, newer *Image, d *diffHeader, progress func(uint64)) error {
	if err := f.Truncate(has.size); err != nil {
		return err
	}
	if _, err := f.Seek(has.size, io.SeekStart); err != nil {
		return err
	}
	out := &diffWriter{w: bufio.NewWriterSize(f, 1<<20), records: has.records}
	if has.size == 0 {
		if err := out.header(d); err != nil {
			return err
		}
	}
	if err := out.changes(ctx, older, newer, has.next, progress); err != nil {
		return errors.Join(err, out.w.Flush()) // the next time it goes on from there
	}
	return syncFile(f)
}

// changes writes what leads from one image to another, from an offset on, and the end.
func (o *diffWriter) changes(ctx context.Context, older, newer *Image, from uint64, progress func(uint64)) error {
	err := newer.changes(ctx, older, func(start, end uint64) error {
		for off := max(start, from); off < end; off += diffRecordMax {
			p := make([]byte, min(diffRecordMax, end-off))
			if err := newer.ReadAt(ctx, p, off); err != nil {
				return err
			}
			if err := o.record(off, p); err != nil {
				return err
			}
			if progress != nil {
				progress(off)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return o.end()
}
