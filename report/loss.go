package report

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Loss describes disks that held the last in-sync replicas of placement groups, and what becomes of
// these groups. Conn.PlanLoss in package admin returns it, and Conn.AcceptLoss records it.
type Loss struct {
	ID   uint32    `json:"id"`            // number of the record; 0 for a plan
	Time time.Time `json:"time,omitzero"` // when the loss was accepted, or else first recorded
	// Accepted is set when the loss has taken effect. The list of files is complete by then.
	Accepted bool `json:"accepted"`
	// Restored means that the disk stays in the cluster, with the older contents to which it was
	// restored. Otherwise the disks are removed.
	Restored bool            `json:"restored,omitempty"`
	Disks    []ashlar.DiskID `json:"disks"`          // in ascending order
	Groups   []LostGroup     `json:"groups"`         // in ascending order
	Scanned  uint64          `json:"inodes_scanned"` // progress of the search for affected files
	Files    uint64          `json:"files"`          // entries in the list of affected files
}

// LostGroup is a placement group that has lost every in-sync replica.
type LostGroup struct {
	ID    ashlar.PGID  `json:"id"`    // number of the group
	Epoch ashlar.Epoch `json:"epoch"` // the plan is valid only in this epoch of the group
	// Older is the disk whose older replica takes over. If it is 0, the group's data is given up.
	Older ashlar.DiskID `json:"older_replica,omitempty"`
	// Partial is set if that replica was still being created, and so lacks old data too.
	Partial bool `json:"partial,omitempty"`
	// Dropped lists the disks whose even older replicas were removed from the group.
	Dropped []ashlar.DiskID `json:"dropped,omitempty"`
}

// OlderReplicas returns the number of groups that continue with an older replica.
func (l *Loss) OlderReplicas() (n int) {
	for _, g := range l.Groups {
		if g.Older != 0 {
			n++
		}
	}
	return n
}

// The types of a [FileName].
const (
	NameFile    = "file"    // a path in a volume, also of a snapshot or a hard link
	NameImage   = "image"   // an image, or a snapshot of an image
	NameObject  = "object"  // the current version of an S3 object
	NameVersion = "version" // an old version of an S3 object
	NameUpload  = "upload"  // an unfinished S3 multipart upload
	NameNone    = "unnamed" // a deleted file that is still open or in the trash, or temporary data of an upload
)

// FileName is one name under which users know the data of a file.
type FileName struct {
	Type    string      `json:"type"`                 // one of the constants such as NameFile
	Path    ashlar.Name `json:"path,omitempty"`       // VOLUME:/PATH
	Image   string      `json:"image,omitempty"`      // POOL/NAME or POOL/NAME@SNAPSHOT
	Object  string      `json:"object,omitempty"`     // BUCKET/KEY; an object may also have a Path
	Version string      `json:"version_id,omitempty"` // S3 version ID, unless it is null
}

// Text returns the name in one line.
func (n *FileName) Text() string {
	if n.Object == "" {
		return cmp.Or(n.Image, string(n.Path))
	}
	s := "s3://" + n.Object
	if n.Version != "" {
		s += " version " + n.Version
	}
	if n.Path != "" {
		s = string(n.Path) + " (" + s + ")"
	}
	return s
}

// AffectedFile is a file or image that uses a placement group without an in-sync replica. A file
// with several names appears once for each name.
//
// The byte counts include holes. If all three are 0, the file has no data in the group, but would
// store data there if it grew.
type AffectedFile struct {
	FileName
	Inode ashlar.Inode `json:"inode"` // the same for all names of a file
	Size  uint64       `json:"size"`  // in bytes
	// Unavailable counts the bytes in groups that still wait for their disks. It includes the groups in
	// which any of the file's chunks waits for a shard set.
	Unavailable uint64 `json:"bytes_unavailable"`
	// Lost counts the bytes in groups that were given up. Reading them fails.
	Lost uint64 `json:"bytes_lost"`
	// Outdated counts the bytes in groups that continue with an older replica. They may read as
	// older contents or as zeros.
	Outdated uint64 `json:"bytes_outdated"`
}

// Damage lists the files with blocks that Ashlar could not repair. Conn.Damage in package admin
// returns it.
type Damage struct {
	Files []DamagedFile `json:"files"` // in the order of their inodes
	// Incomplete is set if further files are affected. Either the masters are still searching for
	// their names, or the list has reached its limit.
	Incomplete bool `json:"incomplete"`
}

// DamagedFile is a file, image or snapshot with blocks that Ashlar could not repair. A file with
// hard links appears under one name.
type DamagedFile struct {
	FileName
	Inode ashlar.Inode `json:"inode"` // identifies the file for an acknowledgment
	// Unreadable counts the blocks that have no valid copy on a reachable disk. Reading them fails. A
	// block that was shared with a snapshot or clone counts for all of them until it is freed.
	Unreadable uint64 `json:"blocks_unreadable"`
	// Awaits lists the absent disks that may have a valid copy of unreadable blocks.
	Awaits []ashlar.DiskID `json:"awaited_disks,omitempty"`
	// Ambiguous is a lower bound of the blocks that were accepted with mismatched checksums after a
	// power loss or by a salvage. Each may hold a partial unsynced write, or outdated or damaged data.
	Ambiguous uint64 `json:"blocks_ambiguous"`
}

// Text returns the name of the file in one line, or its inode if it has no name.
func (f *DamagedFile) Text() string {
	return cmp.Or(f.FileName.Text(), fmt.Sprintf("inode %d", uint64(f.Inode)))
}
