package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/diskimage"
)

// unpackedName is added to the name of a compressed file for its decompressed copy.
const unpackedName = ".ashlar-unpacked"

// importSource turns the FILE of `image import` into a raw file, which can be copied and verified.
type importSource struct {
	g      *global
	file   string
	format string // the value of --format

	// base is the beginning of the names of temporary files, and is empty if none are needed. It is
	// file, or a name in tempDir if no file can be created next to file.
	base    string
	tempDir string
	lock    io.Closer
}

// prepare returns the name of the raw file. The caller must call cleanUp, also after an error.
func (s *importSource) prepare(ctx context.Context) (string, error) {
	mode := fs.ModeNamedPipe
	if s.file != pipe {
		st, err := os.Stat(s.file)
		if err != nil {
			return "", err
		}
		mode = st.Mode().Type()
		// /dev/stdin and /dev/fd/N name another file in qemu-img, and temporary files do not belong in /dev.
		if target, err := filepath.EvalSymlinks(s.file); err == nil && mode.IsRegular() && strings.HasPrefix(s.file, "/dev/") {
			s.file = target
		}
	}
	stream := mode == fs.ModeNamedPipe || mode == fs.ModeSocket
	format, err := diskimage.Format{}, error(nil)
	if !stream {
		if format, err = s.detect(s.file); err != nil || format.Kind == diskimage.Raw {
			return s.file, err
		}
	}
	if err := s.reserve(mode.IsRegular()); err != nil {
		return "", err
	}
	raw, unpacked := s.base+rawName, s.base+unpackedName
	for _, kept := range []string{raw, unpacked} {
		if converted(s.file, kept) {
			return kept, nil
		}
	}
	from := s.file
	if stream || format.Kind == diskimage.Compressed {
		if err := s.unpack(ctx, unpacked); err != nil {
			return "", err
		}
		from = unpacked
		if format, err = s.detect(from); err != nil || format.Kind == diskimage.Raw {
			return from, err
		}
	}
	if err := diskimage.Check(ctx, format.Name, from); err != nil {
		return "", err
	}
	if err := convert(ctx, s.g, format.Name, from, "raw", raw); err != nil {
		return "", err
	}
	return raw, os.RemoveAll(unpacked)
}

// detect returns the format of a file, and fails if it cannot be imported.
func (s *importSource) detect(name string) (diskimage.Format, error) {
	if s.format == "raw" {
		return diskimage.Format{}, nil
	}
	f, err := diskimage.Detect(name)
	if err != nil || f.Kind == diskimage.Compressed {
		return f, err
	}
	if s.format != "auto" && s.format != f.Name {
		return f, hintf(usagef("%s has the format %s, not %s", s.file, f.Name, s.format), "omit --format to detect the format automatically")
	}
	return f, s.accept(f, name == s.file)
}

// accept refuses a format that cannot be imported, and names the command to run. plain says that FILE itself
// has the format: it is neither compressed nor a pipe.
func (s *importSource) accept(f diskimage.Format, plain bool) error {
	var why string
	switch {
	case f.Kind == diskimage.Unsupported:
		why = "which cannot be imported as a disk"
	case f.Kind == diskimage.Dependent:
		why = "and refers to other files (a backing file, a data file or extents), which the import does not open"
	case f.Kind == diskimage.Container && !diskimage.CanConvert():
		why = "and converting it needs qemu-img: install qemu-utils (Debian) or qemu-img (RHEL)"
	default:
		return nil
	}
	run := "run `" + strings.ReplaceAll(f.Command, "FILE", shellQuoted(s.file)) + "`"
	if !plain {
		run = "save the uncompressed content as FILE, run `" + f.Command + "`"
	}
	return hintf(usagef("%s has the format %s, %s", s.file, f.Name, why), "%s and import the result; --format raw imports the bytes unchanged", run)
}

// reserve chooses the place of temporary files, and locks it.
func (s *importSource) reserve(regular bool) (err error) {
	base := s.file
	if !regular || stateBeside(s.file) == "" {
		if s.tempDir, err = os.MkdirTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "ashlar-import-"); err != nil { // /tmp is often memory
			return hintf(err, "set TMPDIR to a directory with enough space for the disk's data")
		}
		base = filepath.Join(s.tempDir, "disk")
	}
	if s.lock, err = lockConverted(base + rawName); err == nil {
		s.base = base
	}
	return err
}

// unpack copies FILE to a temporary file, and decompresses it unless the format is raw.
func (s *importSource) unpack(ctx context.Context, to string) (err error) {
	in, size := s.g.In, int64(0)
	if s.file != pipe {
		f, err := os.Open(s.file)
		if err != nil {
			return err
		}
		defer f.Close()
		if st, err := f.Stat(); err == nil { // otherwise the progress bar has no total
			size = st.Size()
		}
		in = f
	}
	b := newBar(s.g, "reading", uint64(size), true)
	defer func() { b.done(err) }()
	in = progressReader{in, b}
	if s.format != "raw" {
		content, err := diskimage.Unpack(in)
		if err != nil {
			return fmt.Errorf("%s: %w", s.file, err)
		}
		defer content.Close()
		if err := s.accept(content.Format, false); err != nil {
			return err
		}
		in = content
	}
	if err := diskimage.WriteSparse(ctx, to, in); err != nil {
		return fmt.Errorf("%s: %w", s.file, err)
	}
	return nil
}

// cleanUp removes the temporary files, except a file from which an interrupted import can continue.
func (s *importSource) cleanUp() (err error) {
	if s.base != "" {
		for _, name := range []string{s.base + rawName, s.base + unpackedName} {
			if !converted(s.file, name) {
				err = errors.Join(err, os.RemoveAll(name))
			}
		}
		err = errors.Join(err, s.lock.Close())
	}
	return errors.Join(err, os.RemoveAll(s.tempDir)) // does nothing for ""
}

// progressReader moves a progress bar by the bytes that are read.
type progressReader struct {
	r   io.Reader
	bar *bar
}

// Read implements io.Reader.
func (p progressReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	p.bar.add(n)
	return n, err
}
