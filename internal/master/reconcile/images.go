package reconcile

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// image has the fields of an image's description that a run needs. docs/internals/format/image.md
// has the format.
type image struct {
	UUID      string       `json:"uuid"`
	Inode     ashlar.Inode `json:"inode"`
	Size      uint64       `json:"size"`
	BlockSize uint64       `json:"block_size"`

	document string
}

// indexImages reads the descriptions of all images. It skips those that no client could open.
func (r *Run) indexImages() {
	lo, hi := key.DocumentRange("image/")
	r.each(r.Meta, lo, hi, func(k, v []byte) {
		var doc key.DocumentRecord
		r.check(key.Decode(v, &doc))
		var im image
		if json.Unmarshal(doc.Value, &im) == nil && im.BlockSize != 0 {
			im.document, _ = key.DocumentName(k)
			r.imageOf[im.Inode] = im
		}
	})
}

// growImage enlarges the image that a file belongs to, if the file is larger. Otherwise the next
// resize would discard the data after the image's old end. It returns the size that the file needs.
func (r *Run) growImage(ino ashlar.Inode, size uint64) uint64 {
	im, ok := r.imageOf[ino]
	if !ok || size <= im.Size {
		return size
	}
	size = (size + im.BlockSize - 1) / im.BlockSize * im.BlockSize
	r.check(r.storeImageSize(im.document, size))
	return size
}

// storeImageSize changes the size in an image's description, and keeps all other fields.
func (r *Run) storeImageSize(name string, size uint64) error {
	var doc key.DocumentRecord
	if _, err := key.Load(r.Meta, key.Document(name), &doc); err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(doc.Value, &fields); err != nil {
		return err
	}
	fields["size"] = strconv.AppendUint(nil, size, 10)
	value, err := json.Marshal(fields)
	if err != nil || len(value) > wire.DocumentMax { // a full record must not fail the restore
		return err
	}
	_, _, _, err = document.Evaluate(r.Meta, &wire.PutDocuments{Documents: []wire.Document{{Name: name, Version: doc.Version, Value: value}}}, wire.LatestCapability)
	return err
}

// imageName returns the name of the description for the path of an image's file, or "" for any other path.
func imageName(path string) string {
	volume, file, _ := strings.Cut(path, ":/")
	pool, ok := ashlar.ImagePool(volume)
	if uuid := strings.LastIndexByte(file, '.'); ok && uuid > 0 {
		return ashlar.ImageDocument(pool, file[:uuid])
	}
	return ""
}

// rolledBackImage returns the UUID of the image whose rollback has created the file with a path, or "".
func rolledBackImage(path string) string {
	uuid, _, ok := strings.Cut(path[strings.LastIndexByte(path, '.')+1:], "+")
	if !ok || imageName(path) == "" {
		return ""
	}
	return uuid
}

// rolledBackTop returns the top layer of the newest file that a rollback has given to an image, or 0. The
// image's old file may still exist, because the trash keeps it.
func (r *Run) rolledBackTop(i *namespace.Inode) ashlar.LayerID {
	return r.topOf(r.rollbacks[r.imageOf[i.Attr.Inode].UUID])
}

// namesakeTop returns the top layer of the newest file with the name of an image, or 0. It finds a rollback
// by a client before 0.16.0, which records only that name and deletes the old file.
func (r *Run) namesakeTop(i *namespace.Inode) ashlar.LayerID {
	return r.topOf(r.newImages[r.imageOf[i.Attr.Inode].document])
}

// topOf returns the top layer of a file that the metadata lacks, or 0.
func (r *Run) topOf(ino ashlar.Inode) ashlar.LayerID {
	if ino == 0 {
		return 0
	}
	for _, id := range slices.Backward(r.linked(ownerTable, uint64(ino))) {
		if top := r.follow(id, ino, true); top != 0 {
			return top
		}
	}
	return 0
}
