package ashlar

import "cmp"

// FileType is the type of an inode. The values equal the d_type values of readdir(3).
type FileType uint8

// The file types.
const (
	TypeFIFO    FileType = 1  // named pipe
	TypeChar    FileType = 2  // character device
	TypeDir     FileType = 4  // directory
	TypeBlock   FileType = 6  // block device
	TypeFile    FileType = 8  // regular file
	TypeSymlink FileType = 10 // symbolic link
	TypeSocket  FileType = 12 // Unix domain socket
)

// Valid reports whether t is one of the defined file types.
func (t FileType) Valid() bool {
	switch t {
	case TypeFIFO, TypeChar, TypeDir, TypeBlock, TypeFile, TypeSymlink, TypeSocket:
		return true
	}
	return false
}

// Bits and masks of Attr.Mode, as in stat(2).
const (
	ModeSetuid = 0o4000 // set user ID on execution
	ModeSetgid = 0o2000 // set group ID on execution
	ModeSticky = 0o1000 // sticky bit
	ModePerm   = 0o777  // mask of the nine permission bits
	ModeMask   = 0o7777 // mask of all mode bits
)

// DirectorySize is the size that every directory reports in Attr.Size.
const DirectorySize = 4096

// The bits of Attr.Flags.
const (
	// HasACL is set if the inode has a POSIX ACL that the mode bits alone cannot express.
	HasACL = 1 << 0
	// HasDefaultACL is set if a directory has a default ACL, which new files in it inherit.
	HasDefaultACL = 1 << 1
	// HasCapability is set if the file has the extended attribute security.capability. Modifying
	// the file removes that attribute.
	HasCapability = 1 << 2
	// Linkable is set if the file was created without a name (O_TMPFILE) and may be linked into a
	// directory.
	Linkable = 1 << 3
	// NoXattrs is set if the inode has no extended attributes, so a client does not need to request
	// them.
	NoXattrs = 1 << 4
	// Denied is set if a client of a gateway may hold a share reservation on the file, which denies
	// other clients read or write access. The bit has another meaning for the root of a volume.
	Denied = 1 << 5
	// WriteOnce marks a regular file whose content cannot change, because it is or was protected
	// by S3 object lock. Use [Attr.IsWriteOnce], because the bit has another meaning for a directory.
	WriteOnce = 1 << 6
	// Held marks an inode that an S3 bucket depends on, such as an old version of an object.
	Held = 1 << 7
)

// Attr holds the attributes of an inode, like the result of stat(2). Times are in nanoseconds since
// the Unix epoch.
type Attr struct {
	Inode   Inode    // inode number
	Gen     uint32   // generation of the inode number, for file handles
	Type    FileType // file type
	Mode    uint16   // permission, setuid, setgid and sticky bits
	Flags   uint8    // HasACL and the related bits
	Nlink   uint32   // number of hard links
	UID     uint32   // user ID of the owner
	GID     uint32   // group ID of the owner
	Rdev    uint32   // device number of a special file
	Size    uint64   // in bytes; for a symbolic link, the length of its target
	Blocks  uint64   // in units of 512 bytes, as du(1) counts them
	Atime   int64    // time of the last access
	Mtime   int64    // time of the last modification of the data
	Ctime   int64    // time of the last change of the inode
	Btime   int64    // time of creation
	Project uint32   // ID of the quota that the inode counts toward
	// Version changes whenever the data, size or modification time changes. Equal versions mean
	// equal contents, so a cache can compare the version when a file is opened.
	Version uint64
}

// IsWriteOnce reports whether the inode is a regular file with the flag [WriteOnce].
func (a *Attr) IsWriteOnce() bool { return a.Type == TypeFile && a.Flags&WriteOnce != 0 }

// Cred identifies the user on whose behalf an operation runs.
type Cred struct {
	UID, GID uint32   // user ID and primary group ID
	Groups   []uint32 // supplementary group IDs
	// Checked means that the caller has already checked permissions, as the kernel does for a mount
	// with default_permissions. The masters then skip their permission checks, but still make UID
	// and GID the owner of new files.
	Checked bool
}

// Nobody is the user ID and group ID to which root is mapped by root squashing.
const Nobody = 65534

// Squashed returns a copy of c in which user 0 and group 0 are replaced by [Nobody]. If an ID was
// replaced, Checked is false in the result, because the earlier check no longer applies.
func (c *Cred) Squashed() Cred {
	if c.UID != 0 && !c.Has(0) {
		return *c
	}
	out := Cred{UID: cmp.Or(c.UID, Nobody), GID: cmp.Or(c.GID, Nobody)}
	for _, g := range c.Groups {
		out.Groups = append(out.Groups, cmp.Or(g, Nobody))
	}
	return out
}

// Has reports whether gid is the primary group or a supplementary group of c.
func (c *Cred) Has(gid uint32) bool {
	if c.GID == gid {
		return true
	}
	for _, g := range c.Groups {
		if g == gid {
			return true
		}
	}
	return false
}
