package repository

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
)

// Identities are the private keys that decrypt backups.
type Identities = []age.Identity

// ParseIdentities reads a key file in the format of age-keygen. Its error does not quote the file.
func ParseIdentities(text []byte) (Identities, error) {
	var lines []string
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		lines = append(lines, strings.ToUpper(strings.TrimSpace(line)))
	}
	keys, err := age.ParseIdentities(strings.NewReader(strings.Join(lines, "\n")))
	if err != nil {
		if i := slices.IndexFunc(lines, isMistypedKey); i >= 0 {
			return nil, ashlar.E("read private key", ashlar.Invalid, "", fmt.Errorf("the key in line %d is incomplete or mistyped; compare it with another copy of the key", i+1))
		}
		return nil, ashlar.E("read private key", ashlar.Invalid, "", errors.New("expected a line that begins with AGE-SECRET-KEY-; a public key (age1...) cannot decrypt a backup"))
	}
	return keys, nil
}

// isMistypedKey reports whether a line resembles a private key and is invalid. The mistake may be in the prefix.
func isMistypedKey(line string) bool {
	_, err := age.ParseIdentities(strings.NewReader(line))
	return err != nil && !strings.HasPrefix(line, "#") && (strings.HasPrefix(line, "AGE-SEC") || strings.Contains(line, "T-KEY-"))
}
