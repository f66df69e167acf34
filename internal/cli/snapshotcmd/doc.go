// Package snapshotcmd implements `ashlar snapshot`: volume snapshots, restores from them, and snapshot schedules.
package snapshotcmd
