package nfs

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
)

// A published directory is an export whose mount path begins with a secret. No listing shows that name.
// Its file handles name the publication instead of the directory, so they end with it. The rules for nested
// exports never lead into a publication, because they would give its access to a client without the secret.

// publicationID identifies a publication in file handles and in the notes of open files. It is never 0.
func publicationID(secret string) uint64 {
	sum := sha256.Sum256([]byte(secret))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// origin names the export in the notes of open files and delegations. No volume has the ID 0.
func (x *export) origin() place {
	if x.publication != 0 {
		return place{0, ashlar.Inode(x.publication)}
	}
	return place{x.volume, x.root}
}

// resolvePublished finds the directories of publications. It omits those that do not exist, and fails if it
// cannot tell. There can be many, so a publication keeps the directory that it had in the previous table.
func resolvePublished(ctx context.Context, list []admin.PublishedDirectory, previous *exports, volume follow.Opener) (found []*export, failure error) {
	for _, p := range list {
		x := &export{Export: p.Export(), publication: publicationID(p.Secret)}
		fs, err := volume(ctx, p.Volume)
		if old := previous.published[x.publication]; old != nil && old.Source() == x.Source() && (old.fs == fs || err != nil && !follow.Gone(err)) {
			x.keepDirectory(old)
			err = nil
		} else if err == nil {
			err = x.resolve(ctx, fs, nil)
		}
		switch {
		case err == nil:
			found = append(found, x)
		case !follow.Gone(err) && !errors.Is(err, ashlar.NameTooLong) && !errors.Is(err, ashlar.Invalid):
			failure = ashlar.E("publish directory", ashlar.KindOf(err), x.Source(), err)
		}
	}
	return found, failure
}

// publish adds publications to a table that is not in use yet. None of them can hide a path that exists.
func (t *exports) publish(list []*export) {
	for _, x := range list {
		secret := mountNames(x.Mount)[0]
		if t.top.children[secret] == nil && t.published[x.publication] == nil {
			x.at = t.mountPoint(x.Mount)
			x.at.export, t.published[x.publication] = x, x
			t.top.children[secret].unlisted = true
		}
	}
}

// isSecret reports whether a clean mount path begins with the secret of a publication.
func (t *exports) isSecret(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	p := t.top.children[first]
	return p != nil && p.unlisted
}

// findPublished returns the inode that a file handle of a publication names.
func (c *request) findPublished(id uint64, volume ashlar.VolumeID, ino ashlar.Inode, gen uint32) (node, status) {
	x := c.exports.published[id]
	if x == nil || x.volume != volume {
		return node{}, c.exports.missing()
	}
	return c.within(x, x.root, ino, gen)
}
