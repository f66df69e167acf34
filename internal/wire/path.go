package wire

import "github.com/ashlarfs/ashlar"

// FindPath asks for the present path of an inode. It fails as NotExist or Stale if the inode was deleted.
// Since 0.16.0. Answer: FoundPath.
//
//wire:message 1940
type FindPath struct{ Inode ashlar.Inode }

// FoundPath is an absolute path in a volume. It is empty if the path is longer than ashlar.PathMax.
//
//wire:message 1941
type FoundPath struct {
	Path string `wire:"ashlar.PathMax"`
}
