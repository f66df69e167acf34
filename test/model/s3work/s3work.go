// Package s3work is the S3 workload of the simulation and of the chaos test. S3 clients and mounts
// change the same few keys, and record their operations in one history (package history).
//
// The workload uses three buckets:
//
//   - Work.Objects has the contended keys. Each key is a register in the history.
//   - Work.Versions has object lock. The workload remembers and checks its versions itself.
//   - Work.Files has files that other workloads write in place. S3 clients only read them.
//
// Workload.mu is a leaf.
package s3work

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"

	"github.com/ashlarfs/ashlar/test/model/history"
)

// Work describes the buckets and how to reach them.
type Work struct {
	Gateways          []string // addresses
	AccessKey, Secret string

	Objects, Versions, Files string // names of buckets
	// Shared are keys in the bucket Files. Block i of such a file has the key
	// SharedPrefix + key + "/i" in the history.
	Shared       []string
	SharedPrefix string
	Blocks       int

	PartSize    int // the smallest part that the gateways accept, a multiple of 8
	UploadOneIn int // how rarely a write is a multipart upload
}

// Workload is what the workers of one process know together.
type Workload struct {
	Work

	mu       sync.Mutex
	values   map[string]uint64 // by ETag; for a shared file by ETag and block
	versions []*version
}

// Notes is where a worker records what it did.
type Notes interface {
	// Now returns the time of the history.
	Now() int64
	// Begin notes a change before it is sent. It sets the client and the time of the call.
	Begin(o *history.Op)
	// Record notes the end of a read, or of the change that was begun last.
	Record(o *history.Op)
	// Read notes a block that has just been read.
	Read(o *history.Op, block []byte)
	// Full reports whether a key has so many unanswered changes that it must only be read.
	Full(key string) bool
	// PowerLost reports whether a power loss may have destroyed unsynced data.
	PowerLost() bool
	// ClockJumped reports whether the masters' time may be a few seconds ahead.
	ClockJumped() bool
	// Wrong fails the test.
	Wrong(err error)
}

// Worker is an S3 client or a program on a mount. It does one thing at a time.
type Worker struct {
	*Workload
	ID    int // in the history
	Notes Notes
	Rand  *rand.Rand
	NewID func() uint64 // returns a unique number below 1<<40
	// Dial connects to a gateway. A worker that only uses a mount does not need it.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Exempted, if set, is called whenever an exemption applies.
	Exempted func(Exemption)

	link    link
	gateway int
	etags   map[string]string // the last ETag seen, by key
}

// Step does one random operation as an S3 client.
func (w *Worker) Step() {
	switch key, n := w.key(), w.Rand.IntN(20); {
	case n < 3:
		w.useVersions()
	case n < 5:
		w.ReadShared()
	case n < 12 || w.Notes.Full(key):
		w.read(key)
	default:
		w.change(key)
	}
}

// ReadShared reads one of the files that other workloads write in place.
func (w *Worker) ReadShared() {
	_ = w.getShared(w.Shared[w.Rand.IntN(len(w.Shared))]) // a read without an answer shows nothing
}

// ReadAll reads every key, shared file and version. It fails if a read gets no answer.
func (w *Worker) ReadAll() error {
	for _, pattern := range keyPatterns {
		for generation := range generations {
			if err := w.get(fmt.Sprintf(pattern, generation)); err != nil {
				return err
			}
		}
	}
	for _, key := range w.Shared {
		if err := w.getShared(key); err != nil {
			return err
		}
	}
	for _, v := range w.knownVersions() {
		if err := w.getVersion(v); err != nil {
			return err
		}
	}
	return nil
}

// keyPrefix begins every contended key.
const keyPrefix = "key-"

// FirstFileKey is the first key that S3 clients and mounts both change.
const FirstFileKey = keyPrefix + "0"

// keyPatterns are the contended keys: a file that mounts also use, a file whose directory comes
// and goes with it, and a key that is not a path.
var keyPatterns = []string{keyPrefix + "%d", keyPrefix + "%d-dir/file", keyPrefix + "%d-odd//key"}

// generations is how many keys each pattern has. Unanswered changes make a history slow to check,
// so workers move on to the next key when one has too many.
const generations = 4

// key picks a contended key. Half of the time it is the one that mounts use.
func (w *Worker) key() string {
	return w.current(keyPatterns[max(0, w.Rand.IntN(len(keyPatterns)+1)-1)])
}

// current returns the key of a pattern that is in use.
func (w *Worker) current(pattern string) (key string) {
	for generation := range generations {
		if key = fmt.Sprintf(pattern, generation); !w.Notes.Full(key) {
			break
		}
	}
	return key
}

func (w *Worker) wrong(format string, args ...any) { w.Notes.Wrong(fmt.Errorf(format, args...)) }

// recordRead records that a key had a value at some time from call until end.
func (w *Worker) recordRead(key string, value uint64, call, end int64) {
	w.Notes.Record(&history.Op{Client: w.ID, Kind: history.ObjectGet, Key: key, Value: value, Call: call, Return: end})
}

// endChange records the end of a change. Without an answer, the change may still take effect.
func (w *Worker) endChange(o *history.Op, answered bool) {
	if o.Return = w.Notes.Now(); !answered {
		o.Return, o.GaveUp = history.Never, o.Return
	}
	w.Notes.Record(o)
}
