package wire

import "github.com/ashlarfs/ashlar"

// Messages by which masters find each other, and by which one master restarts the cluster alone. They exist
// since 0.7.0. docs/internals/protocol/membership.md describes their use.

// GetMembership asks a master who it is and which masters it knows. Answer: Membership.
//
//wire:message 580
type GetMembership struct {
	Addr string `wire:"textMax"` // where the asking master listens, "" for a client
}

// Membership is one master's view of the group. Only Name and Addr are set if the master has no metadata.
//
//wire:message 581
type Membership struct {
	Name    string `wire:"ashlar.NameMax"`
	Addr    string `wire:"textMax"`
	Member  ashlar.MemberID
	History ashlar.History
	// Term is 0 while the master is stopped, and while its log is empty.
	Term    uint64
	Leads   bool
	Masters []MasterAddr `wire:"MastersMax"`
}

// ForceQuorum asks the master Name to restart the cluster as its only master. Answer: ForcedQuorum.
//
//wire:message 582
type ForceQuorum struct {
	Name string `wire:"ashlar.NameMax"`
	// DryRun asks only for the checks and the answer.
	DryRun bool
}

// ForcedQuorum says what a ForceQuorum gives up.
//
//wire:message 583
type ForcedQuorum struct {
	LastChange int64  // time of the newest change that the master has applied, in nanoseconds since 1970
	Missing    uint64 // number of later log entries that a disk has recorded
	// Dropped are the other masters.
	Dropped []MasterAddr `wire:"MastersMax"`
	// Silent are the chunkservers that could not be asked.
	Silent []string `wire:"SilentMax,ashlar.NameMax"`
}

// SilentMax bounds ForcedQuorum.Silent.
const SilentMax = 1024

// GetForceState asks a master for the progress of a ForceQuorum. It exists since 0.8.0. Answer: JobState,
// which is empty if none is running.
//
//wire:message 584
type GetForceState struct{}
