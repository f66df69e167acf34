package fusefs

import (
	"context"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// With Options.NameSync changes are made under leases, as always, and answered when the masters have them.
// Samba gives each new file four extended attributes and its times: those wait for the close, as its data does.

// named waits until a change in a directory is durable, if it was made and has to be.
func (f *filesystem) named(ctx context.Context, by *fuse.InHeader, err error) error {
	if err != nil || !f.o.NameSync {
		return err
	}
	return f.fs.SyncNamesOf(ctx, f.inode(by.NodeId))
}

// altered does so for a change of attributes, unless it is by who has made the file and has yet to close it.
func (f *filesystem) altered(ctx context.Context, by *fuse.InHeader, err error) error {
	if f.byMaker(by) {
		return err
	}
	return f.named(ctx, by, err)
}

// byMaker reports whether a request comes from the thread that has created the file and not yet closed it.
func (f *filesystem) byMaker(by *fuse.InHeader) bool {
	maker, ok := f.makers.Load(f.inode(by.NodeId))
	return ok && maker == by.Pid
}
