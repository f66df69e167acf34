// Package client gives a Go program access to the files, images and locks of an Ashlar cluster,
// without a mount. To administer a cluster, use package [github.com/ashlarfs/ashlar/admin].
//
// [Dial] reads a client file, such as the one that "ashlar key create" writes, and opens a session:
//
//	c, err := client.Dial(ctx, "/etc/ashlar/client.toml")
//	if err != nil {
//		return err
//	}
//	defer c.Close(ctx)
//
// All types are safe for concurrent use.
//
// # Files
//
// [Client.Volume] returns a [Volume], which is an [io/fs.FS] with additional methods for writing.
// Paths follow the rules of package io/fs: they are separated by slashes and have no leading slash,
// and "." is the root. [Clean] converts other paths to this form.
//
// Files behave as on a local file system. Writes are buffered until Sync or Close, or until another
// client accesses the file. Call [File.Sync] to make them survive a power loss. Every call sees the
// effects of all calls that returned before it began, on any machine.
//
// While the cluster is unavailable, calls wait until the volume's context ends. The default context
// never ends. To limit the wait, use [Volume.WithContext].
//
// # Images
//
// An image is a thinly provisioned block device. [Client.CreateImage] creates an image.
// [Client.OpenImage] opens it and makes the client its owner, which is its only writer. [Image.IO]
// adapts an image to [io.ReaderAt] and [io.WriterAt].
//
// # Locks
//
// [Client.Lock] acquires a cluster-wide named lock. [File.LockRange] locks a byte range of a file.
// Locks belong to the session and are released if it expires, so watch [Lock.Lost].
//
// # Errors
//
// Errors carry an [ashlar.Kind]. Test for a kind with errors.Is, for example errors.Is(err,
// ashlar.Busy). Errors from Volume and File also match fs.ErrNotExist, fs.ErrExist,
// fs.ErrPermission and fs.ErrInvalid.
package client
