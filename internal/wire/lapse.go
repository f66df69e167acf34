package wire

import "github.com/ashlarfs/ashlar"

// LapseTenant records that the lease of a tenant's client has lapsed, or that the client is back.
// The leader removes a lapsed tenant as soon as one of its locks or open files conflicts with a
// request. The host's next operation for the tenant then fails as Fenced. Answer: Empty.
//
//wire:message 640 change
type LapseTenant struct{ Lapsed bool }

// Lapse records that the lease of a tenant's client has lapsed. It is valid only in its turn.
type Lapse struct {
	Turn
	Since int64 // nanoseconds since 1970
}

// ListLapses asks for the lapses of the tenants from an ID on. Answer: LapseList, which is empty at the end.
//
//wire:message 641
type ListLapses struct{ From ashlar.SessionID }

// LapseList answers ListLapses.
//
//wire:message 642
type LapseList struct {
	List []Lapse `wire:"TenantsMax"`
}
