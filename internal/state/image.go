package state

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// ImageOwnerDocuments starts the names of the documents owner/UUID, each of which holds an
// ImageOwner.
const ImageOwnerDocuments = "owner/"

// ImageOwner records which gateway owns the image or file behind a logical unit. The image's lock
// decides the ownership. The record only tells other gateways where to forward commands.
type ImageOwner struct {
	Source string `json:"source"` // name of the image when the record was written
	// Gateway owns the image, or is asked to take it if Life is 0. Empty is no gateway.
	Gateway string `json:"gateway"`
	// Session is the session in which Gateway took the image.
	Session uint64 `json:"life"`
	// Wanted is the preferred gateway. If it is empty, the gateways balance the images.
	Wanted string `json:"wanted,omitempty"`
	// Followed means that the initiators' traffic chose Wanted, and may change it.
	Followed bool `json:"followed,omitempty"`
	// Since is when Gateway took the image or the traffic last chose, in Unix seconds.
	Since int64 `json:"since,omitempty"`
	// Returned is when the gateways last resumed balancing after such a choice, in Unix seconds.
	Returned int64 `json:"returned,omitempty"`
	// Size is the size of the image as Gateway knows it, for gateways that have not opened it.
	Size uint64 `json:"size,omitempty"`
}

// ImageOwners returns the records by UUID, and their revision.
func ImageOwners(ctx context.Context, docs ashlar.DocumentReader) (map[string]ImageOwner, uint64, error) {
	list, revision, err := docs.Documents(ctx, ImageOwnerDocuments)
	if err != nil {
		return nil, 0, err
	}
	out := make(map[string]ImageOwner, len(list))
	for _, d := range list {
		var o ImageOwner
		if err := json.Unmarshal(d.Value, &o); err != nil {
			return nil, 0, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
		}
		out[strings.TrimPrefix(d.Name, ImageOwnerDocuments)] = o
	}
	return out, revision, nil
}

// ReadDelegationMax is how long gateways may still read an image directly after its owner has released
// it. The next owner ensures that they read current data in that time.
const ReadDelegationMax = time.Second

// ChangeImageOwner edits the record of an image. It may call change more than once.
func ChangeImageOwner(ctx context.Context, docs ashlar.DocumentStore, uuid string, change func(*ImageOwner)) error {
	return Change(ctx, docs, ImageOwnerDocuments+uuid, change)
}

// UnitDocuments starts the names of the documents in which logical units keep the state that
// outlives a gateway. The rest of a name is the unit's key (admin.Target.UnitKey). Package scsi
// defines the contents.
const UnitDocuments = "lun/"

// DefaultPool is the pool of an image whose name has none.
const DefaultPool = "default"
