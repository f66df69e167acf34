package key

// The kinds of the log archive and of restores in partition 0, since 0.12.0.
const (
	KindLogArchive  Kind = 0xb8
	KindCleanupHold Kind = 0xb9
)

// LogArchive has the disks of the log archive, and the log index of the newest backup.
func LogArchive() []byte { return make0(KindLogArchive, 0) }

// CleanupHold is present while deletions, merges and the purge of the trash wait for an administrator.
func CleanupHold() []byte { return make0(KindCleanupHold, 0) }
