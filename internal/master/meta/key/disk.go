package key

import "github.com/ashlarfs/ashlar"

// Kinds in partition 0, since 0.13.0.
const (
	KindRemovedDisk Kind = 0xd0 // uuid -> a disk that was removed
	KindReplacement Kind = 0xd1 // disk -> the disk that replaces it
	KindSlowDrain   Kind = 0xd2 // disk -> when it was last drained for being slow
)

// RemovedDisk is the tombstone of a disk.
func RemovedDisk(uuid [16]byte) []byte { return append(make0(KindRemovedDisk, 16), uuid[:]...) }

// Replacement is present while a disk is being replaced.
func Replacement(id ashlar.DiskID) []byte { return u32key(KindReplacement, id) }

// SlowDrain is the operation time at which a disk was last drained for being slow.
func SlowDrain(id ashlar.DiskID) []byte { return u32key(KindSlowDrain, id) }
