package fusefs

import "github.com/hanwen/go-fuse/v2/fuse"

// capSyncFS is FUSE_HAS_SYNCFS of protocol 7.47, which the library does not know. The kernel
// offers it to a server with CAP_SYS_ADMIN in the initial user namespace. It then sends
// FUSE_SYNCFS for sync(2) and syncfs(2), but never for umount(2). Without the flag it sends the
// request only to virtiofs and fuseblk (fuse_sync_fs in fs/fuse/inode.c).
const capSyncFS = 1 << 44

func (f *filesystem) syncFS() fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	return f.status("syncfs", f.fs.Sync(ctx))
}
