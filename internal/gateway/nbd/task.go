package nbd

import (
	"encoding/binary"
	"sync"

	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
)

const (
	// replyHeadroom is reserved for a header in front of a task's data, so that a reply is contiguous in memory.
	replyHeadroom = 32
	// messageMax is the longest text that goes with an error.
	messageMax = 1024
)

// task is a request, and its reply once it is carried out.
type task struct {
	request
	code   errno
	why    string // goes with code to clients that show it
	hangUp bool   // the device's session has expired: send no reply
	buf    []byte // replyHeadroom plus a power of two
	out    []byte // the reply, in buf
}

// Free tasks and their buffers are reused.
var (
	tasks   = sync.Pool{New: func() any { return new(task) }}
	buffers = bufpool.New(payloadMax, replyHeadroom)
)

// newTask returns a task with a buffer of at least n bytes, as soon as the connection's memory limit allows it. c.ctx
// must still be live then.
func (c *conn) newTask(n int) (*task, error) {
	size := int64(bufpool.Size(n))
	if err := c.memory.Acquire(c.ctx, memoryOf(size)); err != nil {
		return nil, err
	}
	if err := c.server.memory.Acquire(c.ctx, size); err != nil {
		c.memory.Release(memoryOf(size))
		return nil, err
	}
	t := tasks.Get().(*task)
	t.buf = buffers.Get(int(size))
	return t, nil
}

// free ends a task.
func (c *conn) free(t *task) {
	size := int64(len(t.buf) - replyHeadroom)
	buffers.Put(t.buf)
	*t = task{}
	tasks.Put(t)
	c.server.memory.Release(size)
	c.memory.Release(memoryOf(size))
}

// memoryOf returns the memory that a task counts against its connection. The minimum limits a connection to
// connRequestsMax tasks.
func memoryOf(size int64) int64 { return max(size, connMemoryMax/connRequestsMax) }

// data is the part of the buffer that holds what is read or written.
func (t *task) data(n int) []byte { return t.buf[replyHeadroom : replyHeadroom+n] }

// buildReply makes the reply: a chunk with n bytes of data if structured, a simple
// reply otherwise. extra bytes of the chunk's payload stand before the data and
// are written already.
func (t *task) buildReply(structured bool, kind uint16, extra, n int) {
	if !structured {
		t.out = t.buf[replyHeadroom-simpleHeader : replyHeadroom+n]
		putSimple(t.out, t.code, t.cookie)
		return
	}
	t.out = t.buf[replyHeadroom-extra-chunkHeader : replyHeadroom+n]
	putChunk(t.out, kind, t.cookie, extra+n)
}

// buildErrorReply makes a reply of t.code, with t.why if that can be said.
func (t *task) buildErrorReply(structured bool) {
	if !structured {
		t.buildReply(false, 0, 0, 0)
		return
	}
	n := copy(t.data(messageMax), t.why)
	binary.BigEndian.PutUint32(t.buf[replyHeadroom-6:], uint32(t.code))
	binary.BigEndian.PutUint16(t.buf[replyHeadroom-2:], uint16(n))
	t.buildReply(true, chunkError, 6, n)
}
