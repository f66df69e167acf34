package siteconfig

import (
	"reflect"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
)

// kinds lists all kinds of items in the order of their application. An item refers only to earlier kinds.
var kinds = []section{
	trustKind, diskKind, poolKind, tierKind, volumeKind,
	imageKind,
	encryptionKind,
	scrubKind, metadataBackupKind,
	s3Kind, bucketKind, revokedKeyKind, s3KeyKind, keyKind, quotaKind,
	directoryPoolKind,
	userQuotaKind, groupQuotaKind,
	addressKind, zoneKind,
	keytabKind, principalKind, exportKind,
	smbUserKind, smbPrivilegeKind, shareKind, smbKind,
	accountKind, discoveryKind, portalKind, targetKind, imageOwnerKind,
	consoleKind, consoleUserKind, alertsKind, receiverKind,
	scheduleKind, jobKind,
}

// stateFields lists the JSON fields of records that the cluster maintains, and that are therefore no settings.
var stateFields = map[reflect.Type][]string{
	reflect.TypeFor[admin.Address]():  {"group", "moving"},
	reflect.TypeFor[admin.Export]():   {"directory"},
	reflect.TypeFor[admin.Portal]():   {"made"},
	reflect.TypeFor[admin.Schedule](): {"id", "changed", "last", "kept", "error", "failing_since", "image_uuid"},
	reflect.TypeFor[bucket]():         {"id", "created", "versions", "uploads", "unmapped"},
	reflect.TypeFor[receiver]():       {"ca_bundle", "sealed"},
	reflect.TypeFor[s3Key]():          {"sealed", "bucket_ids", "created", "created_by"},
}

// defaults has the values of omitted settings, unless they are zero.
var defaults = map[reflect.Type]any{
	reflect.TypeFor[admin.ExportRule](): admin.ExportRule{Squash: admin.SquashRoot, UID: ashlar.Nobody, GID: ashlar.Nobody},
	reflect.TypeFor[admin.Share]():      admin.Share{Mode: admin.ShareLocks},
	reflect.TypeFor[admin.Zone]():       admin.Zone{Policy: admin.ZoneConnections},
	reflect.TypeFor[bucket]():           bucket{admin.BucketInfo{Versioning: admin.VersioningOff}},
	reflect.TypeFor[consoleUser]():      consoleUser{User: access.User{Role: access.Viewer}},
	reflect.TypeFor[image]():            image{BlockSize: 512},
	reflect.TypeFor[pool]():             pool{Domain: ashlar.DomainNode.String()},
	reflect.TypeFor[s3Key]():            s3Key{S3Key: admin.S3Key{DataOnly: true}},
	reflect.TypeFor[volume]():           volume{Pool: "default", Mode: "0755", ChunkSize: ashlar.DefaultPolicy.ChunkSize, StripeWidth: ashlar.DefaultPolicy.StripeWidth},
}
