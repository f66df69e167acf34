package filescan

import (
	"encoding/json"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/report"
)

// imageDocuments begins the names of the configuration records that describe images: see ashlar.ImageDocument.
const imageDocuments = "image/"

// ImageFiles is the part of an image's configuration record that names its files.
type ImageFiles struct {
	Name      string `json:"-"` // POOL/NAME
	Inode     ashlar.Inode
	Snapshots []struct {
		Name  string
		Inode ashlar.Inode
		Size  uint64
	}
	Size uint64
}

// Images returns the files of all images.
func Images(tx key.Tx) (all []*ImageFiles, err error) {
	lo, hi := key.DocumentRange(imageDocuments)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var image *ImageFiles
		if image, err = decodeImage(k, v); image != nil {
			all = append(all, image)
		}
		return err == nil
	})
	return all, err
}

// decodeImage decodes the configuration record of an image. It returns nil if no client can open the image.
func decodeImage(k, v []byte) (*ImageFiles, error) {
	var doc key.DocumentRecord
	if err := key.Decode(v, &doc); err != nil {
		return nil, err
	}
	name, _ := key.DocumentName(k)
	image := &ImageFiles{Name: name[len(imageDocuments):]}
	if json.Unmarshal(doc.Value, image) != nil {
		return nil, nil
	}
	return image, nil
}

func (s *fileScan) visitImage(k, v []byte) error {
	image, err := decodeImage(k, v)
	if image == nil {
		return err // its files are listed without a name
	}
	_, err = s.add(image.Inode, report.FileName{Type: report.NameImage, Image: image.Name})
	for _, snap := range image.Snapshots {
		if err == nil {
			_, err = s.add(snap.Inode, report.FileName{Type: report.NameImage, Image: image.Name + "@" + snap.Name})
		}
	}
	return err
}
