package state

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// ImageOwnerDocuments begins the names of the documents that say which gateway has
// an image or file that logical units are made of:
//
//	owner/UUID   an ImageOwner
const ImageOwnerDocuments = "owner/"

// ImageOwner says which gateway has an image. The lock of the image decides, not
// this: it says where to ask.
type ImageOwner struct {
	Source string `json:"source"` // what it was called when that was written
	// Gateway has it, or is to take it if Life is 0; "": nobody. Life is the one in which
	// it took it.
	Gateway string `json:"gateway"`
	Life    uint64 `json:"life"`
	// Wanted is the gateway that should have it whenever it can; "": the gateways
	// share the images out among themselves.
	Wanted string `json:"wanted,omitempty"`
	// Followed: initiators' use has chosen Wanted, and may choose another.
	Followed bool `json:"followed,omitempty"`
	// Since is when Gateway took it, or an initiator last chose, in seconds after 1970.
	Since int64 `json:"since,omitempty"`
	// Returned is when it was last left to the gateways again after initiators had
	// moved it, likewise.
	Returned int64 `json:"returned,omitempty"`
	// Size is what Gateway knows of the size, for those who ask nothing.
	Size uint64 `json:"size,omitempty"`
}

// ImageOwners returns which gateway has which image, by UUID.
func ImageOwners(ctx context.Context, docs ashlar.DocumentReader) (map[string]ImageOwner, uint64, error) {
	list, revision, err := docs.Documents(ctx, ImageOwnerDocuments)
	if err != nil {
		return nil, 0, err
	}
	out := make(map[string]ImageOwner, len(list))
	for _, d := range list {
		var o ImageOwner
		if err := json.Unmarshal(d.Value, &o); err != nil {
			return nil, 0, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
		out[strings.TrimPrefix(d.Name, ImageOwnerDocuments)] = o
	}
	return out, revision, nil
}

// ReadBesideMax is how long gateways may still read the data of an image that the one which
// owned it has given up. Who owns it next sees to it that they read what is written then.
const ReadBesideMax = time.Second

// ChangeImageOwner changes what is said of an image; change may be called more than
// once.
func ChangeImageOwner(ctx context.Context, docs ashlar.DocumentStore, uuid string, change func(*ImageOwner)) error {
	return Change(ctx, docs, ImageOwnerDocuments+uuid, change)
}

// UnitDocuments begins the names of the documents in which logical units keep what
// outlives their gateway, by Target.UnitKey. What is in them is package scsi's.
const UnitDocuments = "lun/"

// DefaultPool is the pool of an image whose name has none.
const DefaultPool = "default"
