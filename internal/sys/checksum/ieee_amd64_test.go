package checksum

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/cpu"
)

func TestIEEEMatchesTheStandardLibrary(t *testing.T) {
	if !cpu.X86.HasPCLMULQDQ {
		t.Skip("the processor has no PCLMULQDQ")
	}
	data := make([]byte, 3*Block)
	rand.NewChaCha8([32]byte{}).Read(data)
	for off := range 16 {
		for n := range 2 * Block {
			p := data[off:][:n]
			if want := crc32.ChecksumIEEE(p); ieeeSSE(p) != want || IEEE(p) != want {
				t.Fatalf("%d bytes at offset %d: got %08x and %08x, want %08x", n, off, ieeeSSE(p), IEEE(p), want)
			}
		}
	}
}
