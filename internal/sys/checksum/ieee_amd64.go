package checksum

import (
	"hash/crc32"
	"math"

	"golang.org/x/sys/cpu"
)

// In Go 1.26, crc32.ChecksumIEEE begins with a branch over AVX-512 code that needs VPCLMULQDQ. A Skylake
// Xeon lacks that instruction. Yet occasional calls lower its clock by a quarter for all processes, probably
// because it executes that code speculatively. The module klauspost/crc32 has the same effect less often.
func init() {
	if cpu.X86.HasAVX512F && cpu.X86.HasPCLMULQDQ && !cpu.X86.HasAVX512VPCLMULQDQ {
		ieee = ieeeSSE
	}
}

// foldStep is the number of bytes that fold reads in each step.
const foldStep = 64

// foldFactors are x^544, x^480, x^160 and x^96 modulo the polynomial, reflected and shifted left by one.
// See Intel's paper "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction".
var foldFactors = [4]uint64{0x154442bd4, 0x1c6e41596, 0x1751997d0, 0x0ccaa009e}

// fold reduces p and the CRC's initial value to 16 bytes with the same remainder. The length of p must be a
// positive multiple of foldStep.
//
//go:noescape
func fold(out *[16]byte, factors *[4]uint64, p []byte)

// ieeeSSE computes a CRC-32 with 128-bit registers.
func ieeeSSE(p []byte) uint32 {
	crc, n := uint32(math.MaxUint32), len(p)-len(p)%foldStep
	if n > 0 {
		var folded [16]byte
		fold(&folded, &foldFactors, p[:n])
		crc = updateBytewise(0, folded[:])
	}
	return ^updateBytewise(crc, p[n:])
}

func updateBytewise(crc uint32, p []byte) uint32 {
	for _, b := range p {
		crc = crc32.IEEETable[byte(crc)^b] ^ crc>>8
	}
	return crc
}
