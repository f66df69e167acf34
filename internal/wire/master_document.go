package wire

import (
	"fmt"
	"time"
)

// Limits of documents.
const (
	// DocumentNameMax is the longest name of a document, in bytes.
	DocumentNameMax = 512
	// DocumentMax is the largest document, in bytes.
	DocumentMax = 64 << 10
	// DocumentsMax is the most documents changed in one commit.
	DocumentsMax = 256
	// DocumentsBytesMax is the most bytes of names and values in one commit.
	DocumentsBytesMax = 512 << 10
	// DocumentsPageMax is the most documents in one page of a list.
	DocumentsPageMax = 8192
)

// Document is a small record of the cluster's configuration or of what has to
// outlive a gateway.
//
//	+------+---------+--------+-------+
//	| name | version | delete | value |
//	| text | u64     | u8     | blob  |
//	+------+---------+--------+-------+
//
// Version is the revision of the commit that wrote it, so that none is ever
// given twice, and 0 if it is not there.
type Document struct {
	Name    string `wire:"DocumentNameMax"`
	Version uint64
	Delete  bool   // in PutDocuments only
	Value   []byte `wire:"DocumentMax"`
}

// PutDocuments changes documents, all or none: each must be of the Version
// given, 0 for one that is not there, otherwise the answer is ashlar.Exist or
// ashlar.Conflict. Answer: DocumentsReply.
//
//wire:message 88 change
type PutDocuments struct {
	Documents []Document `wire:"DocumentsMax"`
}

// DocumentsReply is the revision of documents: the number of the last commit
// that changed any.
//
//wire:message 89
type DocumentsReply struct {
	Revision uint64
}

// ListDocuments asks for the documents whose names begin with Prefix and come
// after After. Answer: DocumentsPage.
//
//wire:message 90
type ListDocuments struct {
	Prefix string `wire:"DocumentNameMax"`
	After  string `wire:"DocumentNameMax"`
}

// DocumentsPage is documents in order of name, as of a revision. More says that
// others follow the last.
//
//wire:message 91
type DocumentsPage struct {
	Revision  uint64
	More      bool
	Documents []Document `wire:"DocumentsPageMax"`
}

// WatchDocuments is answered when a document whose name begins with Prefix was
// changed after Revision, or after a while. Answer: DocumentsReply, with Revision
// as it was if nothing changed.
//
//wire:message 92
type WatchDocuments struct {
	Prefix   string `wire:"DocumentNameMax"`
	Revision uint64
}

// DocumentNamesMax limits the names in DocumentNames.
const DocumentNamesMax = 1024

// WatchDocumentNames is like WatchDocuments, but also asks which documents have changed.
// Answer: DocumentNames.
//
//wire:message 1460
type WatchDocumentNames WatchDocuments

// DocumentNames lists the documents that were written or deleted up to Revision. A name may repeat.
//
//wire:message 1461
type DocumentNames struct {
	Revision uint64
	All      bool     // the names are unknown, so any document may have changed
	Names    []string `wire:"DocumentNamesMax,DocumentNameMax"`
}

// Limits of the settings in SetPool, SetScrub and SetMetadataBackup.
const (
	// IntervalMin and IntervalMax bound the repair delay, and the periods of scrubs and metadata backups.
	IntervalMin = time.Second
	IntervalMax = 365 * 24 * time.Hour
	// BandwidthMin is the lowest limit for repairs and scrubs, in bytes per second.
	BandwidthMin = 64 << 10
	// MetadataBackupsMax is the most metadata backups that a cluster keeps.
	MetadataBackupsMax = 200
)

// AddressExpiryCause says why a gateway could not renew a floating address. stalledMs is for how long its process did not run.
func AddressExpiryCause(stalledMs int64) string {
	if stalledMs == 0 {
		return "the masters did not renew the gateway's session in time; check the network and the masters"
	}
	return fmt.Sprintf("the gateway's process stalled for %v; check whether its machine lacks CPU time, swaps or was paused",
		(time.Duration(stalledMs) * time.Millisecond).Round(100*time.Millisecond))
}

// DrivesPrefix returns the beginning of the names of a node's drive records. The UUID of a disk
// follows, as in DiskStatus.UUID. Each record holds a JSON list of report.Drive. The disk's node
// writes it, and the leader adds it to the status.
func DrivesPrefix(node string) string { return "drives/" + node + "/" }
