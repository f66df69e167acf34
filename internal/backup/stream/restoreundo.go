package stream

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// creations records the inodes that a restore into a volume has created, as long as the restore has no progress
// to resume. A restore that runs out of space during that time removes them again. A nil value records nothing.
type creations struct {
	mu     sync.Mutex
	inodes map[ashlar.Inode]bool // nil after keep
	tops   []creation            // the entries in directories that existed
}

type creation struct {
	dir  *volumeNode
	name string
}

func newCreations() *creations { return &creations{inodes: map[ashlar.Inode]bool{}} }

func (c *creations) add(dir *volumeNode, name string, inode ashlar.Inode) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inodes == nil {
		return
	}
	if c.inodes[inode] = true; !c.inodes[dir.inode] {
		c.tops = append(c.tops, creation{dir, name})
	}
}

// keep ends the recording. The files then stay after a failure, so that the restore can resume.
func (c *creations) keep() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inodes, c.tops = nil, nil
}

var errNotUndone = errors.New("the target has files that must stay")

// undo removes the created trees. It changes nothing after keep, or if they contain an inode that it has not recorded.
func (c *creations) undo(ctx context.Context) error {
	if c.inodes == nil {
		return errNotUndone
	}
	for _, top := range c.tops {
		a, err := top.dir.fs.Lookup(ctx, superuser, top.dir.inode, top.name)
		if err == nil {
			err = c.walk(ctx, top.dir, top.name, a, func(*volumeNode, string, bool) error { return nil })
		}
		if err != nil {
			return err
		}
	}
	for _, top := range c.tops {
		// The removed files go to the trash, where they must not pass for deleted files of the target's path.
		hidden := journalPrefix + rand.Text()
		if err := top.dir.rename(ctx, top.name, top.dir, hidden); err != nil {
			return err
		}
		a, err := top.dir.fs.Lookup(ctx, superuser, top.dir.inode, hidden)
		if err == nil {
			err = c.walk(ctx, top.dir, hidden, a, func(dir *volumeNode, name string, isDir bool) error { return dir.remove(ctx, name, isDir) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// walk calls visit for the entries below an entry of dir, and then for that entry. It stops at an inode that it has not recorded.
func (c *creations) walk(ctx context.Context, dir *volumeNode, name string, a ashlar.Attr, visit func(dir *volumeNode, name string, isDir bool) error) error {
	if !c.inodes[a.Inode] {
		return errNotUndone
	}
	if a.Type == ashlar.TypeDir {
		sub := &volumeNode{fs: dir.fs, inode: a.Inode, kind: a.Type}
		if err := eachEntry(ctx, dir.fs, a.Inode, func(e *wire.DirEntry) error { return c.walk(ctx, sub, e.Name, e.Attr, visit) }); err != nil {
			return err
		}
	}
	return visit(dir, name, a.Type == ashlar.TypeDir)
}
