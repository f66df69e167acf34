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
//	| version | kind | zero | volume | root | inode | generation | zero | MAC  |
//	| u8      | u8   | u16  | u32    | u64  | u64   | u32        | u32  | u64  |
//	+---------+------+------+--------+------+-------+------------+------+------+
//
// That of a directory above exports has its number for the inode, and nothing else. A handle in a
// published directory has the publication's ID for the root. The MAC is keyed by the cluster's
// secret, so a client cannot forge a handle of a file that is not exported to it. A handle is the
// same at every gateway, and after a restart.
const (
	handleVersion = 1
	handleBytes   = 40
	handleSigned  = 32 // the bytes that the MAC covers

	kindFile, kindAbove, kindPublished = 0, 1, 2
)

// handleSigner computes the MACs of file handles.
type handleSigner struct{ block cipher.Block }

func newHandleSigner(secret []byte) (handleSigner, error) {
	m := hmac.New(sha256.New, secret)
	m.Write([]byte("nfs file handles"))
	b, err := aes.NewCipher(m.Sum(nil)[:16])
	return handleSigner{b}, err
}

// mac is a CBC-MAC, which is sound for messages of one length.
func (s handleSigner) mac(h []byte) (out [8]byte) {
	var x [aes.BlockSize]byte
	for at := 0; at < handleSigned; at += len(x) {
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
	mac := s.signer.mac(h)
	copy(h[handleSigned:], mac[:])
	return h
}

// inodeOf returns the inode of a file handle that is one.
func inodeOf(h []byte) ashlar.Inode { return ashlar.Inode(binary.BigEndian.Uint64(h[16:])) }

// find returns what a file handle leads to for the client of a call.
func (c *request) find(h []byte) (node, status) {
	if len(h) != handleBytes || h[0] != handleVersion {
		return node{}, errBadHandle
	}
	if mac := c.s.signer.mac(h); subtle.ConstantTimeCompare(mac[:], h[handleSigned:]) != 1 {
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
