package key

import "encoding/binary"

// KindAmbiguous is in partition 0, since 0.12.0: inode or layer -> blocks accepted after a power loss.
const KindAmbiguous Kind = 0xc8

// Ambiguous is the record of the ambiguous blocks of an inode or layer.
func Ambiguous(id uint64) []byte { return binary.BigEndian.AppendUint64(make0(KindAmbiguous, 8), id) }

// KindDeletedLayers is in partition 0, since 0.12.0: slot -> bitmap of deleted layers.
const KindDeletedLayers Kind = 0xc9

// DeletedLayers is a slot in the table of deleted layers.
func DeletedLayers(slot uint32) []byte { return u32key(KindDeletedLayers, slot) }
