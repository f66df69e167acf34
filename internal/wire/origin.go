package wire

import "github.com/ashlarfs/ashlar"

// Origin is what a chunk notes of the file it is part of, so that files can be
// put together from disks alone when all masters are gone: whose data it is,
// the name it had when the chunk was last written or scrubbed, and how the
// file's bytes go round its chunks. All of it but Owner is a hint: files are
// renamed, given away and striped anew without a word to their chunks.
type Origin struct {
	Owner ashlar.Inode
	UID   uint32
	GID   uint32
	Mode  uint16
	// Width, Unit and First are of the layout's segment that the chunk belongs
	// to; Width 0 says that they are not known.
	Width uint8
	Unit  uint32 // bytes
	First uint32 // index of the segment's first chunk
	// Hint is "volume:/path", at most HintMax bytes from its end.
	Hint string `wire:"ashlar.PathMax"`
	// Mtime is the time of the file's last change, nanoseconds since 1970, as
	// the masters told it and nothing was written to the chunk since; 0 if that
	// is not known.
	Mtime int64
}

// Restated is what a chunk notes that noted o when somebody says n of its
// file, who knows no name if n has none. Where the chunk is in the file does
// not change.
func (o Origin) Restated(n *Origin) Origin {
	if n.Hint != "" {
		if n.Owner != 0 { // the chunk was made as one of a file that this was cloned from
			o.Owner = n.Owner
		}
		o.UID, o.GID, o.Mode, o.Hint = n.UID, n.GID, n.Mode, n.Hint[max(0, len(n.Hint)-HintMax):]
	}
	o.Mtime = n.Mtime
	return o
}

// Origins asks the leader what chunks of some inodes should note. It is asked
// by a chunkserver that scrubs. Answer: OriginsReply.
//
//wire:message 143
type Origins struct {
	Session ashlar.SessionID
	Inodes  []ashlar.Inode `wire:"OriginsMax"` // up to OriginsMax
}

// OriginsMax is how many inodes one Origins asks about.
const OriginsMax = 256

// OriginsReply has an Origin for each inode asked about, without where a chunk
// is in the file; Owner 0 for one that is not there or has no name.
//
//wire:message 144
type OriginsReply struct {
	Origins []Origin `wire:"OriginsMax"`
}
