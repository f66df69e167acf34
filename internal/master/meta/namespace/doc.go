// Package namespace evaluates the file system operations of the masters. Given a transaction, the leader's time
// and an operation, it produces the key writes, the reply and a line for the change log. Its records are volumes,
// inodes, names, attributes, layouts, quotas and the queues of background work. A mount runs the same code on
// its cache: see [Client].
//
// It has no clock, randomness or goroutine, and keeps nothing between calls. Packages meta and meta/session
// provide sessions and exactly-once semantics.
//
// # The packages above it
//
// Four packages build on this one. Each may import only those before it:
//
//	bucket    S3 objects, versions, uploads, object lock and listings
//	snapshot  creating, comparing, deleting and rolling back volume snapshots
//	trash     listing, restoring and purging deleted files and volumes
//	filescan  finding files and all their names
//
// This package imports none of them. It contains only the part that every file operation must run: copy-on-write
// ([SnapshotStore]), moving a deleted name to the trash ([TrashStore]), enforcing object lock ([Protection]), and
// deleting outdated summaries ([SummaryIndex]). An [Evaluator] passes their requests to them, and calls package
// bucket through [BucketHooks].
//
// They use the four types just named, and these methods of [Op]. The quota accounts, the layers, the holders
// and the format of saved values are private.
//
//	results      Fail, Reject, Log, Steps, Finish
//	reading      Inode, InodeIfAny, Child, File, Directory, Find, FindXattr, Volume, VolumeNamed, Load
//	writing      Put, PutHidden, Stamp, Touch, ReplaceXattr, SetKey, DeleteKey, SetBucketKey
//	names        CheckName, AddLink, DropLink, RemoveLink, AddUnique, MakeDirectory, RemoveDirectory
//	lifetime     NewUnnamedFile, NewUnnamedDataFile, CloneUnnamed, Release, Destroy
//	access       CheckAccess, CheckCreate, CheckDelete, IsRoot, Owns, PermissionsOf, PermissionsOverS3, ACLOverS3
//	permissions  Chown, ChownIfFits, InheritPermissions, StoreACL, HideLike
//	object lock  ProtectionOf, SetProtection, CheckUnlocked, RevokeGrants, NeedVersionFreeze
//	data         CheckSize, SetSize, Resize, ExtendUpload, CloneData, UsesLostGroup
//	quotas       UseVolumeOf, Count, ChargeTo, CheckQuotas, HasQuota, RestoreQuota, MarkForRecount
//	pools        HasPool, SeveralPools, CheckSamePool
//	volumes      CheckVolumeName, UnregisterVolume, EraseVolume
//
// # Invariants
//
//	N-1  An operation that fails has written nothing: every function checks
//	     first and writes last. Operations on buckets run on a key.Buffer instead.
//	N-2  A name is one dentry key and one cookie key that agree on inode, type
//	     and cookie.
//	N-3  An inode's Nlink is its names (of a directory: 2 plus its
//	     subdirectories, 0 once removed). The first name is in the inode's
//	     home, each other has a link key.
//	N-4  Directories form a tree: following home leads to the volume's root.
//	N-5  A volume's usage counts its inodes, orphans included, and the sizes
//	     of its regular files; a project's those of its own and of the projects
//	     within it.
//	N-6  What is in a directory is of its project, or the directory of a project
//	     within that, unless the directory is marked to be counted again. A file
//	     with names in several projects is of one of them.
//	N-7  A layer with a record lies over its parent's, which names it. It is the
//	     top layer of one file, or frozen with one or two layers over it; with one it
//	     is marked to be merged.
//	N-8  A file without a name is an orphan, an entry in an index of a bucket, or a
//	     file of a multipart upload. Its Protection counts its index entries. A holder of
//	     data for snapshots has no name either, and is not counted.
//	N-9  Inodes, dentries, cookies, links and extended attributes are written only
//	     by Op.SetKey and Op.DeleteKey, which save their old values for snapshots.
//	     Protections and the indexes of versions and unmapped objects use Op.SetBucketKey.
//	N-10 A trashed inode is the other exception to N-8 and N-5. It has an entry in
//	     the trash, belongs to no project and counts in no usage.
//	N-11 The pools of a volume include the pool of each of its layouts and assignments.
//	     Each of them has the key pool-volume, so it cannot be deleted.
//	N-12 In a volume with user or group quotas, each inode of N-5 also counts towards
//	     its user and its group, unless the initial count has yet to visit it.
//
// Errors follow the precedence of Linux's VFS, so that a program sees the
// errno it would see on a local file system.
package namespace
