package copytree

import (
	"io/fs"
	"time"

	"github.com/ashlarfs/ashlar"
)

// fileID identifies a file independently of its name. Inode numbers are unique in a cluster, whose device is 0.
type fileID struct{ device, inode uint64 }

// stat holds the attributes that fs.FileInfo lacks.
type stat struct {
	id       fileID
	links    uint64
	uid, gid int // -1 if unknown
	atime    time.Time
	ctime    time.Time // zero if unknown
}

func statOf(fi fs.FileInfo) stat {
	if a, ok := fi.Sys().(*ashlar.Attr); ok {
		return stat{fileID{inode: uint64(a.Inode)}, uint64(a.Nlink), int(a.UID), int(a.GID), time.Unix(0, a.Atime), time.Unix(0, a.Ctime)}
	}
	return localStat(fi)
}
