package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ImageInfo describes an image, which is a thinly provisioned block device.
type ImageInfo struct {
	Pool      string    `json:"pool"`       // pool that stores the data
	Name      string    `json:"name"`       // unique in the pool
	UUID      string    `json:"uuid"`       // survives every change of name, size and owner
	Size      uint64    `json:"size"`       // in bytes
	BlockSize uint32    `json:"block_size"` // logical block size, 512 or 4096
	Created   time.Time `json:"created"`    // time of creation
	// Inode is the file that holds the data, in the hidden volume of the pool.
	Inode ashlar.Inode `json:"inode"`
	// Parent is the source of a clone, by its name at the time of cloning. Client.ImageParent returns
	// the current name.
	Parent     string          `json:"parent,omitempty"`
	ParentUUID string          `json:"parent_uuid,omitempty"` // UUID of Parent
	Snapshots  []ImageSnapshot `json:"snapshots,omitempty"`   // snapshots of the image
	// Limits throttle the image over iSCSI and NBD. See Client.SetImageLimits.
	Limits admin.IOLimits `json:"limits,omitzero"`
}

// ImageSnapshot is a read-only, point-in-time copy of an image.
type ImageSnapshot struct {
	Name    string       `json:"name"`    // unique among the snapshots of the image
	UUID    string       `json:"uuid"`    // differs from that of the image
	Size    uint64       `json:"size"`    // in bytes
	Created time.Time    `json:"created"` // when it was taken
	Inode   ashlar.Inode `json:"inode"`   // the file that holds the data
	// Origin is the UUID of the snapshot from which this one was imported.
	Origin string `json:"origin,omitempty"`
	// Schedule is the ID of the admin.Schedule that took the snapshot and will delete it.
	Schedule string `json:"schedule,omitempty"`
}

// Path returns "POOL/NAME".
func (i *ImageInfo) Path() string { return i.Pool + "/" + i.Name }

// Snapshot returns the snapshot with the given name, or nil if there is none.
func (i *ImageInfo) Snapshot(name string) *ImageSnapshot {
	for k := range i.Snapshots {
		if i.Snapshots[k].Name == name {
			return &i.Snapshots[k]
		}
	}
	return nil
}

// imageFormat is the version of a document that describes an image. One of a
// higher version is refused.
const imageFormat = 1

// imageRecord is the document of an image. It is the image: what it names exists,
// and what no document names is left over and removed (sweepImages).
type imageRecord struct {
	Format int `json:"format"`
	ImageInfo
	// Importing is the UUID of the snapshot, elsewhere, that it is being made by a file
	// of changes.
	Importing string `json:"importing,omitempty"`
	// Checkpoint says how far the import has come. See ImageChanges.
	Checkpoint string `json:"checkpoint,omitempty"`

	version uint64 // of the document
}

func (r *imageRecord) document() (ashlar.Document, error) {
	r.Format = imageFormat
	b, err := json.Marshal(r)
	if err == nil && len(b) > wire.DocumentMax {
		err = ashlar.E("image", ashlar.TooBig, r.Path(), errors.New("the image has too many snapshots to fit in its metadata record; delete a snapshot first"))
	}
	return ashlar.Document{Name: ashlar.ImageDocument(r.Pool, r.Name), Version: r.version, Value: b}, err
}

func decodeImage(d *ashlar.Document) (*imageRecord, error) {
	r := &imageRecord{version: d.Version}
	if err := json.Unmarshal(d.Value, r); err != nil {
		return nil, ashlar.E("image", ashlar.Corrupt, d.Name, err)
	}
	if r.Format > imageFormat {
		return nil, ashlar.E("image", ashlar.Version, d.Name, fmt.Errorf("the image record has format version %d, but this release supports only versions up to %d", r.Format, imageFormat))
	}
	return r, nil
}

// imageName is a name of an image, or of a snapshot, taken apart.
type imageName struct{ pool, name, snapshot string }

func (n imageName) String() string {
	s := n.pool + "/" + n.name
	if n.snapshot != "" {
		s += "@" + n.snapshot
	}
	return s
}

// parseImage takes [POOL/]NAME[@SNAPSHOT] apart.
func parseImage(s string) (n imageName, err error) {
	n.pool, n.name = state.DefaultPool, s
	if i := strings.LastIndexByte(s, '/'); i >= 0 {
		n.pool, n.name = s[:i], s[i+1:]
	}
	name, snapshot, cut := strings.Cut(n.name, "@")
	n.name, n.snapshot = name, snapshot
	if n.pool == "" || !imageWord(name) || cut && !imageWord(snapshot) {
		return n, ashlar.E("image", ashlar.Invalid, s, errors.New("expected [POOL/]NAME or [POOL/]NAME@SNAPSHOT, where each name has at most 128 letters, digits, '.', '_' and '-'"))
	}
	return n, nil
}

// imageWordMax is the longest name of an image or snapshot, in bytes.
const imageWordMax = 128

// imageWord tells whether a name needs no quoting anywhere.
func imageWord(s string) bool {
	if s == "" || len(s) > imageWordMax {
		return false
	}
	for k := range len(s) {
		b := s[k]
		alnum := b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9'
		if !alnum && (k == 0 || b != '.' && b != '_' && b != '-') {
			return false
		}
	}
	return true
}

// parseWhole is parseImage for an image, not a snapshot.
func parseWhole(s string) (imageName, error) {
	n, err := parseImage(s)
	if err == nil && n.snapshot != "" {
		err = ashlar.E("image", ashlar.Invalid, s, errors.New("expected an image, but this name refers to a snapshot"))
	}
	return n, err
}

func (c *Client) imageRecord(ctx context.Context, n imageName) (*imageRecord, error) {
	d, err := c.Document(ctx, ashlar.ImageDocument(n.pool, n.name))
	if err != nil {
		return nil, err
	}
	if d.Version == 0 {
		return nil, ashlar.E("image", ashlar.NotExist, n.pool+"/"+n.name, nil)
	}
	return decodeImage(&d)
}

func (c *Client) imageRecords(ctx context.Context, prefix string) ([]*imageRecord, uint64, error) {
	docs, revision, err := c.Documents(ctx, prefix)
	if err != nil {
		return nil, 0, err
	}
	out := make([]*imageRecord, 0, len(docs))
	for k := range docs {
		r, err := decodeImage(&docs[k])
		if err != nil {
			return nil, 0, err
		}
		out = append(out, r)
	}
	return out, revision, nil
}

// Images lists the images of a pool, or of all pools if pool is empty.
func (c *Client) Images(ctx context.Context, pool string) ([]ImageInfo, error) {
	prefix := imageDocuments
	if pool != "" {
		prefix = ashlar.ImageDocument(pool, "")
	}
	all, _, err := c.imageRecords(ctx, prefix)
	if err != nil {
		return nil, err
	}
	out := make([]ImageInfo, 0, len(all))
	for _, r := range all {
		out = append(out, r.ImageInfo)
	}
	return out, nil
}

// ImageSpace is the capacity of a pool for images, in usable bytes: raw bytes divided by replicas.
type ImageSpace struct {
	Pool  string `json:"pool"`  // name of the pool
	Total uint64 `json:"total"` // capacity
	Free  uint64 `json:"free"`  // free space
	Size  uint64 `json:"size"`  // provisioned size of all images and snapshots, which may exceed Total
}

// ImageSpace returns the capacity and usage of a pool for images. The pool must contain images or
// have contained some before.
func (c *Client) ImageSpace(ctx context.Context, pool string) (*ImageSpace, error) {
	r, err := c.statImageVolume(ctx, pool)
	if err != nil {
		return nil, err
	}
	return &ImageSpace{Pool: pool, Total: r.Total, Free: r.Free, Size: r.Used}, nil
}

func (c *Client) statImageVolume(ctx context.Context, pool string) (*wire.StatFSReply, error) {
	var v wire.VolumeReply
	if err := c.do(ctx, &wire.FindVolume{Name: ashlar.ImageVolume(pool)}, &v); err != nil {
		return nil, err
	}
	var r wire.StatFSReply
	err := c.do(ctx, &wire.StatFS{Inode: v.Root}, &r)
	return &r, err
}

// imageDocuments begins the names of the documents of all images.
const imageDocuments = "image/"

// Image returns the description of an image. The name is "POOL/NAME", or "NAME" for the default
// pool.
func (c *Client) Image(ctx context.Context, name string) (*ImageInfo, error) {
	n, err := parseImage(name)
	if err != nil {
		return nil, err
	}
	r, err := c.imageRecord(ctx, n)
	if err != nil {
		return nil, err
	}
	if n.snapshot != "" && r.Snapshot(n.snapshot) == nil {
		return nil, ashlar.E("image", ashlar.NotExist, n.String(), nil)
	}
	return &r.ImageInfo, nil
}

// ImageParent returns the current name of the image or snapshot from which i was cloned. It returns
// "" if i is not a clone or if the parent was deleted.
func (c *Client) ImageParent(ctx context.Context, i *ImageInfo) (string, error) {
	if i.ParentUUID == "" {
		return i.Parent, nil
	}
	all, err := c.Images(ctx, i.Pool)
	for k := range all {
		if all[k].UUID == i.ParentUUID {
			return all[k].Path(), nil
		}
		for _, s := range all[k].Snapshots {
			if s.UUID == i.ParentUUID {
				return all[k].Path() + "@" + s.Name, nil
			}
		}
	}
	return "", err
}

// newUUID returns a random UUID with the tag of a pool.
func newUUID(pool string) string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return wire.TagImageUUID(formatUUID(b, 4), pool)
}

func formatUUID(b [16]byte, version byte) string {
	b[6], b[8] = b[6]&0x0f|version<<4, b[8]&0x3f|0x80
	h := hex.EncodeToString(b[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}
