package siteconfig

import "bytes"

// Users keep exported files, and site backups contain one, so the files of every release are stored data.

// The first lines of an export. Exports before 0.16.0 lack the second.
const (
	exportHeading = "# The configuration of an Ashlar cluster, for `ashlar config apply`.\n"
	keysHeading   = "# A key needs a scope. An S3 key is data-only unless it has data_only = false.\n"
)

// convertOldExport writes out the rights that an export before 0.16.0 has expressed by omitting a setting.
// Like the upgrade, it does not carry over the old default of unencrypted data.
func (f *File) convertOldExport(text []byte) {
	if !bytes.Contains(text, []byte(exportHeading)) || bytes.Contains(text, []byte(keysHeading)) {
		return
	}
	f.oldExport = true
	for _, raw := range f.items[trustKind.name] {
		if raw["encrypt_data"] == false {
			delete(raw, "encrypt_data")
		}
	}
	for _, raw := range f.items[keyKind.name] {
		if k, _ := keyKind.decode(raw, nil); !k.Admin && len(k.Volumes)+len(k.Images) == 0 && raw["all_volumes"] == nil {
			raw["all_volumes"] = true
		}
	}
	for _, raw := range f.items[s3KeyKind.name] {
		if raw["data_only"] == nil {
			raw["data_only"] = false
		}
	}
}

// confirmOldS3Key guards the creation of an S3 key from an export before 0.16.0. Those releases kept no record
// of a revocation, so the cluster cannot tell a revoked key from a missing one. A restore expects every key to be missing.
func (r *review) confirmOldS3Key() error {
	if !r.oldExport || r.options.Restoring {
		return nil
	}
	return r.risky("the key may have been revoked before the upgrade to 0.16.0, and would be valid again")
}
