// Package client gives a Go program the files, images and locks of an Ashlar cluster, without a
// mount. To administer a cluster, use package [github.com/ashlarfs/ashlar/admin].
//
// [Dial] reads a client file, such as one from "ashlar key create", and opens a session:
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
// [Client.Volume] returns a [Volume], which is an [io/fs.FS] that can also write. Paths are those of
// package io/fs: separated by slashes, without a leading slash, and "." for the root.
//
// Files behave as on a local file system. Writes are buffered until Sync or Close, or until another
// client accesses the file. Every call sees the effects of all calls that returned before it began,
// on any machine.
//
// While the cluster is unavailable, calls wait until the volume's context ends. The default context
// never ends. Set one with [Volume.WithContext].
//
// # Images
//
// An image is a thinly provisioned block device. [Client.CreateImage] creates one, and
// [Client.OpenImage] opens it as its only writer. [Image.IO] adapts it to [io.ReaderAt] and
// [io.WriterAt].
//
// # Locks
//
// [Client.Lock] takes a named lock that excludes programs on all machines. [File.LockRange] locks a
// byte range. A lock belongs to the session, so watch [Lock.Lost].
//
// # Errors
//
// Errors carry an [ashlar.Kind]. Test for one with errors.Is(err, ashlar.Busy). The errors of
// Volume and File also match fs.ErrNotExist, fs.ErrExist, fs.ErrPermission and fs.ErrInvalid.
package client
