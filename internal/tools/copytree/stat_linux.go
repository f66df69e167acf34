package copytree

import (
	"io/fs"
	"syscall"
	"time"
)

func localStat(fi fs.FileInfo) stat {
	s := fi.Sys().(*syscall.Stat_t)
	return stat{fileID{s.Dev, s.Ino}, uint64(s.Nlink), int(s.Uid), int(s.Gid), time.Unix(s.Atim.Unix()), time.Unix(s.Ctim.Unix())}
}
