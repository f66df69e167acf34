package repository

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// inode is the state of a file, directory or image after all records of an index.
type inode struct {
	create     *item   // nil for the root and for an image
	attributes []*item // the Attributes record and its MoreXattrs records
	size       uint64
	content    content
}

func (x *index) inode(ino ashlar.Inode) (*inode, error) {
	c := x.scan(tableInodes, ino, 0)
	n := &inode{content: content{index: x, records: c, before: x.sequence + 1}}
	for it := c.peek(); it != nil; it = c.advance() {
		switch it.Kind {
		case stream.Create:
			n.create, n.size = it, it.Size
		case stream.Resize:
			if n.create == nil || n.create.sequence < it.sequence {
				n.size = it.Size
			}
		case stream.Attributes:
			n.attributes = []*item{it}
		case stream.MoreXattrs:
			if len(n.attributes) > 0 && len(n.attributes) <= int(n.attributes[0].More) {
				n.attributes = append(n.attributes, it)
			}
		default:
			return n, nil
		}
	}
	return n, c.err
}

// check fails if an inode of a volume lacks a record that a valid chain has.
func (n *inode) check(ino ashlar.Inode, isRoot bool) error {
	if n.create == nil && !isRoot || len(n.attributes) == 0 || len(n.attributes) <= int(n.attributes[0].More) {
		return inconsistent(ino, "lacks a record")
	}
	return nil
}

func inconsistent(ino ashlar.Inode, problem string) error {
	return ashlar.E("read backup", ashlar.Corrupt, "", fmt.Errorf("inode %d %s", ino, problem))
}

// content finds the newest record for each byte of a file, so that a restore fetches no overwritten
// data. It is a sweep line over the records, which are sorted by offset.
type content struct {
	index   *index
	records *cursor
	before  uint64   // the sequence number from which records are ignored
	active  []*item  // the records that were read and may still show
	clone   *item    // the Clone record that source belongs to
	source  *content // nil if the index lacks the file
}

// hole stands for the bytes that no record has set.
var hole = &item{Record: stream.Record{Kind: stream.Zero}}

// at returns the Data, Zero or Unreadable record that holds the bytes [offset, end). The offsets of
// successive calls must not decrease.
func (c *content) at(offset uint64) (newest *item, end uint64, err error) {
	next := c.records.peek()
	for ; next != nil && next.Offset <= offset; next = c.records.advance() {
		if next.sequence < c.before && next.end() > offset {
			c.active = append(c.active, next)
		}
	}
	newest, end = hole, endless
	for _, it := range c.active {
		if it.end() > offset && it.sequence > newest.sequence {
			newest, end = it, it.end()
		}
	}
	c.active = slices.DeleteFunc(c.active, func(it *item) bool { return it != newest && it.end() <= end })
	for ; next != nil && next.Offset < end; next = c.records.advance() {
		if next.sequence >= c.before {
			continue
		}
		if next.sequence > newest.sequence {
			end = next.Offset
			break
		}
		if next.end() > newest.end() {
			c.active = append(c.active, next)
		}
	}
	if c.records.err != nil || newest.Kind != stream.Clone {
		return newest, end, c.records.err
	}
	if err := c.openSource(newest); err != nil {
		return nil, 0, err
	}
	if c.source == nil {
		return &item{Record: stream.Record{Kind: stream.Unreadable, Cause: errNoOriginal}}, end, nil
	}
	shared, sharedEnd, err := c.source.at(offset)
	return shared, min(end, sharedEnd), err
}

// openSource opens the file that a Clone record names.
func (c *content) openSource(clone *item) error {
	if c.clone == clone {
		return nil
	}
	n, err := c.index.inode(clone.Source)
	if err != nil {
		return err
	}
	if c.clone, c.source = clone, nil; n.create != nil {
		c.source, n.content.before = &n.content, clone.sourceBefore
	}
	return nil
}

var errNoOriginal = errors.New("the file is a clone of one that the backup lacks")
