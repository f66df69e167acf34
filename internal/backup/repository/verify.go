package repository

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// VerifyOptions holds the options of [Repository.Verify].
type VerifyOptions struct {
	ID         string         // a backup to verify with those that it depends on; empty for all
	Identities []age.Identity // private keys; without them only the checksums are compared
	Progress   func(Progress) // may be nil; only Stored is set
	// Select, unless nil, chooses the segments to read. Of the others, only the presence and size are checked.
	Select func(object string, archived bool) bool
}

// KeyError lists the backups that a verification could not decrypt. Their checksums were compared.
type KeyError struct {
	Backups []Backup // oldest first
	Total   int      // the number of backups in the verification
}

// Error counts the backups.
func (e *KeyError) Error() string {
	return fmt.Sprintf("cannot verify the contents of %d of %d backups, because they are encrypted for another key; only their checksums were compared", len(e.Backups), e.Total)
}

// Unwrap makes the error match [ashlar.Auth].
func (e *KeyError) Unwrap() error { return ashlar.Auth }

// Verify reads backups and returns every object that is missing or damaged. If some backups need
// another key, it verifies all others and also returns a [KeyError]. Any other error means that the
// verification could not finish.
func (r *Repository) Verify(ctx context.Context, o VerifyOptions) ([]Damage, error) {
	c, err := r.load(ctx)
	if err != nil {
		return nil, err
	}
	var found []Damage
	note := func(err error) error {
		d, ok := errors.AsType[*Damage](err)
		if !ok {
			return err
		}
		if !slices.Contains(found, *d) {
			found = append(found, *d)
		}
		return nil
	}
	manifests := c.ordered
	if o.ID == "" {
		found = slices.Clone(c.damage)
	} else if manifests, err = c.chain(o.ID); note(err) != nil {
		return nil, err
	}
	var p Progress
	var needKey []Backup
	for _, m := range manifests {
		if _, err := c.chain(m.Backup.ID); note(err) != nil {
			return found, err
		}
		for _, name := range c.manifestCopies(m.Backup.ID) {
			if o.Select != nil && !o.Select(name, c.archived[name]) {
				continue
			}
			if err := note(r.readJSON(ctx, name, new(manifest))); err != nil {
				return found, err
			}
		}
		identities := o.Identities
		for _, s := range m.Segments {
			name := r.name(m.Backup.ID, s.Sum, segmentSuffix)
			if o.Select != nil && c.sizes[name] == s.Size && !o.Select(name, c.archived[name]) {
				continue
			}
			err := note(r.verifySegment(ctx, name, s, identities))
			if errors.Is(err, errOtherKey) {
				needKey, identities = append(needKey, m.Backup), nil
			} else if err != nil {
				return found, err
			}
			if index := r.name(m.Backup.ID, s.IndexSum, indexSuffix); s.IndexCopy && (o.Select == nil || !c.archived[index] || o.Select(index, true)) {
				if _, err := r.readIndexCopy(ctx, m.Backup.ID, s); note(err) != nil {
					return found, err
				}
			}
			if p.Stored += uint64(s.Size); o.Progress != nil {
				o.Progress(p)
			}
		}
	}
	if len(needKey) > 0 {
		return found, &KeyError{needKey, len(manifests)}
	}
	return found, nil
}

// CheckReadable reads the manifest of one backup. It fails if the store accepts objects, but returns none.
func (r *Repository) CheckReadable(ctx context.Context, id string) error {
	objects, err := r.store.List(ctx, r.job+"/"+id+"/")
	for _, o := range objects {
		if err == nil && strings.HasSuffix(o.Name, manifestSuffix) {
			_, err = r.store.Read(ctx, o.Name, 0, 1)
		}
	}
	return err
}

func (r *Repository) verifySegment(ctx context.Context, name string, s segment, identities []age.Identity) error {
	b, err := r.read(ctx, name, 0, s.Size+1, s.Sum)
	switch {
	case err != nil:
		return err
	case int64(len(b)) != s.Size || sumOf(b[s.IndexOffset:]) != s.IndexSum:
		return damaged(name, "the segment does not match its manifest")
	case len(identities) == 0:
		return nil
	}
	index, err := decrypt(name, b[s.IndexOffset:], identities)
	if err != nil {
		return err
	}
	blocks, err := decodeIndex(name, index, func(*stream.Record, location) error { return nil })
	if err != nil {
		return err
	}
	for _, block := range blocks {
		start, end := int64(block.offset), int64(block.offset)+int64(block.size)
		if end > s.IndexOffset || sha256.Sum256(b[start:end]) != block.sum {
			return damaged(name, "a block does not match the index")
		}
		if _, err := block.open(name, b[start:end], identities); err != nil {
			return err
		}
	}
	return nil
}
