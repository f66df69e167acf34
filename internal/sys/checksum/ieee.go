package checksum

import "hash/crc32"

// ieee is selected at the start, so that no mispredicted branch leads into another implementation.
var ieee = crc32.ChecksumIEEE

// IEEE returns the CRC-32 of p. Use it instead of crc32.ChecksumIEEE for frequent requests (see ieee_amd64.go).
func IEEE(p []byte) uint32 { return ieee(p) }
