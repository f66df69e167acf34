// Package schema declares each configurable object once, as a table with one row for each setting. See package
// field for the columns, and "Adding a setting" in docs/internals/tour.md.
package schema

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// All has the rows of all tables.
var All = slices.Concat(
	Trusts.Fields, Encryptions.Fields, Disks.Fields, MetadataBackups.Fields,
	Pools.Fields, Tiers.Fields, Scrubs.Fields,
	Volumes.Fields, Quotas.Fields, OwnerQuotas.Fields, DirectoryPools.Fields, Trashes.Fields,
	Images.Fields, IOLimits.Fields, ImageOwners.Fields,
	Addresses.Fields, Zones.Fields,
	Exports.Fields, ExportRules.Fields, Keytabs.Fields, Principals.Fields,
	Shares.Fields, ShareParameters.Fields, SMBServers.Fields, SMBUsers.Fields, SMBGrants.Fields,
	Buckets.Fields, S3Services.Fields,
	Targets.Fields, LUNs.Fields, CHAPAccounts.Fields, Discoveries.Fields, Portals.Fields,
	ClientKeys.Fields, S3Keys.Fields, RevokedKeys.Fields,
	Schedules.Fields, Jobs.Fields, Alerts.Fields, Receivers.Fields, Consoles.Fields, ConsoleUsers.Fields,
)

// words converts constants to the Choices of a row.
func words[S ~string](constants ...S) (all []string) {
	for _, c := range constants {
		all = append(all, string(c))
	}
	return all
}

// satisfies returns a check that fails with a rule.
func satisfies[V any](valid func(V) bool, rule string) field.Check {
	return field.Valid(func(v V) error {
		if !valid(v) {
			return errors.New(rule)
		}
		return nil
	})
}

// between returns a check of a range, which includes its limits.
func between[V cmp.Ordered](least, most V, rule string) field.Check {
	return satisfies(func(v V) bool { return least <= v && v <= most }, rule)
}
