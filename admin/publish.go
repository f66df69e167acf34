package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// PublishOptions holds the options of [Conn.PublishImage].
type PublishOptions struct {
	Initiator string // iSCSI name of the only initiator that may log in
	ReadOnly  bool   // reject writes
}

// ImageLogin tells an initiator how to use a published image.
type ImageLogin struct {
	Target string // iSCSI name, which depends only on the name of the image
	LUN    uint8  // number of the logical unit
	WWID   string // identity of the disk, as in /dev/disk/by-id/scsi-WWID
	User   string // CHAP name
	Secret string // CHAP secret, which is new for each publication
}

// PublishedImage describes an image that [Conn.PublishImage] has published.
type PublishedImage struct {
	Image     string `json:"image"`     // POOL/NAME
	Target    string `json:"target"`    // iSCSI name of the target
	Initiator string `json:"initiator"` // iSCSI name of the initiator
	ReadOnly  bool   `json:"read_only"` // the target rejects writes
	Revoked   bool   `json:"revoked"`   // Conn.UnpublishImage has started but not finished
}

// PublishImage gives the image [POOL/]NAME an iSCSI target for one initiator. The initiator can log
// in at once through any gateway, with one session at a time. Discovery and [TargetStore] do not
// list the target. A provisioning key suffices, and the cost does not depend on the number of targets.
//
// A repeated call returns the same result, or fails with [ashlar.Exist] if ReadOnly differs.
// PublishImage fails with [ashlar.Busy] until an earlier publication is completely removed.
func (c *Conn) PublishImage(ctx context.Context, image string, o PublishOptions) (*ImageLogin, error) {
	src, err := parseWholeImage(image)
	if err != nil {
		return nil, err
	}
	want := &state.Publication{Image: src.String(), ReadOnly: o.ReadOnly}
	if want.Initiator, err = ParseInitiatorName(o.Initiator); err != nil {
		return nil, err
	}
	if want.UUID, err = c.imageUUID(ctx, src); err != nil {
		return nil, err
	}
	secret := []byte(rand.Text())
	if want.Encrypted, err = c.wire().EncryptTargetSecret(ctx, state.PublicationDocument(want.Image), secret); err != nil {
		return nil, err
	}
	if err = want.Put(ctx, c); errors.Is(err, ashlar.Exist) {
		secret, err = c.publishedSecret(ctx, want)
	}
	if err != nil {
		return nil, err
	}
	return &ImageLogin{
		Target: state.PublishedTarget(want.Image), WWID: UnitWWID(&LUN{}, UnitID(ashlar.ClusterID{}, want.Identity())),
		User: want.UUID, Secret: string(secret),
	}, nil
}

func parseWholeImage(name string) (Source, error) {
	if strings.ContainsAny(name, ":@") {
		return Source{}, ashlar.E("image", ashlar.Invalid, name, errors.New("expected [POOL/]NAME; a file or snapshot cannot be published"))
	}
	return ParseSource(FullSource(name))
}

func (c *Conn) imageUUID(ctx context.Context, src Source) (string, error) {
	d, err := state.Find(ctx, c, ashlar.ImageDocument(src.Pool, src.Image))
	if err != nil {
		return "", err
	}
	if d.Version == 0 {
		return "", ashlar.E("image", ashlar.NotExist, src.String(), nil)
	}
	var image struct {
		UUID string `json:"uuid"`
	}
	err = state.Decode(d, &image)
	return image.UUID, err
}

// publishedSecret returns the CHAP secret of the stored publication, if that matches want.
func (c *Conn) publishedSecret(ctx context.Context, want *state.Publication) ([]byte, error) {
	p, err := state.FindPublication(ctx, c, want.Image)
	switch {
	case err != nil:
		return nil, err
	case p.Revoked || p.UUID != want.UUID:
		err = ashlar.E("publish image", ashlar.Busy, p.Image, errors.New("an earlier publication is not completely removed"))
	case p.Initiator != want.Initiator:
		err = ashlar.E("publish image", ashlar.Busy, p.Image, errors.New("the image is published to "+p.Initiator))
	case p.ReadOnly != want.ReadOnly:
		err = ashlar.E("publish image", ashlar.Exist, p.Image, errors.New("the image is published with a different read-only setting"))
	default:
		return c.wire().DecryptTargetSecret(ctx, state.PublicationDocument(p.Image), p.Encrypted)
	}
	return nil, cmderr.Hintf(err, "`ashlar target published remove %s` disconnects its initiator", p.Image)
}

// UnpublishImage reverses [Conn.PublishImage] and fences the initiator. When it succeeds, no gateway
// can apply another write of that initiator, not even a paused gateway that resumes later. Repeat
// the call after an error.
//
// It does nothing if the image is not published to the initiator. An empty name matches any initiator.
func (c *Conn) UnpublishImage(ctx context.Context, image, initiator string) error {
	src, err := parseWholeImage(image)
	if err != nil {
		return err
	}
	p, err := state.FindPublication(ctx, c, src.String())
	if err != nil || initiator != "" && p.Initiator != strings.ToLower(initiator) {
		return err
	}
	for first := p; p.Version != 0 && p.Is(first); { // a later publication stays
		if !p.Revoked {
			p.Revoked = true
			err = p.Put(ctx, c)
		} else if err = c.awaitFence(ctx, p); err == nil {
			err = c.PutDocuments(ctx, ashlar.Document{Name: state.PublicationDocument(p.Image), Version: p.Version})
		}
		if err != nil && !errors.Is(err, ashlar.Conflict) {
			return err
		}
		if p, err = state.FindPublication(ctx, c, p.Image); err != nil {
			return err
		}
	}
	return nil
}

// awaitFence waits until no gateway holds the lock of a revoked publication. The masters release the
// lock of an unresponsive gateway only after the chunkservers reject its writes (I-7).
func (c *Conn) awaitFence(ctx context.Context, p *state.Publication) error {
	for wait := 5 * time.Millisecond; ; wait = min(2*wait, pollInterval) {
		if free, err := c.lockIsFree(ctx, p.Lock()); free || err != nil {
			return err
		}
		if !clock.Sleep(ctx, clock.Real, wait) {
			err := ashlar.E("unpublish image", ashlar.Timeout, p.Image, fmt.Errorf("a gateway may still apply the writes of %s", p.Initiator))
			return cmderr.Hintf(err, "check `ashlar status`, and try again")
		}
	}
}

// lockIsFree tries to acquire a named lock, and releases it. It ignores a cancellation, which could leave the lock held.
func (c *Conn) lockIsFree(ctx context.Context, name string) (bool, error) {
	set := func(mode wire.LockMode) (bool, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminconn.DefaultTimeout)
		defer cancel()
		var r wire.NameReply
		err := c.wire().Do(ctx, &wire.SetName{Name: name, Holder: 1, Mode: mode}, &r)
		return r.Granted, err
	}
	free, err := set(wire.EX)
	if err == nil && !free {
		return false, nil
	}
	_, released := set(wire.NoLock)
	return free, cmp.Or(err, released)
}

// PublishedImages lists the published images of a pool, or of all pools if pool is empty.
func (c *Conn) PublishedImages(ctx context.Context, pool string) ([]PublishedImage, error) {
	prefix := wire.ImageTargetDocuments
	if pool != "" {
		prefix += pool + "/"
	}
	docs, _, err := c.Documents(ctx, prefix)
	out := make([]PublishedImage, len(docs))
	for i, d := range docs {
		p := state.DecodePublication(d)
		out[i] = PublishedImage{Image: p.Image, Target: state.PublishedTarget(p.Image), Initiator: p.Initiator, ReadOnly: p.ReadOnly, Revoked: p.Revoked}
	}
	return out, err
}
