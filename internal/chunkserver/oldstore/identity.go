package oldstore

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	identityName = "disk"
	mirrorSuffix = ".mirror"
)

var le = binary.LittleEndian

// Identity is the content of the file "disk".
type Identity struct {
	Cluster ashlar.ClusterID
	UUID    wire.UUID
	History ashlar.History
	// Opened is the number of times that a chunkserver has opened the disk.
	Opened uint64
	// Registration is the last one with the masters, and Registered says that they have acknowledged it.
	Registration wire.Life
	Registered   bool

	// catalogID is 0 before 0.9.0. hasInventory is set by 0.6.0 to 0.8.0.
	catalogID    uint64
	hasInventory bool
	// surveyedBelow is the first group whose bounds may lack records, although they claim to be exact.
	surveyedBelow ashlar.PGID
}

// readIdentity reads the identity, or its mirror if that is the better one.
func readIdentity(c Config) (Identity, error) {
	read := func(name string) (Identity, error) {
		b, err := c.read(name)
		if err != nil {
			return Identity{}, err
		}
		return decodeIdentity(b, c.Cluster, name)
	}
	id, err := read(identityName)
	mirror, mirrorErr := read(identityName + mirrorSuffix)
	switch {
	case mirrorErr != nil, foreign(err):
	case err != nil:
		return mirror, nil
	case mirror.UUID != id.UUID: // one of them was written to the wrong disk
		b, _ := c.read(groupsName)
		if s, _ := decodeStamp(b); s.disk == mirror.UUID {
			return mirror, nil
		}
	case cmp.Or(cmp.Compare(mirror.Opened, id.Opened), cmp.Compare(mirror.Registration.N, id.Registration.N)) > 0:
		return mirror, nil
	}
	return id, err
}

func decodeIdentity(b []byte, cluster ashlar.ClusterID, name string) (Identity, error) {
	h, err := header.Decode(b, expected("ASHLDISK", 2, cluster), name)
	if err != nil || len(b) < 128 || checksum.Of(b[64:120]) != le.Uint32(b[120:]) {
		return Identity{}, cmp.Or(err, corrupt(name, "the file is truncated, or has a wrong checksum"))
	}
	return Identity{
		Cluster: h.Cluster, UUID: wire.UUID(b[64:]), History: ashlar.History(le.Uint32(b[80:])), Opened: le.Uint64(b[88:]),
		Registration: wire.Life{N: le.Uint32(b[96:]), Nonce: le.Uint32(b[100:])}, Registered: b[104] == 1,
		hasInventory: b[105] == 1, surveyedBelow: ashlar.PGID(le.Uint32(b[108:])), catalogID: le.Uint64(b[112:]),
	}, nil
}

// expected describes the common header of a file whose version is at most a number.
func expected(magic string, version uint32, cluster ashlar.ClusterID) header.Header {
	return header.Header{Magic: header.Magic([]byte(magic)), Version: version, Cluster: cluster}
}

// name returns the UUID as the names of files have it.
func (id *Identity) name() string {
	u := id.UUID
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}
