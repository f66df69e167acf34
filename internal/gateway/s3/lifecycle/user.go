package lifecycle

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// Rules apply with the file permissions of the user who has set them. The stored document names that user in
// a final comment.

const (
	userComment  = "<!--apply as "
	ownerComment = userComment + "owner-->"
	idsComment   = userComment + "%d:%d-->"
)

// User is the identity with which rules apply. The masters give user 0 no privileges in a rule.
type User struct {
	Cred    ashlar.Cred
	AsOwner bool // act as the owner of the bucket's directory instead
}

// Stored returns the document to store for rules that a user has set.
func (c *Config) Stored(u User) string {
	if u.AsOwner {
		return string(c.text) + ownerComment
	}
	return string(c.text) + fmt.Sprintf(idsComment, u.Cred.UID, u.Cred.GID)
}

// Split is the inverse of [Config.Stored]. Rules that name no user apply as the owner of the bucket's directory.
func Split(stored string) (rules []byte, u User) {
	i := strings.LastIndex(stored, userComment)
	if i < 0 {
		return []byte(stored), User{AsOwner: true}
	}
	if u.AsOwner = stored[i:] == ownerComment; !u.AsOwner {
		if _, err := fmt.Sscanf(stored[i:], idsComment, &u.Cred.UID, &u.Cred.GID); err != nil {
			u.Cred = ashlar.Cred{UID: ashlar.Nobody, GID: ashlar.Nobody}
		}
	}
	return []byte(stored[:i]), u
}
