package rights

import (
	"iter"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// documents lets the key read only its images' records, and the records that provisioning needs.
func (c *check) documents(prefix string) {
	switch f, _ := c.familyOf(prefix); {
	case f != nil && f.prefix != images: // Show filters them
	case !strings.HasPrefix(prefix, images):
		c.forAdministrators()
	case prefix != images && !c.hasImage(prefix):
		c.refuse(ashlar.Permission, "has no access to the images of this pool")
	}
}

// locks allows only the locks of the key's images, and named locks called VOLUME:NAME for one of its volumes.
// No internal lock has a name of that form.
func (c *check) locks(name string, mode wire.LockMode) {
	if mode == wire.CW || mode >= wire.PW {
		c.changes()
	}
	if strings.HasPrefix(name, images) && mode < wire.PW && mode != wire.NoLock { // every holder counts as the owner, so two must exclude each other
		c.refuse(ashlar.Permission, "can lock an image only in mode PW or EX")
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
	if path, ok := strings.CutPrefix(name, changeLocks); ok && c.key.Provisions() {
		c.provisionsIn(path)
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
	case strings.HasPrefix(name, changeLocks):
		c.refuse(ashlar.Permission, "has no right to provision, so it cannot create, change or delete images or their snapshots; create a key with `ashlar key create --provision --images POOL`")
	case strings.HasPrefix(name, "schedule/"):
		c.forAdministrators()
	default:
		c.refuse(ashlar.Permission, "is not an administrator key, so it can use only locks named VOLUME:NAME, where VOLUME is a volume that it can access")
	}
}

// page lists documents, whoever's they are.
func (c *check) page(prefix, after string) *wire.DocumentsPage {
	reply, _, _, err := document.Evaluate(c.tx, &wire.ListDocuments{Prefix: prefix, After: after}, wire.LatestCapability)
	if c.fail(err); err != nil {
		return &wire.DocumentsPage{}
	}
	return reply.(*wire.DocumentsPage)
}

// records yields all records with a prefix, regardless of the key's rights.
func (c *check) records(prefix string) iter.Seq[wire.Document] {
	return func(yield func(wire.Document) bool) {
		for after, more := "", true; more; {
			page := c.page(prefix, after)
			for _, d := range page.Documents {
				if after = d.Name; !yield(d) {
					return
				}
			}
			more = page.More
		}
	}
}
