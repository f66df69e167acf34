package imagecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/diskimage"
)

// unpackedName is added to the name of a compressed file for its decompressed copy.
const unpackedName = ".ashlar-unpacked"

// importSource turns the FILE of `image import` into a raw file, which can be copied and verified.
type importSource struct {
	inv      *command.Invocation
	file     string
	declared diskimage.Declaration
	explicit bool // --format has given the format

	// base is the beginning of the names of temporary files, and is empty if none are needed. It is
	// file, or a name in tempDir if no file can be created next to file.
	base    string
	tempDir string
	lock    io.Closer
}

// newImportSource combines the values of --format and --compression with the name of the file.
func newImportSource(inv *command.Invocation, file, format, compression string) (*importSource, error) {
	s := &importSource{inv: inv, file: file, declared: diskimage.DeclaredBy(file), explicit: format != "auto"}
	switch {
	case format == "raw":
		s.declared = diskimage.Declaration{Format: format}
	case slices.Contains(diskimage.Containers, format):
		s.declared.Format = format
	case s.explicit:
		return nil, cmderr.Usagef("invalid --format %q: must be one of auto, raw, diff, %s", format, strings.Join(diskimage.Containers, ", "))
	}
	if compression != "" && !slices.Contains(diskimage.Compressions, compression) {
		return nil, cmderr.Usagef("invalid --compression %q: must be one of %s", compression, strings.Join(diskimage.Compressions, ", "))
	}
	s.declared.Compression = cmp.Or(compression, s.declared.Compression)
	return s, nil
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
	copied := mode == fs.ModeNamedPipe || mode == fs.ModeSocket || s.declared.Compression != ""
	if !copied {
		outer, err := s.declared.Detect(s.file)
		if err != nil {
			return "", err
		}
		if copied = s.declared.Unpacks(outer); !copied {
			if err := s.accept(outer, true); err != nil || outer.Kind == diskimage.Raw {
				return s.file, err
			}
		}
	}
	if err := s.reserve(mode.IsRegular()); err != nil {
		return "", err
	}
	for _, kept := range []string{s.base + rawName, s.base + unpackedName} {
		if converted(s.file, kept) {
			return kept, nil
		}
	}
	before, _ := changeTime(s.file) // both times are zero where files have none
	raw, err := s.transform(ctx, copied)
	if after, _ := changeTime(s.file); err == nil && mode.IsRegular() && !after.Equal(before) {
		err = cmderr.Hintf(command.Failf(ashlar.Conflict, "cannot import %s: the file was modified during the import", s.file), "stop its writer, and import again")
	}
	return raw, err
}

// transform makes a raw temporary file. With copied, it first copies or decompresses FILE.
func (s *importSource) transform(ctx context.Context, copied bool) (string, error) {
	from, raw, unpacked := s.file, s.base+rawName, s.base+unpackedName
	if copied {
		if err := s.unpack(ctx, unpacked); err != nil {
			return "", err
		}
		from = unpacked
	}
	format, err := s.declared.Detect(from)
	if err != nil {
		return "", err
	}
	if err := s.accept(format, !copied); err != nil || format.Kind == diskimage.Raw {
		return from, err
	}
	if err := diskimage.Check(ctx, format.Name, from); err != nil {
		return "", err
	}
	if err := convert(ctx, s.inv, format.Name, from, "raw", raw); err != nil {
		return "", err
	}
	return raw, os.RemoveAll(unpacked)
}

// accept refuses content that cannot be imported or is not declared, and names the next step. plain says that
// FILE itself has the format: it is neither compressed nor a pipe.
func (s *importSource) accept(f diskimage.Format, plain bool) error {
	asRaw := "--format raw"
	if s.declared.Compression != "" {
		asRaw += " --compression " + s.declared.Compression
	}
	var why string
	switch {
	case s.explicit && f.Name != s.declared.Format && !s.declared.Converts(f):
		return cmderr.Hintf(cmderr.Usagef("%s has the format %s, not %s", s.file, f.Name, s.declared.Format), "check the file, and correct --format or --compression")
	case f.Kind == diskimage.Raw && slices.Contains(diskimage.Containers, s.declared.Format):
		return cmderr.Hintf(cmderr.Usagef("cannot import %s: its name says %s, but it does not have that format, so it may be damaged or incomplete", s.file, s.declared.Format),
			"copy or download the file again, or add %s if it is a raw disk", asRaw)
	case f.Kind == diskimage.Raw:
		return nil
	case f.Kind == diskimage.Unsupported, f.Kind == diskimage.Compressed && s.declared.Compression != "":
		why, f.Command = "which cannot be imported as a disk", cmp.Or(f.Command, f.Name+" -dc FILE >disk.img")
	case f.Kind == diskimage.Dependent:
		why = "and refers to other files (a backing file, a data file or extents), which the import does not open"
	case !s.declared.Converts(f):
		flag := "--format " + f.Name + " to convert it"
		if f.Kind == diskimage.Compressed {
			flag = "--compression " + f.Name + " to decompress it"
		}
		return cmderr.Hintf(cmderr.Usagef("cannot import %s: its content looks like %s, but its name does not say so, and a raw disk can hold such content too", s.file, f.Name),
			"add %s, or %s if it is a raw disk", flag, asRaw)
	case !diskimage.CanConvert():
		why = "and converting it needs qemu-img: install qemu-utils (Debian) or qemu-img (RHEL)"
	default:
		return nil
	}
	run := "run `" + strings.ReplaceAll(f.Command, "FILE", command.ShellQuoted(s.file)) + "`"
	if !plain {
		run = "save the uncompressed content as FILE, run `" + f.Command + "`"
	}
	return cmderr.Hintf(cmderr.Usagef("%s has the format %s, %s", s.file, f.Name, why), "%s and import the result; if it is a raw disk, add %s", run, asRaw)
}

// reserve chooses the place of temporary files, and locks it.
func (s *importSource) reserve(regular bool) (err error) {
	base := s.file
	if !regular || transferStatePath(s.file) == "" {
		if s.tempDir, err = os.MkdirTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "ashlar-import-"); err != nil { // /tmp is often memory
			return cmderr.Hintf(err, "set TMPDIR to a directory with enough space for the disk's data")
		}
		base = filepath.Join(s.tempDir, "disk")
	}
	if s.lock, err = lockConverted(base + rawName); err == nil {
		s.base = base
	}
	return err
}

// unpack copies FILE to a temporary file, and decompresses it if that is declared.
func (s *importSource) unpack(ctx context.Context, to string) (err error) {
	in, size := s.inv.In, int64(0)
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
	b := command.NewBar(s.inv, "reading", uint64(size), true)
	defer func() { b.Done(err) }()
	content, err := diskimage.Unpack(progressReader{in, b}, s.declared)
	if err != nil {
		return fmt.Errorf("%s: %w", s.file, err)
	}
	defer content.Close()
	if s.declared.Format == "" { // a refusal should not take the whole copy
		if err := s.accept(content.Format, false); err != nil {
			return err
		}
	}
	if err := diskimage.WriteSparse(ctx, to, content); err != nil {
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
	bar *command.Bar
}

func (p progressReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	p.bar.Add(n)
	return n, err
}
