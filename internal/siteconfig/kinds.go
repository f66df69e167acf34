package siteconfig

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
