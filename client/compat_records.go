package client

import (
	"context"
	"net/netip"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

//revive:disable:exported

// Deprecated: Use [admin.AddressesMax].
const AddressesMax = admin.AddressesMax

// Deprecated: Use [admin.Address].
type Address = admin.Address

// Deprecated: Use [admin.Conn.AddAddress].
func (c *Client) AddAddress(ctx context.Context, a Address) error {
	return c.Admin().AddAddress(ctx, a)
}

// Deprecated: Use [admin.Conn.MoveAddress].
func (c *Client) MoveAddress(ctx context.Context, addr netip.Addr, home string) error {
	return c.Admin().MoveAddress(ctx, addr, home)
}

// Deprecated: Use [admin.ChangeAddress].
func ChangeAddress(ctx context.Context, docs Documents, addr netip.Addr, change func(*Address)) error {
	return admin.ChangeAddress(ctx, docs, addr, change)
}

// Deprecated: Use [admin.Conn.RemoveAddress].
func (c *Client) RemoveAddress(ctx context.Context, addr netip.Addr) error {
	return c.Admin().RemoveAddress(ctx, addr)
}

// Deprecated: This is only for Ashlar's own services.
const AddressClientsMax = state.AddressClientsMax

// Deprecated: This is only for Ashlar's own services.
const AddressConnectionsMax = state.AddressConnectionsMax

// Deprecated: This is only for Ashlar's own services.
type AddressClient = state.AddressClient

// Deprecated: This is only for Ashlar's own services.
func SetAddressClients(ctx context.Context, docs Documents, addr netip.Addr, all []AddressClient) (err error) {
	return state.SetAddressClients(ctx, docs, addr, all)
}

// Deprecated: This is only for Ashlar's own services.
func AddressClients(ctx context.Context, docs DocumentReader) (map[netip.Addr][]AddressClient, error) {
	return state.AddressClients(ctx, docs)
}

// Deprecated: This is only for Ashlar's own services.
func ClientsOfAddress(ctx context.Context, docs DocumentReader, addr netip.Addr) ([]AddressClient, error) {
	return state.ClientsOfAddress(ctx, docs, addr)
}

// Deprecated: Use [admin.Event].
type Event = admin.Event

// Deprecated: Use [admin.EventKinds].
func EventKinds() []string { return admin.EventKinds() }

// Deprecated: Use [admin.EventQuery].
type EventQuery = admin.EventQuery

// Deprecated: Use [admin.ScheduleDocuments].
const ScheduleDocuments = admin.ScheduleDocuments

// Deprecated: Use [admin.SchedulesMax].
const SchedulesMax = admin.SchedulesMax

// Deprecated: Use [admin.ScheduleNameMax].
const ScheduleNameMax = admin.ScheduleNameMax

// Deprecated: Use [admin.ScheduledImageMax].
const ScheduledImageMax = admin.ScheduledImageMax

// Deprecated: Use [admin.Schedule].
type Schedule = admin.Schedule

// Deprecated: Use [admin.ScheduleState].
type ScheduleState = admin.ScheduleState

// Deprecated: Use [admin.ReadSchedules].
func ReadSchedules(ctx context.Context, docs DocumentReader) ([]Schedule, uint64, error) {
	return admin.ReadSchedules(ctx, docs)
}

// Deprecated: Use [admin.ZoneDocuments].
const ZoneDocuments = admin.ZoneDocuments

// Deprecated: Use [admin.ZonesMax].
const ZonesMax = admin.ZonesMax

// Deprecated: Use [admin.Zone].
type Zone = admin.Zone

// Deprecated: Use [admin.ZonePolicy].
type ZonePolicy = admin.ZonePolicy

// Deprecated: Use [admin.ZoneConnections].
const ZoneConnections = admin.ZoneConnections

// Deprecated: Use [admin.ZoneRoundRobin].
const ZoneRoundRobin = admin.ZoneRoundRobin

// Deprecated: Use [admin.ReadZones].
func ReadZones(ctx context.Context, docs DocumentReader) ([]Zone, uint64, error) {
	return admin.ReadZones(ctx, docs)
}

// Deprecated: Use [admin.PutZone].
func PutZone(ctx context.Context, docs Documents, z Zone) error { return admin.PutZone(ctx, docs, z) }

// Deprecated: Use [admin.RemoveZone].
func RemoveZone(ctx context.Context, docs Documents, name string) error {
	return admin.RemoveZone(ctx, docs, name)
}

// Deprecated: This is only for Ashlar's own services.
func SetGatewayLoad(ctx context.Context, docs Documents, gateway string, percent int) error {
	return state.SetGatewayLoad(ctx, docs, gateway, percent)
}

// Deprecated: This is only for Ashlar's own services.
func GatewayLoads(ctx context.Context, docs DocumentReader) (map[string]int, error) {
	return state.GatewayLoads(ctx, docs)
}
