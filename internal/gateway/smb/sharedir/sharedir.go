// Package sharedir checks the permissions of a shared directory, and sets those of a team share.
//
// It works with inodes, so it follows no symbolic link, even if a user replaces a directory meanwhile.
package sharedir

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

var root = ashlar.Cred{}

// Dir is a path in a volume, whose last directories may be missing.
type Dir struct {
	fs      *file.FS
	volume  string
	found   []entry  // from the volume's root downwards
	missing []string // the remaining names
}

// entry is a file or directory with its absolute path.
type entry struct {
	path string
	ashlar.Attr
}

// Find resolves a path as root. It fails if the path leads through a file or a symbolic link.
func Find(ctx context.Context, c *client.Client, volume, name string) (*Dir, error) {
	fs, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return nil, err
	}
	top, err := fs.GetAttr(ctx, root, fs.Root())
	if err != nil {
		return nil, err
	}
	d := &Dir{fs, volume, []entry{{"/", top}}, strings.FieldsFunc(path.Join("/", name), func(r rune) bool { return r == '/' })}
	for !d.Exists() {
		a, err := fs.Lookup(ctx, root, d.last().Inode, d.missing[0])
		if errors.Is(err, ashlar.NotExist) {
			break
		} else if err != nil {
			return nil, err
		}
		if d.descend(a); a.Type != ashlar.TypeDir {
			return nil, ashlar.E("share", ashlar.NotDir, d.text(d.last()), errors.New("it is a file or a symbolic link, not a directory"))
		}
	}
	return d, nil
}

// Exists reports whether the whole path exists.
func (d *Dir) Exists() bool { return len(d.missing) == 0 }

func (d *Dir) last() entry { return d.found[len(d.found)-1] }

// descend records that the next name of the path exists.
func (d *Dir) descend(a ashlar.Attr) {
	d.found, d.missing = append(d.found, entry{path.Join(d.last().path, d.missing[0]), a}), d.missing[1:]
}

func (d *Dir) text(e entry) string { return ashlar.Printable(d.volume + ":" + e.path) }

// Obstacle describes the directory whose permissions keep a user from listing the existing directory d, or with
// write from creating files in it. It returns "" if there is none. Samba needs to pass through all parents.
func (d *Dir) Obstacle(ctx context.Context, user ashlar.Cred, write bool) (string, error) {
	for i, e := range d.found {
		needed := uint8(acl.Execute)
		if i == len(d.found)-1 {
			if needed |= acl.Read; write {
				needed |= acl.Write
			}
		}
		if err := d.fs.Access(ctx, user, e.Inode, needed); errors.Is(err, ashlar.Permission) {
			return fmt.Sprintf("%s has the owner %d:%d and the mode %o", d.text(e), e.UID, e.GID, e.Mode), nil
		} else if err != nil {
			return "", err
		}
	}
	return "", nil
}
