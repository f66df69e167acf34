package stream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// RestoreDirectory writes a full stream of a volume into a local directory. The directory must be empty or not
// exist, unless the stream has a single file. It may have an empty lost+found. See [Restored] for files that
// cannot be restored.
func RestoreDirectory(ctx context.Context, src Source, target string, o RestoreOptions) (Restored, error) {
	if err := checkFullVolume(src.Header()); err != nil {
		return Restored{}, err
	}
	dir, name, err := placeFile(src.Header(), target, os.Stat, os.Lstat)
	if o.fileName = name; err == nil {
		err = os.MkdirAll(cmp.Or(dir, target), 0o700)
	}
	if err != nil {
		return Restored{}, err
	}
	if dir != "" {
		return restoreLocally(ctx, src, dir, restoreFile, o)
	}
	return restoreLocally(ctx, src, target, restoreTree, o)
}

func restoreLocally(ctx context.Context, src Source, dir string,
	restore func(context.Context, Source, node, string, RestoreOptions) (Restored, error), o RestoreOptions,
) (Restored, error) {
	fd, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.EACCES) { // a user may be allowed to add a file, but not to list the directory
		fd, err = unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC|unix.O_PATH, 0)
	}
	if err != nil {
		return Restored{}, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(fd)
	skipped := new(skippedAttributes)
	result, err := restore(ctx, src, &localNode{skipped: skipped, kind: ashlar.TypeDir, fd: fd, isTop: true}, dir, o)
	if result.Warnings = skipped.warnings(); err == nil && skipped.fails {
		err = cmderr.Hintf(fmt.Errorf("%s has the data of all files, but the restore is incomplete: %s", dir, strings.Join(result.Warnings, "; ")),
			"if you need these attributes, restore as root to a file system that supports them")
	}
	return result, err
}

// RestoreRawFile writes a full stream of an image to a new sparse file. The file gets its name only when it is
// complete and durable. A call that was interrupted can be repeated, and then resumes.
func RestoreRawFile(ctx context.Context, src Source, name string) (Restored, error) {
	if h := src.Header(); !h.Image || !h.Full() {
		return Restored{}, ashlar.E("restore", ashlar.Invalid, h.Name, errors.New("only a full stream of an image can be written to a raw file"))
	}
	if _, err := os.Lstat(name); err == nil {
		return Restored{}, errFileExists(name)
	} else if !isMissing(err) {
		return Restored{}, err
	}
	dir, base := path.Split(name)
	if base == "" {
		return Restored{}, ashlar.E("restore", ashlar.Invalid, name, errors.New("the target of an image is a file; remove the final slash"))
	}
	result, err := restoreLocally(ctx, rawFile{src, base}, cmp.Or(dir, "."), restoreFile, RestoreOptions{})
	result.Warnings = nil // an image has no attributes
	return result, err
}

// rawFile is the stream of an image as that of a directory with one file.
type rawFile struct {
	Source
	name string
}

const rawDirectory, rawInode = 1, 2

func (s rawFile) Header() Header {
	h := s.Source.Header()
	if h.Image, h.Root, h.File = false, rawDirectory, s.name; h.Numbering != "" {
		h.Numbering = fmt.Sprintf("%.8x", sha256.Sum256([]byte(h.Numbering+s.name)))
	}
	return h
}

// Send puts the file's own records before and after the image's items.
func (s rawFile) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	err := emit(&Record{Kind: Create, Inode: rawInode, Dir: rawDirectory, Name: s.name, Type: ashlar.TypeFile, Size: s.Source.Header().Size})
	if err != nil {
		return err
	}
	err = s.Source.Send(ctx, start, func(r *Record) error {
		if r.Inode = rawInode; r.At.Before(start) {
			return nil
		}
		return emit(r)
	})
	if err != nil {
		return err
	}
	now := time.Now().UnixNano()
	return emit(&Record{
		Kind: Attributes, At: Position{Item: 1<<64 - 1}, Inode: rawInode, Type: ashlar.TypeFile,
		Mode: 0o600, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), Atime: now, Mtime: now,
	})
}
