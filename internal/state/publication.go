package state

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Publication gives one iSCSI initiator access to one image. A provisioning key can write any value,
// so the image and the target's name follow from the name of the record alone.
type Publication struct {
	Image   string `json:"-"` // POOL/NAME
	Version uint64 `json:"-"` // of the record; 0 if the image is not published

	UUID      string `json:"uuid"` // of the image
	Initiator string `json:"initiator"`
	ReadOnly  bool   `json:"read_only,omitempty"`
	// Encrypted is the encrypted CHAP secret. It is random, so its hash identifies the publication.
	Encrypted []byte `json:"sealed"`
	// FirstHash keeps that identity once a rotation has encrypted the secret again.
	FirstHash []byte `json:"first_hash,omitempty"`
	// Revoked means that the initiator has lost its access, but may not be fenced yet.
	Revoked bool `json:"revoked,omitempty"`
}

// PublicationDocument returns the name of an image's record. The final slash keeps a lookup from
// listing the images with longer names.
func PublicationDocument(image string) string { return wire.ImageTargetDocuments + image + "/" }

// FindPublication reads the record of the image POOL/NAME.
func FindPublication(ctx context.Context, docs ashlar.DocumentReader, image string) (*Publication, error) {
	d, err := Find(ctx, docs, PublicationDocument(image))
	return DecodePublication(d), err
}

// DecodePublication decodes a record. A missing or malformed record counts as revoked.
func DecodePublication(d ashlar.Document) *Publication {
	p := new(Publication)
	if json.Unmarshal(d.Value, p) != nil || p.UUID == "" {
		p.Revoked = true
	}
	p.Image, p.Version = strings.TrimSuffix(strings.TrimPrefix(d.Name, wire.ImageTargetDocuments), "/"), d.Version
	return p
}

// Put writes the record by compare-and-swap.
func (p *Publication) Put(ctx context.Context, docs ashlar.DocumentStore) error {
	value, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return docs.PutDocuments(ctx, ashlar.Document{Name: PublicationDocument(p.Image), Version: p.Version, Value: value})
}

// Lock returns the name of the lock that a gateway holds in shared mode while it can apply the
// initiator's writes. The gateway acquires the lock first, and then checks that p is not revoked.
func (p *Publication) Lock() string {
	pool, _, _ := strings.Cut(p.Image, "/")
	return fmt.Sprintf("%s:iscsi/%.16x", ashlar.ImageVolume(pool), p.hash())
}

// Is reports whether two records of an image are of the same publication.
func (p *Publication) Is(other *Publication) bool { return bytes.Equal(p.hash(), other.hash()) }

func (p *Publication) hash() []byte {
	if len(p.FirstHash) > 0 {
		return p.FirstHash
	}
	return vault.IdentityOf(p.Encrypted)
}

// Identity returns the key of the logical unit's identifiers. It includes the name, so that a forged
// UUID cannot give the unit the identity of a disk in another pool.
func (p *Publication) Identity() string { return p.Image + "/" + p.UUID }

const publishedTargets = "iqn.2026-01.io.github.ashlarfs:image:"

// PublishedTarget returns the iSCSI name under which the image POOL/NAME is published. iSCSI names
// ignore case, so a hexadecimal bit mask of the capital letters follows if there are any.
func PublishedTarget(image string) string {
	var capitals big.Int
	for i, r := range image {
		if r >= 'A' && r <= 'Z' {
			capitals.SetBit(&capitals, i, 1)
		}
	}
	name := publishedTargets + strings.ReplaceAll(strings.ToLower(image), "/", ":")
	if capitals.Sign() != 0 {
		name += ":" + capitals.Text(16)
	}
	return name
}

// PublishedImage is the inverse of PublishedTarget. It returns false for any other name.
func PublishedImage(target string) (image string, ok bool) {
	const nameMax = 223 // RFC 7143 §4.2.7.2
	rest, ok := strings.CutPrefix(target, publishedTargets)
	if !ok || len(target) > nameMax {
		return "", false
	}
	pool, rest, _ := strings.Cut(rest, ":")
	name, mask, _ := strings.Cut(rest, ":")
	b := []byte(pool + "/" + name)
	if capitals, ok := new(big.Int).SetString(mask, 16); ok {
		for i := range b {
			b[i] -= byte(capitals.Bit(i)) * ('a' - 'A')
		}
	}
	return string(b), PublishedTarget(string(b)) == target
}
