package rights

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Gateways, backups and administrators act on an image's record with all rights. A record from a
// provisioning key must therefore be readable for them, and refer to nothing outside its pool.

// imageRecord has the fields that a key may write, in the order of package client.
type imageRecord struct {
	Format     int             `json:"format"`
	Pool       string          `json:"pool"`
	Name       string          `json:"name"`
	UUID       string          `json:"uuid"`
	Size       uint64          `json:"size"`
	BlockSize  uint32          `json:"block_size"`
	Created    time.Time       `json:"created"`
	Inode      ashlar.Inode    `json:"inode"`
	Parent     string          `json:"parent,omitempty"`
	ParentUUID string          `json:"parent_uuid,omitempty"`
	Snapshots  []imageSnapshot `json:"snapshots,omitempty"`
	Limits     imageLimits     `json:"limits,omitzero"`
	Importing  string          `json:"importing,omitempty"`
	Checkpoint string          `json:"checkpoint,omitempty"`
}

type imageLimits struct {
	IOPS      uint64 `json:"iops,omitempty"`
	Bandwidth uint64 `json:"bandwidth,omitempty"`
	BurstMS   uint64 `json:"burst_ms,omitempty"`
}

// valid has the rules of admin.IOLimits. Other limits would make the exported configuration invalid.
func (l imageLimits) valid() bool {
	return l.IOPS <= 1e9 && l.Bandwidth <= 1<<50 && l.BurstMS <= 3600*1000 && (l.BurstMS == 0 || l.IOPS+l.Bandwidth > 0)
}

type imageSnapshot struct {
	Name     string       `json:"name"`
	UUID     string       `json:"uuid"`
	Size     uint64       `json:"size"`
	Created  time.Time    `json:"created"`
	Inode    ashlar.Inode `json:"inode"`
	Origin   string       `json:"origin,omitempty"`
	Schedule string       `json:"schedule,omitempty"`
}

var (
	imageNamePattern = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)
	uuidPattern      = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
)

// parts returns the image itself and its snapshots.
func (r *imageRecord) parts() []imageSnapshot {
	return append([]imageSnapshot{{Name: r.Name, UUID: r.UUID, Size: r.Size, Inode: r.Inode}}, r.Snapshots...)
}

// parseImageRecord accepts only the encoding that package client writes. Readers could disagree about
// any other, such as one with a repeated field.
func parseImageRecord(value []byte) (r imageRecord, ok bool) {
	if json.Unmarshal(value, &r) != nil || r.Format != 1 || !r.Limits.valid() || r.BlockSize != 512 && r.BlockSize != 4096 {
		return r, false
	}
	for _, p := range r.parts() {
		if !imageNamePattern.MatchString(p.Name) || !uuidPattern.MatchString(p.UUID) ||
			p.Size == 0 || p.Size > ashlar.ImageSizeMax || p.Size%uint64(r.BlockSize) != 0 {
			return r, false
		}
	}
	canonical, err := json.Marshal(&r)
	return r, err == nil && bytes.Equal(canonical, value)
}

// storedImage returns the fields that it can read of a record.
func (c *check) storedImage(name string) (r imageRecord) {
	value, _ := c.stored(name)
	_ = json.Unmarshal(value, &r) // a missing field permits nothing
	return r
}

// describesImage checks a record for a pool of the key, and returns it.
func (c *check) describesImage(pool string, value []byte) imageRecord {
	r, ok := parseImageRecord(value)
	if !ok || r.Pool != pool {
		c.refuse(ashlar.Permission, "cannot write an invalid image record; if the client is newer than the masters, upgrade them")
		return r
	}
	old := c.storedImage(ashlar.ImageDocument(pool, r.Name))
	known := old.parts()
	for _, p := range r.parts() {
		if slices.ContainsFunc(known, func(k imageSnapshot) bool { return k.UUID == p.UUID && k.Inode == p.Inode }) {
			continue
		}
		in, hidden := c.imagePool(p.Inode)
		if !hidden || in != pool || c.inode(p.Inode).Attr.Type != ashlar.TypeFile || !wire.ImageUUIDHasTag(p.UUID, pool) && !c.uuidsOf(pool)[p.UUID] {
			c.refuse(ashlar.Permission, "cannot give image %s/%s a file or UUID from outside its pool; if the client is older than the masters, upgrade it", pool, r.Name)
		}
	}
	return r
}

func (c *check) writesImage(d *wire.Document, path string) {
	if c.provisionsIn(path); c.err != nil {
		return
	}
	if d.Delete {
		c.keepsLUNs(path, nil)
		return
	}
	pool, name, _ := strings.Cut(path, "/")
	r := c.describesImage(pool, d.Value)
	if r.Name != name {
		c.refuse(ashlar.Permission, "cannot store the record of an image under another name")
	}
	var dropped []string
	for _, s := range c.storedImage(d.Name).Snapshots {
		if !slices.ContainsFunc(r.Snapshots, func(k imageSnapshot) bool { return k.Name == s.Name }) {
			dropped = append(dropped, s.Name)
		}
	}
	if len(dropped) > 0 {
		c.keepsLUNs(path, dropped)
	}
}

// keepsLUNs refuses to take snapshots, or with nil the whole image, from an administrator's target.
// Other clients check that themselves, but the key cannot read those targets.
func (c *check) keepsLUNs(path string, snapshots []string) {
	for d := range c.records(targets) {
		var t struct{ LUNs []struct{ Source string } }
		if !bytes.Contains(d.Value, []byte(path)) || json.Unmarshal(d.Value, &t) != nil {
			continue
		}
		for _, l := range t.LUNs {
			if image, snapshot, _ := strings.Cut(l.Source, "@"); image == path && (snapshots == nil || slices.Contains(snapshots, snapshot)) {
				c.refuse(ashlar.Busy, "cannot delete or rename %s, because it is in use as a LUN; ask an administrator to remove the LUN", l.Source)
			}
		}
	}
}

// setsXattr also checks the record that goes into the trash with an image, because a restore writes it back.
func (c *check) setsXattr(m *wire.SetXattr) {
	c.changes(m.Inode)
	if m.Name != wire.TrashImageXattr || !c.key.Provisions() || uuidPattern.Match(m.Value) { // a snapshot has its image's UUID
		return
	}
	if pool, hidden := c.imagePool(m.Inode); hidden {
		c.describesImage(pool, m.Value)
	}
}

// uuidsOf returns the UUIDs of the images and snapshots of a pool. It reads all their records.
func (c *check) uuidsOf(pool string) map[string]bool {
	if c.uuids == nil {
		c.uuids = map[string]map[string]bool{}
	}
	if c.uuids[pool] == nil {
		c.uuids[pool] = map[string]bool{}
		for d := range c.records(ashlar.ImageDocument(pool, "")) {
			if r := new(imageRecord); json.Unmarshal(d.Value, r) == nil {
				for _, p := range r.parts() {
					c.uuids[pool][p.UUID] = true
				}
			}
		}
	}
	return c.uuids[pool]
}
