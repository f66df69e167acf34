package nfs

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What clients call.
const (
	program       = 100003
	version       = 4
	procNull      = 0
	procCompound  = 1
	authSys       = 1
	minorLowest   = 1
	minorHighest  = 2
	opaqueMax     = 1024 // NFS4_OPAQUE_LIMIT
	verifierBytes = 8
)

// status is an nfsstat4.
type status uint32

// The statuses that are used here, in their order.
const (
	ok                 status = 0
	errPerm            status = 1
	errNoEnt           status = 2
	errIO              status = 5
	errNXIO            status = 6
	errAccess          status = 13
	errExist           status = 17
	errXDev            status = 18
	errNotDir          status = 20
	errIsDir           status = 21
	errInval           status = 22
	errFBig            status = 27
	errNoSpc           status = 28
	errROFS            status = 30
	errMLink           status = 31
	errNameTooLong     status = 63
	errNotEmpty        status = 66
	errDQuot           status = 69
	errStale           status = 70
	errBadHandle       status = 10001
	errBadCookie       status = 10003
	errNotSupp         status = 10004
	errTooSmall        status = 10005
	errBadType         status = 10007
	errDelay           status = 10008
	errSame            status = 10009
	errDenied          status = 10010
	errLocked          status = 10012
	errGrace           status = 10013
	errShareDenied     status = 10015
	errWrongSec        status = 10016
	errClidInUse       status = 10017
	errNoFileHandle    status = 10020
	errMinorVersion    status = 10021
	errStaleClientID   status = 10022
	errOldStateID      status = 10024
	errBadStateID      status = 10025
	errNotSame         status = 10027
	errSymlink         status = 10029
	errAttrNotSupp     status = 10032
	errNoGrace         status = 10033
	errBadXDR          status = 10036
	errLocksHeld       status = 10037
	errOpenMode        status = 10038
	errBadOwner        status = 10039
	errBadName         status = 10041
	errOpIllegal       status = 10044
	errDeadlock        status = 10045
	errFileOpen        status = 10046
	errAdminRevoked    status = 10047
	errBadSession      status = 10052
	errBadSlot         status = 10053
	errCompleteAlready status = 10054
	errConnNotBound    status = 10055
	errSeqMisordered   status = 10063
	errSequencePos     status = 10064
	errReqTooBig       status = 10065
	errRepTooBig       status = 10066
	errRepTooBigCache  status = 10067
	errRetryUncached   status = 10068
	errTooManyOps      status = 10070
	errNotInSession    status = 10071
	errClientIDBusy    status = 10074
	errFalseRetry      status = 10076
	errBadHighSlot     status = 10077
	errEncrAlgUnsupp   status = 10079
	errNotOnlyOp       status = 10081
	errWrongCred       status = 10082
	errWrongType       status = 10083
	errDelegRevoked    status = 10087
	errUnionNotSupp    status = 10090
	errNoXattr         status = 10095
	errXattrTooBig     status = 10096
)

// statuses is what clients are told for each kind of error.
var statuses = map[ashlar.Kind]status{
	ashlar.Invalid:         errInval,
	ashlar.NotExist:        errNoEnt,
	ashlar.Exist:           errExist,
	ashlar.NotDir:          errNotDir,
	ashlar.IsDir:           errIsDir,
	ashlar.NotEmpty:        errNotEmpty,
	ashlar.Permission:      errAccess,
	ashlar.NotOwner:        errPerm,
	ashlar.NameTooLong:     errNameTooLong,
	ashlar.TooManyLinks:    errMLink,
	ashlar.NoSpace:         errNoSpc,
	ashlar.Quota:           errDQuot,
	ashlar.TooBig:          errFBig,
	ashlar.NoAttr:          errNoXattr,
	ashlar.Stale:           errStale,
	ashlar.CrossVolume:     errXDev,
	ashlar.Loop:            errInval,
	ashlar.Busy:            errFileOpen,
	ashlar.Unsupported:     errNotSupp,
	ashlar.TooManySymlinks: errSymlink,
	ashlar.ReadOnly:        errROFS,
	ashlar.Deadlock:        errDeadlock,
	ashlar.NoLocks:         errNoSpc,
}

// statusOf is what a client is told about err. It is to ask again where that may help: also when data
// was lost that was only buffered, since it has it still.
func (c *request) statusOf(err error) status {
	if err == nil {
		return ok
	}
	if wire.IsDelegated(err) {
		return errDelay
	}
	kind := ashlar.KindOf(err)
	st, known := statuses[kind]
	if c.record != nil && (!known || kind == ashlar.NoSpace || kind == ashlar.Quota) {
		c.record.Unwritten(c.cur.ino) // it may be the error of an earlier write, which is told once
	}
	switch {
	case clientstate.Unsure(err):
		c.unsure = true
		return errDelay
	case errors.Is(err, metacache.ErrSessionExpired), errors.Is(err, object.ErrUnsyncedLost), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), kind.Retryable():
		return errDelay
	case kind == ashlar.Canceled: // the gateway is stopping, and a change may have taken effect
		c.unsure = true
		return errDelay
	case known:
		return st
	}
	c.s.log.Warn("nfs: a request failed; the client gets an I/O error", "client", c.call.Conn.Remote, "err", err)
	return errIO
}
