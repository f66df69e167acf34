package wire

import "github.com/ashlarfs/ashlar"

// These parts of messages are also results of the public packages. The root package defines them,
// so that other modules can name them and read their documentation.
//
//revive:disable:exported
type (
	Status       = ashlar.Status
	Risk         = ashlar.Risk
	MasterStatus = ashlar.MasterStatus
	NodeStatus   = ashlar.NodeStatus
	DiskStatus   = ashlar.DiskStatus
	PoolStatus   = ashlar.PoolStatus
	Repair       = ashlar.Repair
	GroupStatus  = ashlar.GroupStatus
	MemberStatus = ashlar.MemberStatus
	VolumeStatus = ashlar.VolumeStatus
	ImagesStatus = ashlar.ImagesStatus
	SessionState = ashlar.SessionState

	Explanation = ashlar.Explanation
	GroupWhy    = ashlar.GroupWhy
	MoveWhy     = ashlar.MoveWhy
	LossWhy     = ashlar.LossWhy

	TargetSession    = ashlar.TargetSession
	TargetConnection = ashlar.TargetConnection
	ConnectionUse    = ashlar.ConnectionUse
	UnitUse          = ashlar.UnitUse

	Lock       = ashlar.FileLock
	LockClass  = ashlar.LockClass
	LockType   = ashlar.LockType
	LockMode   = ashlar.LockMode
	LockStatus = ashlar.LockStatus
)

// The values of the lock types.
const (
	NoLock = ashlar.LockNone
	NL     = ashlar.LockNL
	CR     = ashlar.LockCR
	CW     = ashlar.LockCW
	PR     = ashlar.LockPR
	PW     = ashlar.LockPW
	EX     = ashlar.LockEX

	LockPOSIX = ashlar.LockPOSIX
	LockOFD   = ashlar.LockOFD
	LockFlock = ashlar.LockFlock

	Unlocked  = ashlar.LockUnlocked
	Shared    = ashlar.LockShared
	Exclusive = ashlar.LockExclusive

	LockEnd = ashlar.LockEnd
)
