package key

import (
	"encoding/binary"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// Bucket is the record of a bucket.
func Bucket(name string) []byte { return append(make0(KindBucket, len(name)), name...) }

// Uptime is the total time for which the cluster has had a leader since its first object lock.
func Uptime() []byte { return make0(KindUptime, 0) }

// Protection is the record of an inode that a bucket depends on.
func Protection(ino ashlar.Inode) []byte { return u64key(KindProtection, ino, 0) }

// Summary is the summary of the object that a name in a directory leads to.
func Summary(dir ashlar.Inode, name string) []byte {
	return append(u64key(KindSummary, dir, len(name)), name...)
}

// Summarized marks a directory in which every file has a summary.
func Summarized(dir ashlar.Inode) []byte { return u64key(KindSummarized, dir, 0) }

// Backfill is the progress of writing the summaries of a directory's existing files.
func Backfill(dir ashlar.Inode) []byte { return u64key(KindBackfill, dir, 0) }

// Part is a part of a multipart upload.
func Part(upload ashlar.Inode, number uint32) []byte {
	return binary.BigEndian.AppendUint32(u64key(KindPart, upload, 4), number)
}

// PartNumber returns the number in a Part key.
func PartNumber(k []byte) uint32 { return Tail32(k, 2) }

// EndedUpload marks an upload whose parts are still being deleted.
func EndedUpload(upload ashlar.Inode) []byte { return u64key(KindEndedUpload, upload, 0) }

// An index of a bucket is sorted by object key, and then by a number:
//
//	| root of the bucket u64 | object key, 00 escaped as 00 01 | 00 00 | number u64 |
//
// The escape keeps the byte order of the object keys.

// Indexed is an entry in an index of a bucket.
func Indexed(kind Kind, root ashlar.Inode, object string, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(IndexFrom(kind, root, object), 0, 0), n)
}

// IndexFrom is the lower bound of the entries whose object key is at least object.
func IndexFrom(kind Kind, root ashlar.Inode, object string) []byte {
	return append(u64key(kind, root, len(object)+10), strings.ReplaceAll(object, "\x00", "\x00\x01")...)
}

// IndexRange returns the bounds of the entries of one object key.
func IndexRange(kind Kind, root ashlar.Inode, object string) (lo, hi []byte) {
	lo = append(IndexFrom(kind, root, object), 0, 0)
	return lo, after(lo)
}

// IndexedParts returns the object key and the number of an Indexed key.
func IndexedParts(k []byte) (object string, n uint64) {
	end := len(k) - 8
	return strings.ReplaceAll(string(k[head+8:end-2]), "\x00\x01", "\x00"), binary.BigEndian.Uint64(k[end:])
}
