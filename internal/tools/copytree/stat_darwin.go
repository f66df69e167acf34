package copytree

import (
	"io/fs"
	"syscall"
	"time"
)

func localStat(fi fs.FileInfo) stat {
	s := fi.Sys().(*syscall.Stat_t)
	return stat{fileID{uint64(s.Dev), s.Ino}, uint64(s.Nlink), int(s.Uid), int(s.Gid), time.Unix(s.Atimespec.Unix()), time.Unix(s.Ctimespec.Unix())}
}
