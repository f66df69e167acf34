// Package stream defines the snapshot stream: the contents of a snapshot of a volume or image, or
// the changes between two snapshots. The format is described in docs/internals/format/stream.md.
//
// Records name files by the inode numbers of the source, never by path. Each record describes a
// state, so applying it twice has the same result as applying it once.
package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// DataMax is the maximum number of data bytes in one record.
const DataMax = 1 << 20

// Snapshot identifies a snapshot of the source.
type Snapshot struct {
	ID      string    `json:"id"` // unique within the source, and never reused
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
	// Origin is set in a received snapshot of an image. It is the ID of the original snapshot.
	Origin string `json:"origin,omitempty"`
}

// Header describes a stream.
type Header struct {
	Image     bool         `json:"image,omitempty"` // the source is an image, not a volume
	Source    string       `json:"source"`          // identity of the source, which survives a rename
	Name      string       `json:"name"`            // name of the volume or image
	From      Snapshot     `json:"from,omitzero"`   // zero in a full stream
	To        Snapshot     `json:"to"`
	Root      ashlar.Inode `json:"root,omitempty"`       // root directory of a volume
	Size      uint64       `json:"size,omitempty"`       // size of an image in To
	FromSize  uint64       `json:"from_size,omitempty"`  // size of an image in From
	BlockSize uint32       `json:"block_size,omitempty"` // logical block size of an image
	Start     Position     `json:"start,omitzero"`       // where a resumed stream starts

	// Buckets has the [BucketDigest] of each S3 bucket in the snapshot To, by name.
	Buckets map[string]string `json:"buckets,omitempty"`
	// Pools has the pools that are assigned to directories below the volume's root. Only a backup has it.
	// It has no paths, because a backup does not encrypt its header.
	Pools map[ashlar.Inode]string `json:"pools,omitempty"`

	// Numbering identifies the positions of a stream that is read from a backup. They differ from the
	// positions in the source's own stream, and in other backups of the same snapshot.
	// Such a stream can be sent again from any position, and then omits only the earlier contents of files.
	Numbering string `json:"-"`
	// Backup is the ID of the backup from which a stream is read.
	Backup string `json:"-"`
	// Path is set if a backup is limited to a path. It is the source's path of Root, without a leading slash.
	Path string `json:"-"`
	// File is set if a backup is limited to one file. The root is that file's directory, without its other entries.
	File string `json:"-"`
	// PartState is set if Path is a part of a bucket, and the stream has its versions. It is the name of a state
	// directory in Root, whose keys start at Root. Buckets then lacks that bucket.
	PartState string `json:"-"`
	// Ancestors is set if a backup is limited to a path. It has the Attributes records of the directories
	// along that path, with all extended attributes. A key is a path without a leading slash.
	Ancestors map[string]*Record `json:"-"`
}

// Full reports whether the stream holds a whole snapshot, and not the changes since an older one.
func (h *Header) Full() bool { return h.From.ID == "" }

// Position is the place of a record in a stream. Positions rise from record to record. They depend
// only on the two snapshots, so another process can resume an interrupted transfer.
type Position struct {
	Item   uint64 `json:"item"`
	Offset uint64 `json:"offset"` // orders the data records of one file, which share an item
}

// Before reports whether p comes before q.
func (p Position) Before(q Position) bool {
	return p.Item < q.Item || p.Item == q.Item && p.Offset < q.Offset
}

// String returns the position as a resume token.
func (p Position) String() string { return fmt.Sprintf("%d.%d", p.Item, p.Offset) }

// ParsePosition is the inverse of [Position.String]. An empty token means the start of a stream.
func ParsePosition(token string) (p Position, err error) {
	item, offset, _ := strings.Cut(cmp.Or(strings.TrimSpace(token), "0.0"), ".")
	if p.Item, err = strconv.ParseUint(item, 10, 64); err == nil {
		p.Offset, err = strconv.ParseUint(offset, 10, 64)
	}
	if err != nil {
		return p, ashlar.E("resume", ashlar.Invalid, token, errors.New("this is not a resume token; get one with `ashlar receive --token`"))
	}
	return p, nil
}

// Kind is the type of a record.
type Kind uint8

// The kinds of records. Their numbers are part of the format.
const (
	// Create makes the new inode Inode with the name Name in the directory Dir. A regular file
	// consists of Size zero bytes.
	Create Kind = 1
	// Link gives the existing inode Inode the name Name in the directory Dir.
	Link Kind = 2
	// Unlink removes the name Name of Inode from the directory Dir. Unless Gone is set, the inode
	// still exists in the newer snapshot, and a later Link may give it a name again.
	Unlink Kind = 3
	// Resize truncates or extends a file or image to Size bytes.
	Resize Kind = 4
	// Data holds the Size bytes at Offset.
	Data Kind = 5
	// Zero says that the Size bytes at Offset are zeros.
	Zero Kind = 6
	// Attributes replaces the owner, mode, times and all extended attributes of an inode. It follows
	// the data of a file and the entries of a directory.
	Attributes Kind = 7
	// MoreXattrs adds extended attributes that did not fit into the preceding Attributes record. It
	// has the same item, and the offsets 1 to More.
	MoreXattrs Kind = 8
	// Clone gives a new file the first Size bytes that the file Source has at this point of the stream,
	// or with Older in the older snapshot. Only backups have this record.
	Clone Kind = 9
	// Unreadable says that the Size bytes at Offset are lost. Only backups have this record.
	Unreadable Kind = 10
)

// Record is one element of a stream. Its Kind determines which fields it uses.
type Record struct {
	Kind  Kind
	At    Position
	Inode ashlar.Inode // 0 for an image

	Dir    ashlar.Inode
	Name   string
	Type   ashlar.FileType
	Rdev   uint32
	Target string // of a symbolic link
	Gone   bool

	Offset, Size uint64
	Data         []byte
	Source       ashlar.Inode // of a clone
	Older        bool
	Cause        error // why a range is unreadable; it is not stored
	// Replaced estimates the bytes of older data that the record overwrites or deletes. It is not stored.
	Replaced uint64

	Mode                uint16
	UID, GID, Nlink     uint32
	Atime, Mtime, Ctime int64
	Xattrs              []Xattr // including the POSIX ACLs
	More                uint32  // number of MoreXattrs records that follow
}

// Xattr is an extended attribute.
type Xattr struct {
	Name  string
	Value []byte
}

// Source produces a stream.
type Source interface {
	Header() Header
	// Send calls emit in order for each record from the position start on. It does not use a record
	// or its data again after it has passed them to emit.
	Send(ctx context.Context, start Position, emit func(*Record) error) error
}

// fullName returns SOURCE@SNAPSHOT. The name of a snapshot that is named after its time already starts with "@".
func fullName(source, snapshot string) string {
	return source + "@" + strings.TrimPrefix(snapshot, "@")
}
