// Package restore has the steps that the restores from a snapshot, the trash and a backup share: replacing an existing
// file, and the warnings about restored files.
package restore
