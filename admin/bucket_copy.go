package admin

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CheckBucketDirectory fails with [ashlar.Busy] if a directory overlaps the received or restored copy of a
// bucket that `ashlar bucket restore` has not served yet. A new bucket there would lack the copy's old
// versions and locks. A missing volume or directory is no error. [Conn.CreateBucket] makes this check itself.
func (c *Conn) CheckBucketDirectory(ctx context.Context, volume, dir string) error {
	live, err := c.Buckets(ctx)
	if err != nil {
		return err
	}
	s := &copySearch{c: c, volume: volume, live: live}
	var found string
	err = c.wire().WithSession(ctx, func(session *masterconn.Conn) (err error) {
		s.session = session
		found, err = s.overlapping(ctx, rooted(dir))
		return err
	})
	if err != nil || found == "" {
		return err
	}
	source := volume + ":" + path.Dir(found)
	cause := fmt.Errorf("%s is the received or restored copy of a bucket, and a new bucket would drop its old versions and locks", ashlar.Printable(source))
	return cmderr.Hintf(ashlar.E("create bucket", ashlar.Busy, volume+":"+rooted(dir), cause),
		"first run `ashlar bucket restore %s`; to give up the versions and locks instead, delete %s", ashlar.Printable(source), ashlar.Printable(volume+":"+found))
}

// copySearch looks for the state directories of bucket copies: see docs/internals/format/stream.md.
type copySearch struct {
	c       *Conn
	session *masterconn.Conn
	volume  string
	live    []BucketInfo
}

func (s *copySearch) do(ctx context.Context, request, reply wire.Message) error {
	ctx, cancel := s.c.wire().WithTimeout(ctx)
	defer cancel()
	return s.session.Do(ctx, ashlar.Cred{Checked: true}, request, reply)
}

// overlapping returns the path of a state directory above, in or below a directory, or "".
func (s *copySearch) overlapping(ctx context.Context, dir string) (string, error) {
	var v wire.VolumeReply
	if err := s.do(ctx, &wire.FindVolume{Name: s.volume}, &v); err != nil {
		return "", ignoreMissing(err)
	}
	ino, at := v.Root, "/"
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		if found, err := s.stateIn(ctx, ino, at); found != "" || err != nil {
			return found, err
		}
		var e wire.Entry
		if err := s.do(ctx, &wire.Lookup{Parent: ino, Name: name}, &e); err != nil || e.Attr.Type != ashlar.TypeDir {
			return "", ignoreMissing(err)
		}
		ino, at = e.Attr.Inode, path.Join(at, name)
	}
	// Only a volume with a waiting copy justifies the walk of a whole tree.
	waiting, _, err := s.c.Documents(ctx, wire.BucketCopyDocuments(v.ID))
	if err != nil {
		return "", err
	} else if len(waiting) == 0 {
		return s.stateIn(ctx, ino, at)
	}
	return s.stateBelow(ctx, ino, at)
}

func ignoreMissing(err error) error {
	if slices.Contains([]ashlar.Kind{ashlar.NotExist, ashlar.Stale, ashlar.NoAttr}, ashlar.KindOf(err)) {
		return nil
	}
	return err
}

// stateIn returns the path of the state directory in a directory that is no bucket, or "".
func (s *copySearch) stateIn(ctx context.Context, dir ashlar.Inode, at string) (string, error) {
	if slices.ContainsFunc(s.live, func(b BucketInfo) bool { return b.Volume == s.volume && b.Path == at }) {
		return "", nil
	}
	for n := 0; ; n++ {
		var e wire.Entry
		if err := s.do(ctx, &wire.Lookup{Parent: dir, Name: wire.BucketStateName(n)}, &e); err != nil {
			return "", ignoreMissing(err)
		}
		err := s.do(ctx, &wire.GetXattr{Inode: e.Attr.Inode, Name: wire.SavedBucketXattr}, &wire.XattrReply{})
		if err == nil && e.Attr.Type == ashlar.TypeDir {
			return path.Join(at, wire.BucketStateName(n)), nil
		} else if err != nil && !errors.Is(err, ashlar.NoAttr) {
			return "", ignoreMissing(err)
		}
	}
}

// stateBelow is stateIn for a whole tree.
func (s *copySearch) stateBelow(ctx context.Context, dir ashlar.Inode, at string) (string, error) {
	found, err := s.stateIn(ctx, dir, at)
	for m := (&wire.Readdir{Inode: dir, Limit: 1024}); found == "" && err == nil; {
		var page wire.ReaddirReply
		if err := s.do(ctx, m, &page); err != nil {
			return "", ignoreMissing(err)
		}
		for _, e := range page.Entries {
			if m.Cookie = e.Cookie; found == "" && err == nil && e.Type == ashlar.TypeDir && !wire.InSnapshot(e.Inode) {
				found, err = s.stateBelow(ctx, e.Inode, path.Join(at, e.Name))
			}
		}
		if page.EOF {
			break
		}
	}
	return found, err
}
