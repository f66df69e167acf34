// Package scsi is the device server of block devices: it executes SPC-4 and
// SBC-3 commands for initiators, each behind a nexus, and manages their tasks
// (SAM-5). It knows no network: a transport hands it commands with all their
// data and carries the results back.
//
//	transport      Target.Open -> Nexus     one per initiator port and target port
//	  command      Nexus.Begin -> Task      in the order of arrival, never blocks
//	               Task.Run    -> Result    on any goroutine
//	  management   Nexus.Manage
//
//	storage        Target.AddUnit(lun, Unit)
//	  data         Unit -> Device
//	  agreement    Unit -> StateStore       reservations, mode pages: for all gateways
//
// A command goes through the table in operations.go. Each nexus has a task set of
// its own at each unit (path.go), so that reads and writes of different initiators
// share no lock. The order of locks stands at Unit.
//
// Of a process that ends nothing is lost but unit attentions that were not yet
// told; initiators are told of a power on instead.
package scsi

import "context"

// Device is the storage behind a logical unit. Offsets and lengths are bytes
// and multiples of BlockSize. Calls may overlap; the device server keeps those
// apart that the standards want apart. A call that ctx ends returns soon, and
// nothing of it is applied after that (I-7).
type Device interface {
	// Size returns the size in bytes. It may change between calls; every command
	// asks for it.
	Size() uint64
	// BlockSize returns the size of a logical block: 512 or 4096.
	BlockSize() uint32
	// ReadAt fills p.
	ReadAt(ctx context.Context, p []byte, off uint64) error
	// WriteAt stores p on every copy; with sync on stable storage, too (FUA).
	// It does not keep p.
	WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error
	// Zero zeroes a range, and deallocates it where it can.
	Zero(ctx context.Context, off, n uint64) error
	// ZeroSync zeroes ranges, given as start and end, on stable storage. It leaves the report of
	// lost writes to the next Sync.
	ZeroSync(ctx context.Context, ranges ...[2]uint64) error
	// Sync returns when everything that was written is on stable storage.
	Sync(ctx context.Context) error
	// Data returns the runs of [off, off+n) that hold data, in order, as start
	// and end; what is between them reads as zeros.
	Data(ctx context.Context, off, n uint64) ([][2]uint64, error)
}

// TaskAttribute says how a task is ordered among others (SAM-5 §8.9). The
// values are those of the transports.
type TaskAttribute uint8

// The task attributes.
const (
	Untagged    TaskAttribute = 0 // treated as Simple
	Simple      TaskAttribute = 1
	Ordered     TaskAttribute = 2
	HeadOfQueue TaskAttribute = 3
	ACA         TaskAttribute = 4
)

// Command is one SCSI command as it arrived.
type Command struct {
	LUN  [8]byte // SAM-5 §4.7
	Tag  uint64  // unique among the tasks of its nexus
	Attr TaskAttribute
	CDB  []byte
	// Out is the data-out buffer, as much of it as the initiator sent.
	Out []byte
	// InMax is the size of the initiator's buffer for data-in.
	InMax uint32
	// Since is a Timestamp from before the initiator sent the command. Waiter tells whether the initiator still waits
	// for it (I-9). A nil Waiter means that it does.
	Since  uint64
	Waiter Waiter
}

// Waiter is who waits for a command.
type Waiter interface {
	// Waits asks the initiator, and returns true when it has said after the call that
	// it has not given the command up. It does not take long to return false.
	Waits(ctx context.Context) bool
}

// Status is a status code (SAM-5 §5.3).
type Status uint8

// The status codes.
const (
	Good                Status = 0x00
	CheckCondition      Status = 0x02
	ConditionMet        Status = 0x04
	Busy                Status = 0x08
	ReservationConflict Status = 0x18
	TaskSetFull         Status = 0x28
	ACAActive           Status = 0x30
	TaskAborted         Status = 0x40
)

// Result is what a command came to.
type Result struct {
	Status Status
	Sense  []byte // with CheckCondition; fixed or descriptor format (SPC-4 §4.5)
	// In is the data for the initiator, at most InMax bytes. It is read-only
	// and good until Task.Release.
	In []byte
	// Transfer is how many bytes the command by its own words transfers, in or
	// out: the transport derives the residual count from it.
	Transfer uint64
}

// Function is a task management function (SAM-5 §7). The values are those of
// iSCSI (RFC 7143 §11.5.1).
type Function uint8

// The task management functions.
const (
	AbortTask         Function = 1
	AbortTaskSet      Function = 2
	ClearACA          Function = 3
	ClearTaskSet      Function = 4
	LogicalUnitReset  Function = 5
	TargetWarmReset   Function = 6
	TargetColdReset   Function = 7
	TaskReassign      Function = 8 // the transport's own
	QueryTask         Function = 9
	QueryTaskSet      Function = 10
	ITNexusReset      Function = 11
	QueryAsyncedEvent Function = 12
)

// Response answers a task management function (SAM-5 §7.1).
type Response uint8

// The responses; the values are those of iSCSI (RFC 7143 §11.6.1, RFC 7144).
const (
	FunctionComplete     Response = 0
	NoSuchTask           Response = 1
	NoSuchLUN            Response = 2
	FunctionNotSupported Response = 5
	FunctionSucceeded    Response = 7
	FunctionRejected     Response = 255
)

// NexusID names an I_T nexus (SAM-5 §4.7): what reservations and unit
// attentions belong to, over reconnections.
type NexusID struct {
	// Initiator is the initiator port's name: of iSCSI the node's name, ",i,0x"
	// and the ISID in 12 hexadecimal digits (RFC 7143 §4.2.7, SPC-4 §7.6.4.6).
	Initiator string
	// Port is the relative port identifier of the target port.
	Port uint16
}
