package pdu

// Status is the class and detail of a login response (RFC 7143 §11.13.5).
type Status uint16

// The login statuses.
const (
	LoginOK            Status = 0x0000
	MovedTemporarily   Status = 0x0101
	MovedPermanently   Status = 0x0102
	InitiatorError     Status = 0x0200
	AuthFailure        Status = 0x0201
	Forbidden          Status = 0x0202
	NotFound           Status = 0x0203
	TargetRemoved      Status = 0x0204
	UnsupportedVersion Status = 0x0205
	TooManyConnections Status = 0x0206
	MissingParameter   Status = 0x0207
	CannotInclude      Status = 0x0208
	SessionType        Status = 0x0209
	NoSession          Status = 0x020a
	InvalidRequest     Status = 0x020b
	TargetError        Status = 0x0300
	Unavailable        Status = 0x0301
	OutOfResources     Status = 0x0302
)

// Reason says why a PDU was rejected (RFC 7143 §11.17.1).
type Reason uint8

// The reasons of a reject.
const (
	DataDigestError  Reason = 0x02
	SnackReject      Reason = 0x03
	ProtocolError    Reason = 0x04
	NotSupported     Reason = 0x05
	TooManyImmediate Reason = 0x06
	TaskInProgress   Reason = 0x07
	InvalidDataAck   Reason = 0x08
	InvalidField     Reason = 0x09
	LongOperation    Reason = 0x0a
	NegotiationReset Reason = 0x0b
	WaitingForLogout Reason = 0x0c
)

// Event is what an asynchronous message tells (RFC 7143 §11.9.1).
type Event uint8

// The events.
const (
	SCSIEvent      Event = 0
	LogoutWanted   Event = 1 // parameter 3: seconds until it must be done
	DropConnection Event = 2 // parameters: CID, Time2Wait, Time2Retain
	DropSession    Event = 3
	Renegotiate    Event = 4
	TasksEnded     Event = 5
)

// The reasons of a logout request (RFC 7143 §11.14.1).
const (
	LogoutSession  = 0
	LogoutConn     = 1
	LogoutRecovery = 2
)

// The answers of a logout response (RFC 7143 §11.15.1).
const (
	LogoutDone       = 0
	LogoutNoCID      = 1
	LogoutNoRecovery = 2
	LogoutFailed     = 3
)

// The types of a SNACK (RFC 7143 §11.16.1).
const (
	SnackData   = 0 // also R2T
	SnackStatus = 1
	SnackAck    = 2
	SnackResend = 3
)
