package nfs

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
)

// A file handle names an inode, and the export by which a client came to it:
//
//	+---------+------+------+--------+------+-------+------------+------+------+
//	| version | kind | zero | volume | root | inode | generation | zero | seal |
//	| u8      | u8   | u16  | u32    | u64  | u64   | u32        | u32  | u64  |
//	+---------+------+------+--------+------+-------+------------+------+------+
//
// That of a directory above exports has its number for the inode, and nothing else. A handle in a
// published directory has the publication's ID for the root. The seal is by
// the cluster's secret: clients can not make a handle of what is not exported to them. Nothing in it
// depends on a gateway, or changes when one is started anew.
const (
	handleVersion = 1
	handleBytes   = 40
	handleSealed  = 32 // what the seal is of

	kindFile, kindAbove, kindPublished = 0, 1, 2
)

// sealer makes the seals of file handles.
type sealer struct{ block cipher.Block }

func newSealer(secret []byte) (sealer, error) {
	m := hmac.New(sha256.New, secret)
	m.Write([]byte("nfs file handles"))
	b, err := aes.NewCipher(m.Sum(nil)[:16])
	return sealer{b}, err
}

// seal is a CBC-MAC, which is sound for messages of one length.
func (s sealer) seal(h []byte) (out [8]byte) {
	var x [aes.BlockSize]byte
	for at := 0; at < handleSealed; at += len(x) {
		subtle.XORBytes(x[:], x[:], h[at:at+len(x)])
		s.block.Encrypt(x[:], x[:])
	}
	copy(out[:], x[:])
	return out
}

// handle returns the file handle of a node.
func (s *Server) handle(n *node) []byte {
	h := make([]byte, handleBytes)
	h[0] = handleVersion
	if n.above != nil {
		h[1] = kindAbove
		binary.BigEndian.PutUint64(h[16:], n.above.id)
	} else {
		binary.BigEndian.PutUint32(h[4:], uint32(n.export.volume))
		binary.BigEndian.PutUint64(h[8:], uint64(n.origin))
		binary.BigEndian.PutUint64(h[16:], uint64(n.ino))
		binary.BigEndian.PutUint32(h[24:], n.gen)
		if id := n.export.publication; id != 0 {
			h[1] = kindPublished
			binary.BigEndian.PutUint64(h[8:], id)
		}
	}
	seal := s.seals.seal(h)
	copy(h[handleSealed:], seal[:])
	return h
}

// inodeOf returns the inode of a file handle that is one.
func inodeOf(h []byte) ashlar.Inode { return ashlar.Inode(binary.BigEndian.Uint64(h[16:])) }

// find returns what a file handle leads to for the client of a call.
func (c *request) find(h []byte) (node, status) {
	if len(h) != handleBytes || h[0] != handleVersion {
		return node{}, errBadHandle
	}
	if seal := c.s.seals.seal(h); subtle.ConstantTimeCompare(seal[:], h[handleSealed:]) != 1 {
		return node{}, errBadHandle
	}
	ino := inodeOf(h)
	if h[1] == kindAbove {
		p := c.exports.above[uint64(ino)]
		if p == nil {
			return node{}, c.exports.missing()
		}
		return c.enter(p)
	}
	origin := place{ashlar.VolumeID(binary.BigEndian.Uint32(h[4:])), ashlar.Inode(binary.BigEndian.Uint64(h[8:]))}
	gen := binary.BigEndian.Uint32(h[24:])
	if h[1] == kindPublished {
		return c.findPublished(uint64(origin.ino), origin.volume, ino, gen)
	}
	x := c.exports.roots[origin]
	if x == nil && c.exports.partial {
		return node{}, errDelay
	}
	if x == nil || c.rule(x) == nil {
		next, err := c.exports.successor(c.ctx, c.call.Conn.Remote, origin, ino)
		switch {
		case err != nil:
			return node{}, c.statusOf(err)
		case next != nil:
			x = next
		case x == nil:
			return node{}, errStale
		}
	}
	return c.within(x, origin.ino, ino, gen)
}
