package nfstest

import (
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

const (
	// ioMax is the largest READ and WRITE, and aroundData the size of a message without its data, in bytes.
	ioMax      = 1 << 20
	aroundData = 1 << 10
	messageMax = ioMax + aroundData
	handleMax  = 128
	opaqueMax  = 1024
)

// The operations that are used.
const (
	opClose           = 4
	opCommit          = 5
	opCreate          = 6
	opGetAttr         = 9
	opGetFH           = 10
	opLink            = 11
	opLock            = 12
	opUnlock          = 14
	opLookup          = 15
	opLookupParent    = 16
	opOpen            = 18
	opPutFH           = 22
	opPutRootFH       = 24
	opRead            = 25
	opReadDir         = 26
	opRemove          = 28
	opRename          = 29
	opSaveFH          = 32
	opSetAttr         = 34
	opWrite           = 38
	opExchangeID      = 42
	opCreateSession   = 43
	opDestroySession  = 44
	opFreeStateID     = 45
	opSequence        = 53
	opDestroyClientID = 57
	opReclaimComplete = 58
)

// Status is an error that a server has answered with: an nfsstat4.
type Status uint32

// The statuses that callers tell apart.
const (
	ErrPerm        Status = 1
	ErrNoEnt       Status = 2
	ErrIO          Status = 5
	ErrAccess      Status = 13
	ErrExist       Status = 17
	ErrNotDir      Status = 20
	ErrIsDir       Status = 21
	ErrInval       Status = 22
	ErrNoSpc       Status = 28
	ErrNotEmpty    Status = 66
	ErrStale       Status = 70
	ErrNotSupp     Status = 10004
	ErrDenied      Status = 10010 // another has the lock
	ErrLocked      Status = 10012 // another's open denies the read or write
	ErrShareDenied Status = 10015
)

// Those that the client deals with.
const (
	errDelay           Status = 10008
	errExpired         Status = 10011
	errGrace           Status = 10013
	errStaleClientID   Status = 10022
	errStaleStateID    Status = 10023
	errBadStateID      Status = 10025
	errAdminRevoked    Status = 10047
	errBadSession      Status = 10052
	errBadSlot         Status = 10053
	errCompleteAlready Status = 10054
	errSeqMisordered   Status = 10063
	errRetryUncached   Status = 10068
	errDeadSession     Status = 10078
)

// ErrLost says that the server does not have an open file or its locks any more.
var ErrLost = errors.New("the NFS server has lost state")

func (s Status) Error() string {
	if s.Is(ErrLost) {
		return fmt.Sprintf("%v: status %d", ErrLost, uint32(s))
	}
	return fmt.Sprintf("NFS status %d", uint32(s))
}

// Is tells which statuses are ErrLost.
func (s Status) Is(target error) bool {
	return target == ErrLost && (s == errExpired || s == errStaleStateID || s == errBadStateID || s == errAdminRevoked)
}

// statusOf returns the status that err is, 0 if it is none.
func statusOf(err error) Status {
	s, _ := errors.AsType[Status](err)
	return s
}

// call is a COMPOUND that is being written.
type call struct {
	xdr.Writer
	count    int // where the number of operations stands
	ops      uint32
	clientID uint64
	data     []byte // ends the call, and is not copied
}

var calls = sync.Pool{New: func() any { return new(call) }}

// newCall begins a call of a user.
func newCall(uid uint32) *call {
	const program, version, compound, authSys, minor = 100003, 4, 1, 1, 1
	q := calls.Get().(*call)
	q.words(0, 0, 0, 2, program, version, compound) // placeholders for the record mark and the xid; a call of RPC 2
	q.words(authSys, 20, 0, 0, uid, 0, 0)           // no stamp, machine name or further groups
	q.words(0, 0, 0, minor, 0)                      // no verifier and no tag
	q.count = q.Len() - 4
	return q
}

func (q *call) free() {
	*q = call{Writer: xdr.NewWriter(q.Bytes()[:0])}
	calls.Put(q)
}

func (q *call) words(all ...uint32) {
	for _, v := range all {
		q.Uint32(v)
	}
}

// op begins an operation.
func (q *call) op(n uint32) *call {
	q.ops++
	q.Uint32(n)
	return q
}

// at makes a file the current one.
func (q *call) at(h Handle) *call {
	q.op(opPutFH).Text(string(h))
	return q
}

// finish fills in the placeholders.
func (q *call) finish(xid uint32) {
	q.SetUint32(0, lastFragment|uint32(q.Len()-4+(len(q.data)+3)&^3))
	q.SetUint32(4, xid)
	q.SetUint32(q.count, q.ops)
}

func (q *call) writeTo(c net.Conn) error {
	if len(q.data) == 0 {
		_, err := c.Write(q.Bytes())
		return err
	}
	parts := net.Buffers{q.Bytes(), q.data}
	if pad := -len(q.data) & 3; pad > 0 {
		parts = append(parts, make([]byte, pad))
	}
	_, err := parts.WriteTo(c)
	return err
}

// reply is an answer that is being read. After an operation that failed all that is read is zero; one
// whose results nobody reads may fail.
type reply struct {
	xdr.Reader
	record []byte
	status Status // of the whole
	failed error
}

var replies = sync.Pool{New: func() any { return new(reply) }}

// begin reads what comes before the first operation.
func (r *reply) begin() {
	r.accepted()
	r.status = Status(r.Uint32())
	r.Opaque(opaqueMax)
	r.Uint32()
}

// accepted reads the RPC header.
func (r *reply) accepted() {
	r.Reader, r.failed = xdr.NewReader(r.record[4:]), nil
	kind, denied := r.Uint32(), r.Uint32()
	r.Uint32()
	r.Opaque(opaqueMax)
	if st := r.Uint32(); kind != 1 || denied != 0 || st != 0 {
		r.fail(fmt.Errorf("the call was not accepted: % x", r.record[4:min(len(r.record), 24)]))
	}
}

func (r *reply) fail(err error) {
	if r.failed == nil {
		r.failed = err
	}
	r.Fail()
}

// op passes to the results of the last of some operations, and tells whether all have succeeded.
func (r *reply) op(ops ...uint32) bool {
	for _, n := range ops {
		switch got, st := r.Uint32(), Status(r.Uint32()); {
		case st != 0:
			r.fail(st)
		case r.Err() != nil && r.status != 0:
			r.fail(r.status)
		case got != n:
			r.fail(fmt.Errorf("results of operation %d in place of %d: %w", got, n, xdr.ErrMalformed))
		}
	}
	return r.failed == nil
}

// end returns what became of all that was read, of which nothing may be used after.
func (r *reply) end() error {
	defer replies.Put(r)
	if r.failed != nil {
		return r.failed
	}
	return r.Err()
}

// handle reads the results of GETFH.
func (r *reply) handle() Handle {
	r.op(opGetFH)
	return Handle(r.Opaque(handleMax))
}
