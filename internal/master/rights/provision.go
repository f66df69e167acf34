package rights

import (
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the additional rights of a provisioning key.

const (
	changeLocks = "images/" // images/POOL and images/POOL/NAME
	targets     = "target/"

	// recordsMax keeps half of the cluster's records for administrators and gateways.
	recordsMax = document.CountMax / 2
)

// family is a kind of record that a provisioning key can list and watch.
type family struct {
	prefix string
	// visible selects the records that the key gets, by the rest of their names.
	visible func(c *check, rest string) bool
	// write checks a change of a record. If it is nil, the key cannot change any.
	write func(c *check, d *wire.Document, rest string)
}

func everyRecord(*check, string) bool { return true }
func noRecord(*check, string) bool    { return false }

var families = []family{
	{images, (*check).inOwnPool, (*check).writesImage},
	{wire.ImageTargetDocuments, (*check).inOwnPool, (*check).writesImageTarget},
	{"owner/", (*check).hasUUID, (*check).deletesUnitState},
	{"lun/", (*check).hasUUID, (*check).deletesUnitState},
	{"export/", (*check).inOwnVolume, nil},
	{wire.PublishedDirectoryDocuments, (*check).inOwnVolume, (*check).writesPublishedDirectory},
	{"address", func(_ *check, rest string) bool {
		return strings.HasPrefix(rest, "/") || strings.HasPrefix(rest, "-node/")
	}, nil},
	{"gateway/", everyRecord, nil},
	{"portal/", everyRecord, nil},
	// The administrators' iSCSI configuration looks empty. See keepsLUNs.
	{"iscsi", noRecord, nil},
	{targets, noRecord, nil},
	{"account/", noRecord, nil},
}

// familyOf returns nil if the key has no right to provision, or if that right does not cover the name.
func (c *check) familyOf(name string) (_ *family, rest string) {
	for i := range families {
		if rest, ok := strings.CutPrefix(name, families[i].prefix); ok && c.key.Provisions() {
			return &families[i], rest
		}
	}
	return nil, ""
}

// seesRecord reports whether a listing may show a record.
func (c *check) seesRecord(name string) bool {
	if f, rest := c.familyOf(name); f != nil {
		return f.visible(c, rest)
	}
	return c.hasImage(name)
}

// inOwnPool checks a POOL or POOL/NAME.
func (c *check) inOwnPool(path string) bool {
	pool, _, _ := strings.Cut(path, "/")
	return c.hasNamed(ashlar.ImageVolume(pool))
}

// inOwnVolume checks a VOLUME:/path.
func (c *check) inOwnVolume(path string) bool {
	volume, _, _ := strings.Cut(path, ":")
	return c.hasNamed(volume)
}

// provisions refuses other keys.
func (c *check) provisions() {
	if !c.key.Provisions() {
		c.forAdministrators()
	}
}

// provisionsIn refuses a POOL or POOL/NAME outside the key's pools.
func (c *check) provisionsIn(path string) {
	if c.provisions(); !c.inOwnPool(path) {
		pool, _, _ := strings.Cut(path, "/")
		c.refuse(ashlar.Permission, "cannot provision in pool %s; create a key with `ashlar key create --provision --images POOL`", ashlar.Printable(pool))
	}
}

// pools returns the pools that the key names.
func (c *check) pools() (names []string) {
	for _, id := range c.key.Volumes {
		var v namespace.Volume
		_, err := key.Load(c.tx, key.Volume(id), &v)
		c.fail(err)
		if pool, ok := ashlar.ImagePool(v.Name); ok {
			names = append(names, pool)
		}
	}
	return names
}

// stored returns the value of a record, and whether it exists.
func (c *check) stored(name string) ([]byte, bool) {
	value, exists, err := document.Value(c.tx, name)
	c.fail(err)
	return value, exists
}

func (c *check) putsRecords(m *wire.PutDocuments) {
	c.provisions()
	total, err := document.Total(c.tx)
	c.fail(err)
	for i := 0; i < len(m.Documents) && c.err == nil; i++ {
		d := &m.Documents[i]
		switch f, rest := c.familyOf(d.Name); {
		case f == nil || f.write == nil:
			c.forAdministrators()
		case d.Version == 0 && total >= recordsMax:
			c.refuse(ashlar.NoSpace, "cannot add to the cluster's %d configuration records; delete unused images", total)
		default:
			f.write(c, d, rest)
		}
	}
}

// writesImageTarget checks only the name, from which the gateways derive the target and its image.
func (c *check) writesImageTarget(_ *wire.Document, path string) { c.provisionsIn(path) }

// writesPublishedDirectory checks only the name, because gateways ignore a record that names another volume.
// The volume of a pool's images has files that the key cannot use directly.
func (c *check) writesPublishedDirectory(_ *wire.Document, source string) {
	volume, _, _ := strings.Cut(source, ":")
	if _, ofImages := ashlar.ImagePool(volume); ofImages || !c.hasNamed(volume) {
		c.refuse(ashlar.Permission, "cannot publish a directory of volume %s; create a key with `ashlar key create --provision --volume VOLUME`", ashlar.Printable(volume))
	}
}

func (c *check) cryptsTargetSecret(m *wire.CryptTargetSecret) {
	path, ok := strings.CutPrefix(m.Record, wire.ImageTargetDocuments)
	if !ok {
		c.forAdministrators()
	}
	c.provisionsIn(path)
}

// deletesUnitState lets the key delete the gateways' records of its images. A retry finds none.
func (c *check) deletesUnitState(d *wire.Document, uuid string) {
	if _, exists := c.stored(d.Name); !d.Delete || exists && !c.hasUUID(uuid) {
		c.forAdministrators()
	}
}

func (c *check) getsImageOwner(m *wire.GetImageOwner) {
	if c.provisions(); c.err == nil && !c.hasUUID(m.UUID) {
		c.refuse(ashlar.Permission, "has no access to this image")
	}
}

func (c *check) clonesTogether(m *wire.CloneTogether) {
	c.provisions()
	for _, x := range m.List {
		c.changes(x.Source, x.Parent)
	}
}

// setsQuota reserves the quota of a whole volume for administrators, who limit the key with it.
func (c *check) setsQuota(m *wire.SetQuota) {
	c.provisions()
	c.changes(m.Inode)
	if i := c.inode(m.Inode); i != nil && i.Parent == m.Inode {
		c.refuse(ashlar.Permission, "is not an administrator key, so it cannot change the quota of a whole volume; set the quota on a directory")
	}
}
