// Package imagecmd implements `ashlar image` for block images with their snapshots, imports and attachments,
// and `ashlar nbd`.
package imagecmd
