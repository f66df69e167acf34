package chunkstore

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The identity of a disk, file "disk", version 2 (docs/internals/format/disk.md). It is
// replaced as a whole. In version 1 there are zeros from 96 on.
//
//	 0  file header  64 bytes, vfs/header, magic "ASHLDISK"
//	64  uuid         16 bytes, of this disk, for life
//	80  history      u32, the highest history of the cluster seen
//	84  reserved     u32, zero
//	88  owner        u64, how often the disk was opened
//	96  life         u32 number and u32 nonce of its last registration, wire.Life
//	104 known        u8, 1 if the masters answered that
//	105 inventory    u8, 1 if the last opening maintained the inventory (0.6.0 to 0.8.0)
//	106 epochSyncs   u8, 1 if the last opening synced the catalog before each new epoch (since 0.13.0)
//	107 surveyRetry  u8, 1 once the first pass of the resurvey has ended with unreadable files
//	108 surveyed     u32, the first group that the resurvey has not finished; older releases write 0
//	112 catalog      u64, the ID of the catalog that the last opening maintained; older releases write 0
//	120 crc          u32, CRC-32C of bytes 64-119
//	124 reserved     u32, zero
const (
	identityVersion = 2
	identitySize    = 128
	identityMax     = 64 << 10 // of any version
	identityName    = "disk"
	lockName        = "lock"
	chunksName      = "chunks"
)

var diskMagic = header.Magic([]byte("ASHLDISK"))

type identity struct {
	cluster ashlar.ClusterID
	uuid    wire.UUID
	history ashlar.History
	owner   uint64
	life    wire.Life
	known   bool

	inventory  bool
	epochSyncs bool
	catalog    uint64

	surveyedBelow ashlar.PGID
	surveyRetry   bool
}

func (id *identity) encode() []byte {
	b := make([]byte, identitySize)
	copy(b, header.Header{Magic: diskMagic, Version: identityVersion, Cluster: id.cluster}.Encode())
	copy(b[64:], id.uuid[:])
	binary.LittleEndian.PutUint32(b[80:], uint32(id.history))
	binary.LittleEndian.PutUint64(b[88:], id.owner)
	binary.LittleEndian.PutUint32(b[96:], id.life.N)
	binary.LittleEndian.PutUint32(b[100:], id.life.Nonce)
	if id.known {
		b[104] = 1
	}
	if id.inventory {
		b[105] = 1
	}
	if id.epochSyncs {
		b[106] = 1
	}
	if id.surveyRetry {
		b[107] = 1
	}
	binary.LittleEndian.PutUint32(b[108:], uint32(id.surveyedBelow))
	binary.LittleEndian.PutUint64(b[112:], id.catalog)
	binary.LittleEndian.PutUint32(b[120:], checksum.Of(b[64:120]))
	return b
}

// decodeIdentity reads the identity of a disk of a cluster, of any if it is
// zero.
func decodeIdentity(b []byte, cluster ashlar.ClusterID, name string) (identity, error) {
	var id identity
	h, err := header.Decode(b, header.Header{Magic: diskMagic, Version: identityVersion, Cluster: cluster}, name)
	if err != nil {
		return id, err
	}
	if len(b) < identitySize || checksum.Of(b[64:120]) != binary.LittleEndian.Uint32(b[120:]) {
		return id, ashlar.E("read identity", ashlar.Corrupt, name, errors.New("the disk's identity file is truncated or has a checksum mismatch"))
	}
	id.cluster = h.Cluster
	copy(id.uuid[:], b[64:])
	id.history = ashlar.History(binary.LittleEndian.Uint32(b[80:]))
	id.owner = binary.LittleEndian.Uint64(b[88:])
	id.life = wire.Life{N: binary.LittleEndian.Uint32(b[96:]), Nonce: binary.LittleEndian.Uint32(b[100:])}
	id.known, id.inventory, id.epochSyncs = b[104] == 1, b[105] == 1, b[106] == 1
	id.surveyRetry, id.surveyedBelow = b[107] == 1, ashlar.PGID(binary.LittleEndian.Uint32(b[108:]))
	id.catalog = binary.LittleEndian.Uint64(b[112:])
	return id, nil
}

// write replaces the identity file and then its mirror. It removes a mirror that it has no space to update.
func (id *identity) write(fsys vfs.FS, dir string) error {
	name, b := path.Join(dir, identityName), id.encode()
	if err := replaceSector(fsys, name, b); err != nil {
		return err
	}
	if err := replaceSector(fsys, name+MirrorSuffix, b); !isNoSpace(err) {
		return err
	}
	return removeMirror(fsys, name+MirrorSuffix)
}

// Format makes dir a disk of a cluster, with a new UUID. It refuses, with
// Exist, a directory that has an identity or chunks already.
func Format(fsys vfs.FS, dir string, cluster ashlar.ClusterID) error {
	if cluster.IsZero() {
		return ashlar.E("format disk", ashlar.Invalid, dir, errors.New("a cluster ID is required to format a disk (a bug in Ashlar)"))
	}
	for _, name := range []string{identityName, identityName + MirrorSuffix, chunksName} {
		if _, err := fsys.Stat(path.Join(dir, name)); err == nil {
			return ashlar.E("format disk", ashlar.Exist, dir, fmt.Errorf("the directory must be empty to be formatted as a disk, but it already contains %q", name))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return ashlar.E("format disk", ashlar.IO, dir, err)
		}
	}
	id := identity{cluster: cluster}
	_, _ = rand.Read(id.uuid[:])
	// The identity comes last: a directory without one is not a disk.
	err := vfs.MakeDir(fsys, dir)
	if err == nil {
		err = id.write(fsys, dir)
	}
	if err != nil {
		return ashlar.E("format disk", ashlar.IO, dir, err)
	}
	return nil
}

// IsFormatLeftover reports whether a name in dir is the temporary file of an interrupted Format.
func IsFormatLeftover(fsys vfs.FS, dir, name string) bool {
	info, err := fsys.Stat(path.Join(dir, name))
	return err == nil && name == identityName+".tmp" && !info.IsDir() && info.Size() <= identitySize
}

// Formatted tells whether dir is a disk, of whatever cluster.
func Formatted(fsys vfs.FS, dir string) (bool, error) {
	_, err := fsys.Stat(path.Join(dir, identityName))
	if errors.Is(err, fs.ErrNotExist) {
		_, err = fsys.Stat(path.Join(dir, identityName+MirrorSuffix))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// claim locks the disk, checks whose it is and durably raises its ownership
// counter.
func claim(c *Config) (identity, io.Closer, error) {
	fail := func(kind ashlar.Kind, err error) (identity, io.Closer, error) {
		return identity{}, nil, ashlar.E("open disk", kind, c.Dir, err)
	}
	if ok, err := Formatted(c.FS, c.Dir); err != nil {
		return fail(ashlar.IO, err)
	} else if !ok {
		return fail(ashlar.NotExist, errors.New("the directory has no identity file, so the disk is not formatted or not mounted"))
	}
	lock, err := c.FS.Lock(path.Join(c.Dir, lockName))
	if vfs.Taken(err) {
		return fail(ashlar.Busy, fmt.Errorf("the disk is already in use by this process or another process: %w", err))
	}
	if err != nil {
		return fail(ashlar.IO, err)
	}
	id, err := readIdentity(c)
	if err == nil && c.History != 0 && c.History < id.history {
		err = ashlar.E("open disk", ashlar.WrongCluster, c.Dir,
			fmt.Errorf("the disk belongs to history %d of the cluster, but the masters have the earlier history %d; the number rises with each restore or forced"+
				" recovery, so the masters have outdated metadata", id.history, c.History))
	}
	if err == nil {
		id.owner++
		id.history = max(id.history, c.History)
		err = id.write(c.FS, c.Dir)
	}
	if err != nil {
		lock.Close()
		if ashlar.KindOf(err) != ashlar.Other {
			return identity{}, nil, err
		}
		return fail(ashlar.IO, err)
	}
	return id, lock, nil
}

// readIdentity reads the identity file, or its mirror if the file is missing, damaged or older.
func readIdentity(c *Config) (identity, error) {
	id, err := readIdentityFile(c, identityName)
	second, secondErr := readIdentityFile(c, identityName+MirrorSuffix)
	var restore bool
	switch kind := ashlar.KindOf(err); {
	case secondErr != nil, kind == ashlar.Version, kind == ashlar.WrongCluster:
	case err != nil:
		restore = true
	case second.uuid != id.uuid: // one of them was written to the wrong disk
		b, _ := readWhole(c.FS, path.Join(c.Dir, groupsName), journalMax) // without it the main file wins
		s, _ := decodeStamp(b)
		restore = s.disk == second.uuid
	default:
		restore = second.owner > id.owner || second.owner == id.owner && second.life.N > id.life.N
	}
	if !restore {
		return id, err
	}
	c.Logger.Warn("the disk's identity file is damaged or outdated; restoring it from its mirror", "disk", c.Dir, "err", err)
	return second, nil
}

func readIdentityFile(c *Config, name string) (identity, error) {
	name = path.Join(c.Dir, name)
	b, err := readWhole(c.FS, name, identityMax)
	if err != nil {
		return identity{}, err
	}
	return decodeIdentity(b, c.Cluster, name)
}

// FormatUUID writes a disk's UUID as 8-4-4-4-12 hexadecimal digits.
func FormatUUID(u wire.UUID) string {
	h := hex.EncodeToString(u[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}
