package master

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// MASTER in a master's directory says which member the directory is, written
// before the member first starts and never changed for another:
//
//	0        64
//	+--------+------------------------------------------------+--------+
//	| header | member id u64, members of a new group (a list) | CRC-32C |
//	+--------+------------------------------------------------+--------+
//
// The list is that of the group's first members if this master made the
// group, else empty; a member is id u64, name, address. The checksum covers
// everything between.
const (
	identityName    = "MASTER"
	identityVersion = 1
	identityMax     = 64 << 10
	bootstrapMax    = wire.MastersMax
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type identity struct {
	cluster ashlar.ClusterID

	ID    uint64
	First []consensus.Member
}

func (i *identity) fields(c *wire.Codec) {
	wire.U64(c, &i.ID)
	wire.List(c, &i.First, bootstrapMax, func(c *wire.Codec, m *consensus.Member) {
		wire.U64(c, &m.ID)
		wire.Text(c, &m.Name, ashlar.NameMax)
		wire.Text(c, &m.Addr, 4096)
	})
}

func (c *Config) identityHeader() header.Header {
	return header.Header{Magic: IdentityMagic, Version: identityVersion, Cluster: c.Cluster}
}

// identify returns which member the directory is. It returns nil if the
// directory holds no state: the master then has to join.
func (m *Master) identify() (*identity, error) {
	c := &m.cfg
	id, damage := c.readIdentity()
	if damage != nil && !errors.Is(damage, ashlar.Corrupt) {
		return nil, damage
	}
	dir := path.Join(c.Dir, LogDir)
	hasLog, err := consensus.HasLog(c.FS, dir)
	switch {
	case err != nil:
		return nil, err
	case !hasLog && m.store.Applied() > 0:
		return nil, fmt.Errorf("%w: directory %s contains no log", consensus.ErrLogLost, dir)
	case !hasLog:
		return nil, c.FS.RemoveAll(dir) // it may name an earlier member
	case id != nil:
		return id, nil
	}
	// The log's own identity file names the member, too.
	name := path.Join(dir, consensus.IdentityName)
	b, err := readSmallFile(c.FS, name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := consensus.ReadIdentityFile(b, name)
	if err != nil {
		return nil, fmt.Errorf("%w: this master cannot tell which cluster member it is, because both of its identity files, %s and %s, are damaged or missing",
			consensus.ErrLogLost, path.Join(c.Dir, identityName), name)
	}
	if f.Cluster != c.Cluster {
		return nil, ashlar.E("read", ashlar.WrongCluster, name, nil)
	}
	m.log.Warn("the master's identity file is damaged or missing and will be rewritten", "file", path.Join(c.Dir, identityName), "err", damage)
	id = &identity{ID: f.Member}
	return id, c.writeIdentity(id)
}

func readSmallFile(fsys vfs.FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	b := make([]byte, identityMax)
	n, err := f.ReadAt(b, 0)
	if cerr := f.Close(); err == nil || errors.Is(err, io.EOF) {
		err = cerr
	}
	return b[:n], err
}

// readIdentity returns what MASTER says, nil if there is none.
func (c *Config) readIdentity() (*identity, error) {
	name := path.Join(c.Dir, identityName)
	b, err := readSmallFile(c.FS, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return decodeIdentity(b, c.identityHeader(), name)
}

func decodeIdentity(b []byte, want header.Header, name string) (*identity, error) {
	h, err := header.Decode(b, want, name)
	if err != nil {
		return nil, err
	}
	b = b[header.Size:]
	if len(b) < 4 {
		return nil, ashlar.E("read", ashlar.Corrupt, name, errors.New("the master's identity file is truncated"))
	}
	body, sum := b[:len(b)-4], binary.LittleEndian.Uint32(b[len(b)-4:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return nil, ashlar.E("read", ashlar.Corrupt, name, fmt.Errorf("checksum mismatch: found %08x, expected %08x", got, sum))
	}
	id := &identity{cluster: h.Cluster}
	c := wire.Decoder(body)
	id.fields(c)
	if err := c.Finish(); err != nil {
		return nil, err
	}
	return id, nil
}

// writeIdentity writes MASTER durably.
func (c *Config) writeIdentity(id *identity) error {
	body := wire.Encoder(nil)
	id.fields(body)
	if err := body.Err(); err != nil {
		return err
	}
	b := append(c.identityHeader().Encode(), body.Bytes()...)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(body.Bytes(), castagnoli))
	return vfs.ReplaceFile(c.FS, path.Join(c.Dir, identityName), b)
}
