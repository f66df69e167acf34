package localread

import (
	"sync/atomic"
	"unsafe"
)

// The page is an array of 64-bit words of this machine. A slot has a cache line of them.
const (
	pageSize = 64 << 10

	wordMagic  = 0
	wordToken  = 1 // two
	wordHolder = 3 // 32 bits: the thread that holds the robust futex
	wordFences = 4
	wordUntil  = 5
	firstSlot  = 8

	slotWords = 8
	slotOpen  = 0 // the number of the opening, 0 while it is closed
	slotFiles = 1 // the number of the last change that was no write of data

	// SlotsMax is how many slots a page has.
	SlotsMax = (pageSize/8 - firstSlot) / slotWords

	magic = 0x3152_4c4c_4853_4101 // version 1
)

// ownerDied is the bit that the kernel sets in a robust futex when its holder exits
// (FUTEX_OWNER_DIED in linux/futex.h).
const ownerDied = 0x4000_0000

// pageName is what the kernel calls the file of a page.
const pageName = "ashlar-localread"

// page is the memory.
type page []byte

func (p page) word(k int) *atomic.Uint64 { return (*atomic.Uint64)(unsafe.Pointer(&p[8*k])) }

// holder is the word of the robust futex.
func (p page) holder() *atomic.Uint32 { return (*atomic.Uint32)(unsafe.Pointer(&p[8*wordHolder])) }

func (p page) slot(k, word int) *atomic.Uint64 { return p.word(firstSlot + k*slotWords + word) }
