package rights

import (
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// documents refuses to read any but those of the key's images. None are written: gateways do what
// they say, with all rights.
func (c *check) documents(prefix string) {
	switch {
	case !strings.HasPrefix(prefix, images):
		c.forAdministrators()
	case prefix != images && !c.hasImage(prefix):
		c.refuse(ashlar.Permission, "has no access to the images of this pool")
	}
}

// locks refuses named locks but those called VOLUME:NAME after a volume of the key, and those of
// its images. The name of no lock of the cluster's own begins like the former.
func (c *check) locks(name string, mode wire.LockMode) {
	if mode == wire.CW || mode >= wire.PW {
		c.changes()
	}
	if strings.HasPrefix(name, images) && mode != wire.EX && mode != wire.NoLock { // who holds it at all is its owner
		c.refuse(ashlar.Permission, "can lock an image only in exclusive mode")
	}
	if _, held := c.tx.Get(key.Namer(c.op.Session, name)); held { // its volume may have another name by now
		return
	}
	if uuid, ok := strings.CutPrefix(name, images); ok {
		if c.changes(); c.key.Squash || !c.hasUUID(uuid) {
			c.refuse(ashlar.Permission, "is not allowed to open this image as its owner")
		}
		return
	}
	if volume, _, ok := strings.Cut(name, ":"); !ok || !c.hasNamed(volume) {
		c.refuseLock(name)
	}
}

// refuseLock refuses a named lock. A client takes some locks as the first step of a change, so their
// message names that change.
func (c *check) refuseLock(name string) {
	switch {
	case strings.HasPrefix(name, "images/"):
		c.refuse(ashlar.Permission, "is not an administrator key, so it cannot create, change or delete images or their snapshots; create such a key with `ashlar key create --admin`")
	case strings.HasPrefix(name, "schedule/"):
		c.forAdministrators()
	default:
		c.refuse(ashlar.Permission, "is not an administrator key, so it can use only locks named VOLUME:NAME, where VOLUME is a volume that it can access")
	}
}

// page lists documents, whoever's they are.
func (c *check) page(prefix, after string) *wire.DocumentsPage {
	reply, _, _, err := document.Evaluate(c.tx, &wire.ListDocuments{Prefix: prefix, After: after})
	if c.fail(err); err != nil {
		return &wire.DocumentsPage{}
	}
	return reply.(*wire.DocumentsPage)
}
