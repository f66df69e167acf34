package rights

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Images and their snapshots are files of a hidden volume. A key reads those. It changes none of
// them at the masters, and writes only to the image that its session owns: so snapshots outlive
// whatever is done with the key. A provisioning key is exempt from these limits.

// images begins the names of the documents of images, image/POOL/NAME, and those of their owners'
// locks, image/UUID (docs/internals/format/image.md).
const images = "image/"

// A reader may take a temporary snapshot, which changes no contents and ends with its session.
var _ = allow(inSession, func(c *check, m *wire.CloneTemporary) { c.sees(m.Source) })

// hasImage tells whether a document is of an image in a pool whose images the key has.
func (c *check) hasImage(name string) bool {
	rest, image := strings.CutPrefix(name, images)
	end := strings.LastIndexByte(rest, '/')
	return image && end >= 0 && (len(c.key.Volumes) == 0 || c.hasNamed(ashlar.ImageVolume(rest[:end])))
}

// image is what is read here of the document of one.
type image struct {
	UUID  string
	Inode ashlar.Inode

	document string
}

// findImage returns the image that is wanted, nil if there is none. Its document has a prefix, and a
// field in it as the client writes that.
func (c *check) findImage(prefix, field string, wanted func(*image) bool) *image {
	text := []byte(field)
	for d := range c.records(prefix) {
		if i := (&image{document: d.Name}); bytes.Contains(d.Value, text) && json.Unmarshal(d.Value, i) == nil && wanted(i) {
			return i
		}
	}
	return nil
}

// hasUUID tells whether one of the key's images has a UUID.
func (c *check) hasUUID(uuid string) bool {
	if c.key.Provisions() {
		pools := c.pools()
		return slices.ContainsFunc(pools, func(pool string) bool { return wire.ImageUUIDHasTag(uuid, pool) }) ||
			slices.ContainsFunc(pools, func(pool string) bool { return c.uuidsOf(pool)[uuid] }) // older images have no tag
	}
	i := c.findImage(images, `"uuid":"`+uuid+`"`, func(i *image) bool { return i.UUID == uuid })
	return i != nil && c.hasImage(i.document)
}

// imagePool returns the pool in whose volume of images an inode is, false if it is in none.
func (c *check) imagePool(ino ashlar.Inode) (pool string, ok bool) {
	i := c.inode(ino)
	if i == nil {
		return "", false
	}
	if i.Volume != c.volume {
		var v namespace.Volume
		_, err := key.Load(c.tx, key.Volume(i.Volume), &v)
		c.fail(err)
		c.volume, c.volumeName = i.Volume, v.Name
	}
	return ashlar.ImagePool(c.volumeName)
}

// owns tells whether an inode has the data of an image that the session of the operation owns.
func (c *check) owns(pool string, ino ashlar.Inode) bool {
	i := c.findImage(ashlar.ImageDocument(pool, ""), fmt.Sprintf(`"inode":%d`, ino), func(i *image) bool { return i.Inode == ino })
	if i == nil || c.op == nil {
		return false
	}
	_, held := c.tx.Get(key.Namer(c.op.Session, images+i.UUID))
	return held
}

// opens is uses, but for the owner of an image.
func (c *check) opens(m *wire.Open) {
	if m.Write && !m.Truncate && !c.key.Provisions() {
		if pool, ok := c.imagePool(m.Inode); ok && c.owns(pool, m.Inode) {
			c.sees(m.Inode)
			c.changes()
			return
		}
	}
	c.uses(m.Inode, m.Write || m.Truncate)
}

// setsImageWriter allows the owner of an image, and a client that may write to a file.
func (c *check) setsImageWriter(m *wire.SetImageWriter) {
	if _, image := c.imagePool(m.Inode); image {
		c.opens(&wire.Open{Inode: m.Inode, Write: true})
	} else {
		c.writes(m.Inode)
	}
}

// shielded tells whether a file in an answer is of an image or a snapshot that is not to be written.
func (c *check) shielded(reply wire.Message, a *ashlar.Attr) bool {
	if a != nil && wire.InSnapshot(a.Inode) {
		return true
	}
	if c.key.Provisions() {
		return false
	}
	if list, ok := reply.(*wire.ReaddirReply); ok { // all are of one volume, and no owner asks so
		_, hidden := c.imagePool(list.Dir.Attr.Inode)
		return hidden
	}
	if a == nil { // a journal has made it
		return false
	}
	pool, hidden := c.imagePool(a.Inode)
	return hidden && !c.owns(pool, a.Inode)
}
