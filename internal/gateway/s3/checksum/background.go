package checksum

import (
	"hash"

	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
)

const (
	// backgroundMin is the smallest body whose MD5 digest is computed in the background.
	backgroundMin = 2 << 20
	blockSize     = 256 << 10
	blocksMax     = 4 // that wait to be hashed
)

var blocks = bufpool.New(blockSize, 0)

// background is a hash that works on another goroutine than its writer. MD5 is slower than the
// network and the disks, so it must not also wait for them. It needs no Close: each block has a
// goroutine of its own, which waits for the previous one.
type background struct {
	hash.Hash
	block   []byte
	pending []chan struct{} // closed when a block is hashed, the oldest first
}

func (b *background) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if b.block == nil {
			b.block = blocks.Get(blockSize)[:0]
		}
		n := min(len(rest), blockSize-len(b.block))
		if b.block, rest = append(b.block, rest[:n]...), rest[n:]; len(b.block) == blockSize {
			b.submit()
		}
	}
	return len(p), nil
}

func (b *background) submit() {
	var previous chan struct{}
	if n := len(b.pending); n > 0 {
		previous = b.pending[n-1]
	}
	block, done := b.block, make(chan struct{})
	b.block, b.pending = nil, append(b.pending, done)
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		b.Hash.Write(block)
		blocks.Put(block)
	}()
	if len(b.pending) > blocksMax {
		<-b.pending[0]
		b.pending = b.pending[1:]
	}
}

func (b *background) Sum(in []byte) []byte {
	b.submit()
	<-b.pending[len(b.pending)-1]
	return b.Hash.Sum(in)
}
