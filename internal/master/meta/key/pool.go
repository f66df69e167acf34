package key

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kinds for the pools of directories, since 0.13.0. They are in partition 0.
const (
	KindDirectoryPool Kind = 0xe0 // volume, directory -> the pool for new files below it
	KindVolumePools   Kind = 0xe1 // volume -> the pools that may have its data
)

// KindPoolChoice maps a pool to the record of who decides its redundancy, since 0.16.0. It is in partition 0.
const KindPoolChoice Kind = 0xe2

// PoolChoice is the record of who decides the redundancy of a pool.
func PoolChoice(pool uint32) []byte { return u32key(KindPoolChoice, pool) }

// DirectoryPool is the pool that is assigned to a directory.
func DirectoryPool(v ashlar.VolumeID, dir ashlar.Inode) []byte {
	return binary.BigEndian.AppendUint64(u32key(KindDirectoryPool, v), uint64(dir))
}

// DirectoryPoolParts is the inverse of DirectoryPool.
func DirectoryPoolParts(k []byte) (ashlar.VolumeID, ashlar.Inode) {
	return ashlar.VolumeID(binary.BigEndian.Uint32(k[head:])), ashlar.Inode(binary.BigEndian.Uint64(k[head+4:]))
}

// VolumePools lists the pools of a volume that has had more than one.
func VolumePools(v ashlar.VolumeID) []byte { return u32key(KindVolumePools, v) }

// GroupPool returns the pool in the record of a placement group. Package placement owns that record,
// whose later versions only append fields.
func GroupPool(k, value []byte) (pool uint32, err error) {
	var version uint8
	var id ashlar.PGID
	c := wire.Decoder(value)
	wire.U8(c, &version)
	wire.U32(c, &id)
	if wire.U32(c, &pool); c.Err() != nil {
		return 0, ashlar.E("read metadata", ashlar.Corrupt, String(k), c.Err())
	}
	return pool, nil
}
