package wire

import "time"

// Limits of the settings in SetPool, SetScrub and SetMetadataBackup.
const (
	// IntervalMin and IntervalMax bound the repair delay, and the periods of scrubs and metadata backups.
	IntervalMin = time.Second
	IntervalMax = 365 * 24 * time.Hour
	// BandwidthMin is the lowest limit for repairs and scrubs, in bytes per second.
	BandwidthMin = 64 << 10
	// MetadataBackupsMax is the most metadata backups that a cluster keeps.
	MetadataBackupsMax = 200
)
