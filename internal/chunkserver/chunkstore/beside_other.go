//go:build !linux

package chunkstore

// identityOf fails, because only Linux has direct reads.
func identityOf(int) (device, node uint64, ok bool) { return 0, 0, false }
