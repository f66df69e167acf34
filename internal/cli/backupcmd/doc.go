// Package backupcmd implements `ashlar backup` for backup jobs and restores, `ashlar send` and `receive`
// for snapshot streams, and `ashlar metadata` for backups of the masters' metadata.
package backupcmd
