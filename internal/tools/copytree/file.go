package copytree

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
)

// copyBuffer is the size of one read or write.
const copyBuffer = 1 << 20

// file copies the contents of a regular file.
func (c *Copier) file(src, dst Path, fi fs.FileInfo, l limits, isNew bool) error {
	c.progress.File(path.Base(src.name))
	in, err := src.tree.open(src.name)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := dst.tree.create(dst.name, c.initialMode(l))
	if err != nil {
		return err
	}
	existing, err := out.Stat()
	if err == nil && existing.Size() > 0 {
		err = truncateCopy(out, in, src, dst, existing)
	} else if err == nil && isNew {
		err = c.completeMode(dst, l)
	}
	if err != nil {
		return errors.Join(err, out.Close())
	}
	if !isNew {
		c.handOver(dst, existing, fi)
	}
	if fi.Size() > copyBuffer && existing.Mode().IsRegular() { // a device or pipe needs the zeros
		err = c.sparse(out, in, fi.Size())
	} else {
		err = stream(out, in, c.buf, c.progress.Bytes)
	}
	if cerr := out.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("cannot copy %s to %s: %w", src.text, dst.text, err)
	}
	return nil
}

// truncateCopy empties an open destination, unless it is the source under another name.
func truncateCopy(out writableFile, in readableFile, src, dst Path, existing fs.FileInfo) error {
	source, err := in.Stat()
	if err != nil {
		return err
	}
	if sameFile(src, dst, source, existing) {
		return sameFileError(src, dst)
	}
	return out.Truncate(0)
}

// sparse copies the data of a file to an empty file, and leaves its holes unwritten.
func (c *Copier) sparse(out writableFile, in readableFile, size int64) error {
	var done int64
	for done < size {
		start, end, err := in.NextData(done)
		if errors.Is(err, io.EOF) || err == nil && start >= size {
			c.progress.Bytes(int(size - done))
			return out.Truncate(size)
		} else if err != nil {
			return err
		}
		c.progress.Bytes(int(start - done))
		done = min(end, size)
		if err := stream(io.NewOffsetWriter(out, start), io.NewSectionReader(in, start, done-start), c.buf, c.progress.Bytes); err != nil {
			return err
		}
	}
	return nil
}

// Stream copies r to w in large requests.
func Stream(w io.Writer, r io.Reader) error {
	return stream(w, r, make([]byte, copyBuffer), func(int) {})
}

// stream copies r to w through buf. It calls progress with the size of each write.
func stream(w io.Writer, r io.Reader, buf []byte, progress func(n int)) error {
	for {
		n, err := r.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return err
			}
			progress(n)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
