package nfs

import (
	"net/netip"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What the masters keep of a client of NFS 4 (docs/internals/format/metadata.md): who it is under key 0, and each state under its
// number. A value begins with its sort; what follows the fields that are known is passed over.
const (
	noteClient     uint8 = 1
	noteOpen       uint8 = 2
	noteLocks      uint8 = 3
	noteDelegation uint8 = 4
)

func encodeNote(sort uint8, fields func(*wire.Codec)) []byte {
	c := wire.Encoder(append(make([]byte, 0, 64), sort))
	fields(c)
	return c.Bytes()
}

func decodeNote(value []byte, sort uint8, fields func(*wire.Codec)) bool {
	if len(value) == 0 || value[0] != sort {
		return false
	}
	c := wire.Decoder(value[1:])
	fields(c)
	return c.Err() == nil
}

func (x *identity) fields(c *wire.Codec) {
	wire.U64(c, &x.id)
	wire.Fixed(c, x.verifier[:])
	wire.U32(c, &x.uid)
	wire.U32(c, &x.seq)
	wire.Blob(c, &x.created, opaqueMax)
	if c.Reading() && len(c.Bytes()) > 0 || x.principal != (principal{uid: x.uid}) { // it uses Kerberos
		wire.Fixed(c, x.name[:])
		wire.Bool(c, &x.protected)
	}
}

func (x *identity) note() wire.NFSEntry {
	return wire.NFSEntry{Value: encodeNote(noteClient, x.fields)}
}

func (o *open) fields(c *wire.Codec, how *sharing) {
	wire.U32(c, &how.seq)
	wire.U64(c, &how.by)
	wire.U64(c, &o.key.owner)
	codeOrigin(c, &o.below, &o.from)
}

// codeOrigin codes the export through which a client got some state, and the client's address.
func codeOrigin(c *wire.Codec, below *place, from *netip.AddrPort) {
	wire.U32(c, &below.volume)
	wire.U64(c, &below.ino)
	b, _ := from.MarshalBinary() // never fails
	if wire.Blob(c, &b, opaqueMax); c.Reading() && from.UnmarshalBinary(b) != nil {
		c.Fail("invalid client address")
	}
}

// note is that of the file if it is open so.
func (o *open) note(how sharing) wire.NFSEntry {
	value := encodeNote(noteOpen, func(c *wire.Codec) { o.fields(c, &how) })
	return wire.NFSEntry{Key: o.number, Inode: o.key.ino, Access: how.access, Deny: how.deny, Value: value}
}

// lockNote is whose locks a state stands for. Which those are the masters know.
type lockNote struct {
	open, owner uint64
	name        string // since 0.8.0; the zeros that end an older note read as an empty name
}

func (n *lockNote) fields(c *wire.Codec) {
	wire.U64(c, &n.open)
	wire.U64(c, &n.owner)
	if !c.Reading() || len(c.Bytes()) > 0 {
		wire.Text(c, &n.name, opaqueMax)
	}
}

func (l *locking) note() wire.NFSEntry {
	return wire.NFSEntry{Key: l.number, Value: encodeNote(noteLocks, (&lockNote{l.open.number, l.owner, l.name}).fields)}
}

// loadClient4 rebuilds a client from the notes that the previous owner of its record has stored.
func loadClient4(rec *clientstate.Record, notes []wire.NFSEntry) clientstate.ProtocolState {
	l := &client4{record: rec}
	var who identity
	if len(notes) == 0 || !decodeNote(notes[0].Value, noteClient, who.fields) {
		return l
	}
	x := newCaller(rec, who)
	for _, n := range notes {
		x.loadDelegation(n)
		o := &open{number: n.Key, key: opened{ino: n.Inode}, sharing: sharing{access: n.Access, deny: n.Deny}}
		if decodeNote(n.Value, noteOpen, func(c *wire.Codec) { o.fields(c, &o.sharing) }) {
			x.states[o.number], x.opens[o.key] = o, o
		}
	}
	for _, n := range notes {
		var of lockNote
		if !decodeNote(n.Value, noteLocks, of.fields) {
			continue
		}
		o, there := x.states[of.open].(*open)
		if !there { // it was dropped, and the masters were not told yet
			rec.Drop(n.Key)
			continue
		}
		if old := o.locks[of.owner]; old != nil { // likewise
			x.dropLocking(old)
		}
		x.addLocking(o, of.owner, of.name, n.Key).seq = 1
	}
	l.now.Store(x)
	return l
}
