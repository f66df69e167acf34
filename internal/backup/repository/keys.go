package repository

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// Identities are the private keys that decrypt backups.
type Identities = []age.Identity

// opReadKey is the operation in the errors of ParseIdentities.
const opReadKey = "read private key"

// IsWrongKey reports whether an error means that a key file has no key, or not the key of a backup.
func IsWrongKey(err error) bool {
	e, ok := errors.AsType[*ashlar.Error](err)
	return ok && e.Op == opReadKey || errors.Is(err, errOtherKey)
}

// ParseIdentities reads a key file in the format of age-keygen. It ignores other text, such as the title
// that a password manager adds. Its error does not quote the file.
func ParseIdentities(text []byte) (Identities, error) {
	var keys, commented Identities
	upper := strings.ToUpper(textenc.Decode(string(text)))
	for i, line := range strings.Split(upper, "\n") {
		isComment := strings.HasPrefix(strings.TrimSpace(line), "#")
		for _, word := range keyLike.FindAllString(line, -1) {
			switch key, err := age.ParseIdentities(strings.NewReader(word)); {
			case isComment:
				commented = append(commented, key...)
			case err != nil:
				return nil, ashlar.E(opReadKey, ashlar.Invalid, "", fmt.Errorf("the key in line %d is incomplete or mistyped; compare it with another copy of the key", i+1))
			default:
				keys = append(keys, key...)
			}
		}
	}
	if len(keys) == 0 { // a file that has lost its line breaks is one comment
		keys = commented
	}
	switch {
	case len(keys) > 0:
		return keys, nil
	case strings.Contains(upper, "AGE-SEC"):
		return nil, ashlar.E(opReadKey, ashlar.Invalid, "", errors.New("the key is incomplete or mistyped; compare it with another copy of the key"))
	case strings.Contains(upper, "AGE1"):
		return nil, ashlar.E(opReadKey, ashlar.Invalid, "", errors.New("expected a line that begins with AGE-SECRET-KEY-; a public key (age1...) cannot decrypt a backup"))
	}
	return nil, ashlar.E(opReadKey, ashlar.Invalid, "", errors.New("the file has no key; expected a line that begins with AGE-SECRET-KEY-"))
}

// keyLike matches a word that resembles a private key. A mistake may be in the prefix.
var keyLike = regexp.MustCompile(`AGE-SEC[A-Z0-9-]*|T-KEY-[A-Z0-9-]{20,}`)
