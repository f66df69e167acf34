package key

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kinds of user and group quotas in a volume's partition, since 0.13.0.
const (
	KindOwnerTable Kind = 0xd8 // table -> its volume, and the progress of the initial count
	KindOwnerUsage Kind = 0xd9 // table, owner -> usage and limits
	KindOwnerWork  Kind = 0xda // table that is being counted or deleted
)

func tableKey(kind Kind, table uint32, extra int) []byte {
	return binary.BigEndian.AppendUint32(makeIn(VolumePartition, kind, 4+extra), table)
}

// OwnerTable is the record of a volume's user and group quotas.
func OwnerTable(table uint32) []byte { return tableKey(KindOwnerTable, table, 0) }

// OwnerWork marks a table that needs background work.
func OwnerWork(table uint32) []byte { return tableKey(KindOwnerWork, table, 0) }

// OwnerUsage is the record of an owner in a table.
func OwnerUsage(table uint32, o wire.QuotaOwner) []byte {
	var class uint8
	if o.Default {
		class |= 1
	}
	if o.Group {
		class |= 2
	}
	return binary.BigEndian.AppendUint32(append(tableKey(KindOwnerUsage, table, 5), class), o.ID)
}

// OwnerOf returns the owner in an OwnerUsage key.
func OwnerOf(k []byte) wire.QuotaOwner {
	k = k[head+4:]
	return wire.QuotaOwner{Default: k[0]&1 != 0, Group: k[0]&2 != 0, ID: binary.BigEndian.Uint32(k[1:])}
}

// OwnersFrom returns the bounds of a table's OwnerUsage keys, starting at an owner.
func OwnersFrom(table uint32, o wire.QuotaOwner) (lo, hi []byte) {
	return OwnerUsage(table, o), after(tableKey(KindOwnerUsage, table, 0))
}
