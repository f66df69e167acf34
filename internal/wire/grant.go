package wire

import "github.com/ashlarfs/ashlar"

// Grant lets one key use one layer at chunkservers. Masters make it and chunkservers judge
// it (internal/transport/trust); a client hands it on as it is. Those who administer need none.
//
// Grants follow the last field of a frame's body, one for each layer that the message names,
// unless all are empty. So they are in no record, and in no message of a release without keys.
type Grant string

// grantMax is the longest grant, in bytes.
const grantMax = 64

// eachGrant calls f for the grants of a message, in their order on the wire.
func eachGrant(m Message, f func(*Grant)) {
	switch m := m.(type) {
	case *Read:
		f(&m.Grant)
	case *Write:
		f(&m.Grant)
	case *Sync:
		f(&m.Grant)
	case *SyncBatch:
		f(&m.Grant)
	case *ReadBeside:
		f(&m.Grant)
	case *Runs:
		f(&m.Grant)
		f(&m.ThanGrant)
	case *CopyRange:
		f(&m.Grant)
		f(&m.Source.Grant)
	default:
		EachObject(m, func(o *Object, _ *ashlar.Attr) { f(&o.Grant) })
	}
}

// EachObject calls f for the objects in an answer of the masters, each with the attributes of
// its file: nil for one that a journal has made.
func EachObject(reply Message, f func(*Object, *ashlar.Attr)) {
	switch m := reply.(type) {
	case *Entry:
		f(&m.Object, &m.Attr)
	case *ReserveReply:
		f(&m.Entry.Object, &m.Entry.Attr)
	case *LockReply:
		for i := range m.Entries {
			f(&m.Entries[i].Object, &m.Entries[i].Attr)
		}
	case *ReaddirReply:
		for i := range m.Entries {
			f(&m.Entries[i].Object, &m.Entries[i].Attr)
		}
	case *JournalReply:
		for i := range m.Results {
			f(&m.Results[i].Object, nil)
		}
	}
}

func hasGrants(m Message) (has bool) {
	eachGrant(m, func(g *Grant) { has = has || *g != "" })
	return has
}

// codeGrants codes what follows the fields of a message.
func codeGrants(c *Codec, m Message) {
	left := len(c.b)
	if c.err != nil || c.reading && left == 0 || !c.reading && !hasGrants(m) {
		return
	}
	eachGrant(m, func(g *Grant) { Text(c, (*string)(g), grantMax) })
	if !hasGrants(m) {
		c.Fail("the encoded message has %d unexpected bytes after its last field", left)
	}
}
