package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// KeyOwnerMax is the length of the longest owner of a key, in bytes.
const KeyOwnerMax = 128

// expiryYearMax is the last year that nanoseconds since 1970 cover completely.
const expiryYearMax = 2261

// checkKeyDetails validates the owner and the expiry of a key.
func checkKeyDetails(name, owner string, expires time.Time) error {
	switch {
	case len(owner) > KeyOwnerMax || !utf8.ValidString(owner) || strings.ContainsFunc(owner, unicode.IsControl):
		return ashlar.E("key", ashlar.Invalid, name, fmt.Errorf("the owner must be one line of at most %d bytes", KeyOwnerMax))
	case !expires.IsZero() && (expires.Unix() <= 0 || expires.Year() > expiryYearMax):
		return ashlar.E("key", ashlar.Invalid, name, fmt.Errorf("the expiry must be between the years 1970 and %d", expiryYearMax))
	}
	return nil
}

// checkNotExpired refuses a new expiry that has passed.
func checkNotExpired(name string, expires time.Time) error {
	if !expires.IsZero() && !expires.After(time.Now()) {
		return ashlar.E("key", ashlar.Invalid, name, errors.New("the expiry must be in the future"))
	}
	return nil
}

// timeOrZero converts nanoseconds since 1970, where 0 means never.
func timeOrZero(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

func parseKeyID(op, name, id string) (wire.KeyID, error) {
	number, err := strconv.ParseUint(id, 16, 64)
	if err != nil {
		return 0, ashlar.E(op, ashlar.Invalid, name, errors.New("the ID is not a hexadecimal number"))
	}
	return wire.KeyID(number), nil
}

// SetKeyDetails replaces the owner and the expiry of the client key with a [Key.ID]. The zero time removes
// the expiry. For an S3 key, use [Conn.ChangeS3Key].
func (c *Conn) SetKeyDetails(ctx context.Context, id, owner string, expires time.Time) error {
	number, err := parseKeyID("change key", id, id)
	if err = cmp.Or(err, checkKeyDetails(id, owner, expires)); err != nil {
		return err
	}
	m := &wire.SetKeyDetails{ID: number, Owner: owner}
	if !expires.IsZero() {
		m.Expires = expires.UnixNano()
	}
	return c.wire().Call(ctx, m, nil)
}

// keyDetails returns the leader's details of the keys of all kinds.
func (c *Conn) keyDetails(ctx context.Context) (map[wire.KeyRef]wire.KeyDetails, error) {
	all := map[wire.KeyRef]wire.KeyDetails{}
	for q, more := new(wire.ListKeyDetails), true; more; {
		var page wire.KeyDetailsPage
		if err := c.wire().Call(ctx, q, &page); err != nil {
			return nil, err
		}
		for _, d := range page.Keys {
			all[d.Key], q.After = d, d.Key
		}
		more = page.More
	}
	return all, nil
}

// S3KeyUses returns the time of each S3 key's last use, by access key. It omits the keys that were never used.
// The times are as exact as [Key.LastUsed].
func (c *Conn) S3KeyUses(ctx context.Context) (map[string]time.Time, error) {
	details, err := c.keyDetails(ctx)
	uses := map[string]time.Time{}
	for ref, d := range details {
		if accessKey, ok := strings.CutPrefix(string(ref), string(wire.S3KeyRef(""))); ok {
			uses[accessKey] = timeOrZero(d.LastUsed)
		}
	}
	return uses, err
}

// ExpiringKeys lists the unrevoked keys of all kinds that expire before a time. Of an S3 key, it returns only
// Name, ID, Owner, Expires and LastUsed.
func (c *Conn) ExpiringKeys(ctx context.Context, before time.Time) (keys []Key, _ error) {
	due := func(expires time.Time) bool { return !expires.IsZero() && expires.Before(before) }
	details, err := c.keyDetails(ctx)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(details)), func(d wire.KeyDetails) bool { return due(timeOrZero(d.Expires)) }) {
		if keys, err = c.Keys(ctx); err != nil {
			return nil, err
		}
		keys = slices.DeleteFunc(keys, func(k Key) bool { return !k.Revoked.IsZero() || !due(k.Expires) })
	}
	s3Keys, _, err := ReadS3Keys(ctx, c)
	for _, k := range s3Keys {
		if due(k.Expires) {
			keys = append(keys, Key{Name: k.Name, ID: k.AccessKey, Owner: k.Owner, Expires: k.Expires, LastUsed: timeOrZero(details[wire.S3KeyRef(k.AccessKey)].LastUsed)})
		}
	}
	return keys, err
}
