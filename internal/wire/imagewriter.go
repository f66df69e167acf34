package wire

import "github.com/ashlarfs/ashlar"

// The messages about the last writer of an image. Both requests are bodies of an Operation.
const (
	kindGetImageWriter Kind = 1010
	kindImageWriter    Kind = 1011
	kindSetImageWriter Kind = 1012
)

var (
	_ = register[GetImageWriter]()
	_ = register[ImageWriter]()
	_ = registerChange[SetImageWriter]()
)

// GetImageWriter reads the writer record of an image's data file. Answer: ImageWriter, which is zero if there is none.
type GetImageWriter struct {
	Inode ashlar.Inode
}

// Kind implements Message.
func (*GetImageWriter) Kind() Kind { return kindGetImageWriter }

// Fields implements Message.
func (m *GetImageWriter) Fields(c *Codec) { U64(c, &m.Inode) }

// ImageWriter is the record that an image's owner stores before it writes.
type ImageWriter struct {
	// ID changes with each owner that writes.
	ID uint64
	// Boot identifies the boot of the machine on which the unsynced writes originated. It is 0 if they
	// may have come from other machines.
	Boot uint64
	// Unsynced is empty if all writes are synced. Otherwise it has an epoch for each of the image's
	// groups that is not later than the group's oldest unsynced write.
	Unsynced []GroupEpoch
}

// Kind implements Message.
func (*ImageWriter) Kind() Kind { return kindImageWriter }

// Fields implements Message.
func (m *ImageWriter) Fields(c *Codec) {
	U64(c, &m.ID)
	U64(c, &m.Boot)
	List(c, &m.Unsynced, GroupsMax, groupEpoch)
}

// SetImageWriter replaces the writer record of an image's data file. Answer: Empty.
type SetImageWriter struct {
	Inode  ashlar.Inode
	Writer ImageWriter
}

// Kind implements Message.
func (*SetImageWriter) Kind() Kind { return kindSetImageWriter }

// Fields implements Message.
func (m *SetImageWriter) Fields(c *Codec) {
	U64(c, &m.Inode)
	m.Writer.Fields(c)
}
