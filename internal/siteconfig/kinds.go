package siteconfig

import (
	"reflect"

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

// stateFields lists the keys that are [field.State] in the types without a table.
var stateFields = map[reflect.Type][]string{
	reflect.TypeFor[admin.Portal](): {"made"},
}

// defaults has the values of omitted settings in the types without a table, unless they are zero.
var defaults = map[reflect.Type]any{
	reflect.TypeFor[consoleUser](): consoleUser{User: access.User{Role: access.Viewer}},
	reflect.TypeFor[image]():       image{BlockSize: 512},
}
