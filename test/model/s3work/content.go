package s3work

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// A value identifies the content of an object. Its low bits are the size in words, and every word of
// the content names the value and its own offset. So any aligned range shows which object it is from.
const (
	word     = 8
	sizeBits = 24
	sizeMax  = 3 * history.BlockSize // of most objects
	// largeOneIn is how rarely an object is large enough to be cloned instead of copied.
	largeOneIn = 30
)

// valueOfSize returns a new value. size must be a multiple of word.
func (w *Worker) valueOfSize(size int) uint64 { return w.NewID()<<sizeBits | uint64(size/word) }

// newValue returns a new value of a random size.
func (w *Worker) newValue() uint64 {
	if w.Rand.IntN(largeOneIn) == 0 {
		return w.valueOfSize(bucket.CloneMin + w.words(sizeMax))
	}
	return w.valueOfSize(w.words(sizeMax))
}

// words returns a random multiple of word, from word to most.
func (w *Worker) words(most int) int { return word * (1 + w.Rand.IntN(most/word)) }

func sizeOf(value uint64) int { return int(value&(1<<sizeBits-1)) * word }

func mix(off int) uint64 { return uint64(off) * 0x9E3779B97F4A7C15 }

// slice returns n bytes of the content of a value. off and n must be multiples of word.
func slice(value uint64, off, n int) []byte {
	b := make([]byte, n)
	for i := 0; i < n; i += word {
		binary.LittleEndian.PutUint64(b[i:], value^mix(off+i))
	}
	return b
}

func content(value uint64) []byte { return slice(value, 0, sizeOf(value)) }

// identify returns the value of an object of a size that has the bytes b at off.
func identify(b []byte, off, size int) (uint64, error) {
	if len(b) < word {
		return 0, fmt.Errorf("only %d bytes at offset %d of %d", len(b), off, size)
	}
	value := binary.LittleEndian.Uint64(b) ^ mix(off)
	if sizeOf(value) != size || off+len(b) > size {
		return 0, fmt.Errorf("the bytes %x at offset %d belong to no object of %d bytes", b[:word], off, size)
	}
	if b = b[:len(b)/word*word]; !bytes.Equal(b, slice(value, off, len(b))) {
		return 0, fmt.Errorf("%d bytes at offset %d begin as value %d and continue with other data", len(b), off, value)
	}
	return value, nil
}

// Identify returns the value of a whole object, for a program that reads it as a file.
func Identify(b []byte) (uint64, error) { return identify(b, 0, len(b)) }

// learn notes the value that an ETag stands for. An ETag must never stand for two values.
func (w *Worker) learn(etag string, value uint64) {
	w.mu.Lock()
	old, known := w.values[etag]
	if w.values == nil {
		w.values = map[string]uint64{}
	}
	w.values[etag] = value
	w.mu.Unlock()
	if known && old != value {
		w.wrong("the ETag %s came with value %d and with value %d", etag, old, value)
	}
}

// saw notes the ETag and the value of a key.
func (w *Worker) saw(key, etag string, value uint64) {
	if w.etags == nil {
		w.etags = map[string]string{}
	}
	w.etags[key] = etag
	if _, known := w.valueOf(etag); !known && len(etag) == 2*md5.Size+len(`""`) && etag != fmt.Sprintf(`"%x"`, md5.Sum(content(value))) {
		w.wrong("the ETag %s of %s is not the MD5 of value %d", etag, key, value)
	}
	w.learn(etag, value)
}

func (l *Workload) valueOf(etag string) (value uint64, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, known = l.values[etag]
	return value, known
}
