package weakening

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ConsoleRole compares two roles of a console user.
func ConsoleRole(name string, was, now access.Role) (e Effects) {
	if !was.Includes(now) {
		e.Addf("console user %s gets the role %s instead of %s", name, string(now), string(was))
	}
	return e
}

// ConsoleReadOnly compares two values of the console's read-only mode.
func ConsoleReadOnly(was, now bool) (e Effects) {
	if was && !now {
		e.Addf("console users can change the cluster again")
	}
	return e
}

// Encryption has the settings for encryption at rest.
type Encryption = wire.EncryptionSettings

// EncryptionAtRest compares two versions of the settings for encryption at rest.
func EncryptionAtRest(was, now Encryption) (e Effects) {
	if len(was.RecoveryKeys) > 0 && len(now.RecoveryKeys) == 0 {
		e.Addf("copies of metadata backups are no longer encrypted")
	}
	if was.Required && !now.Required {
		e.Addf("the nodes accept unencrypted storage again")
	}
	return e
}

// DataEncryption compares two values of the setting that encrypts file data on the network.
func DataEncryption(was, now bool) (e Effects) {
	if was && !now {
		e.Addf("file data travels unencrypted over the network")
	}
	return e
}

// ConsoleLockout reports a change after which only a terminal can administer the cluster.
func ConsoleLockout(was, now *access.State) (e Effects) {
	if !was.ReadOnly && now.ReadOnly {
		e.Noticef("nobody can change anything in the console until you run `ashlar console read-only off --force` in a terminal")
	}
	for name := range was.Users {
		if _, kept := now.Users[name]; !kept {
			e.Noticef("the console user %s is deleted and signed out", name)
		}
	}
	hasAdmin := func(s *access.State) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(s.Users)), func(u access.User) bool { return u.Role == access.Admin })
	}
	if hasAdmin(was) && !hasAdmin(now) {
		e.Noticef("no console user has the role admin any more, so an administrator needs a link from `ashlar console login` in a terminal")
	}
	return e
}
