package wire

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// These parts of messages are also results of the public packages. The root package defines them,
// so that other modules can name them and read their documentation.
//
//revive:disable:exported
type (
	Status       = report.Status
	Risk         = report.Risk
	MasterStatus = report.MasterStatus
	NodeStatus   = report.NodeStatus
	DiskStatus   = report.DiskStatus
	PoolStatus   = report.PoolStatus
	Repair       = report.Repair
	GroupStatus  = report.GroupStatus
	MemberStatus = report.MemberStatus
	VolumeStatus = report.VolumeStatus
	ImagesStatus = report.ImagesStatus
	SessionState = report.SessionState

	Explanation = report.Explanation
	GroupWhy    = report.GroupWhy
	MoveWhy     = report.MoveWhy
	LossWhy     = report.LossWhy

	TargetSession    = report.TargetSession
	TargetConnection = report.TargetConnection
	ConnectionUse    = report.ConnectionUse
	UnitUse          = report.UnitUse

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
