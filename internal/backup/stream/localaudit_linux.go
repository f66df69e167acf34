package stream

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
)

// These methods of localNode look at the target, and change nothing.

func (n *localNode) stat(_ context.Context, name string) (stamp, error) {
	var st unix.Stat_t
	err := unix.Fstatat(n.fd, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	return newStamp(ashlar.FileType(st.Mode>>12), uint16(st.Mode)&ashlar.ModeMask, st.Uid, st.Gid, uint64(st.Size), st.Mtim.Nano()), err
}

// timeSteps are the resolutions of the times in file systems, from ext4 to FAT.
var timeSteps = []time.Duration{1, 100, time.Microsecond, time.Millisecond, 10 * time.Millisecond, time.Second, 2 * time.Second}

// keeps ignores the owner and the mode, which the user or the file system may be unable to set.
func (n *localNode) keeps(have, want stamp) bool {
	mayBeClamped := func(s stamp) bool { year := time.Unix(0, s.mtime).Year(); return year <= 1980 || year >= 2038 }
	if mayBeClamped(have) && mayBeClamped(want) {
		have.mtime = want.mtime
	}
	return have.kind == want.kind && have.size == want.size && slices.ContainsFunc(timeSteps, func(step time.Duration) bool {
		return have.mtime == want.mtime || time.Duration(have.mtime)%step == 0 && time.Duration(have.mtime-want.mtime).Abs() < step
	})
}

// openToRead keeps the access time of an entry, if the user may.
func (n *localNode) openToRead(name string, flags int) (*localNode, error) {
	c := n.child(&Record{Name: name})
	err := c.openFile(flags | unix.O_NOATIME)
	if errors.Is(err, unix.EPERM) {
		err = c.openFile(flags)
	}
	return c, err
}

func (n *localNode) read(_ context.Context, name string) ([]byte, error) {
	c, err := n.openToRead(name, unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	defer c.file.Close()
	return io.ReadAll(io.LimitReader(c.file, bufferMax))
}

func (n *localNode) walk(ctx context.Context, dir string, visit func(string, stamp) bool) error {
	return n.walkEntry(ctx, ".", dir, visit)
}

func (n *localNode) walkEntry(ctx context.Context, entry, dir string, visit func(string, stamp) bool) error {
	c, err := n.openToRead(entry, unix.O_DIRECTORY)
	if err != nil {
		return describe(dir, err)
	}
	defer c.file.Close()
	for ctx.Err() == nil {
		names, err := c.file.Readdirnames(entriesPerRequest)
		if errors.Is(err, io.EOF) {
			return nil
		}
		for i := 0; i < len(names) && err == nil; i++ {
			s, missing := c.stat(ctx, names[i]) // the audit notices an absent entry
			if name := path.Join(dir, names[i]); missing == nil && visit(name, s) {
				err = c.walkEntry(ctx, names[i], name, visit)
			}
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
