package client

import (
	"context"
	"iter"
	"net/netip"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// The files compat*.go keep the released names that have moved to packages ashlar and admin, or
// that only Ashlar's own services need. The other files hold only aliases and forwarders.

//revive:disable:exported

// Deprecated: Use [ashlar.Document].
type Document = ashlar.Document

// Deprecated: Use [ashlar.DocumentReader].
type DocumentReader = ashlar.DocumentReader

// Deprecated: Use [ashlar.DocumentStore].
type Documents = ashlar.DocumentStore

// Deprecated: Use [report.Status].
type Status = report.Status

// Deprecated: Use [report.VolumeStatus].
type VolumeStatus = report.VolumeStatus

// Deprecated: Use [report.TargetSession].
type TargetSession = report.TargetSession

// Deprecated: Use [report.TargetConnection].
type TargetConnection = report.TargetConnection

// Deprecated: Use [report.UnitUse].
type UnitUse = report.UnitUse

// Deprecated: Use [ashlar.Nobody].
const Nobody = ashlar.Nobody

// Deprecated: Use [admin.PoolOptions].
type SetPool = wire.SetPool

// Deprecated: Use [admin.VolumeOptions] or [admin.VolumeChange].
type SetVolume = wire.SetVolume

// Deprecated: Use [admin.Conn.DrainDisk] and the other disk methods.
type SetDisk = wire.SetDisk

// Deprecated: Use [admin.Conn.DrainNode] and the other node methods.
type SetNode = wire.SetNode

// Deprecated: Use [admin.Conn.CreatePool] or [admin.Conn.UpdatePool].
func (c *Client) SetPool(ctx context.Context, m *SetPool) error {
	return c.do(ctx, &wire.ChangePool{SetPool: *m}, nil)
}

// Deprecated: Use [admin.Conn.CreateVolume] or [admin.Conn.UpdateVolume].
func (c *Client) SetVolume(ctx context.Context, m *SetVolume) error {
	return c.do(ctx, m, &wire.VolumeReply{})
}

// Deprecated: Use [admin.Conn.DrainDisk] and the other disk methods.
func (c *Client) SetDisk(ctx context.Context, m *SetDisk) error { return c.do(ctx, m, nil) }

// Deprecated: Use [admin.Conn.DrainNode] and the other node methods.
func (c *Client) SetNode(ctx context.Context, m *SetNode) error { return c.do(ctx, m, nil) }

// Deprecated: Use [admin.Conn.Status].
func (c *Client) Status(ctx context.Context) (*Status, error) { return c.Admin().Status(ctx) }

// Deprecated: Use [admin.Conn.Volumes].
func (c *Client) Volumes(ctx context.Context) ([]VolumeStatus, error) { return c.Admin().Volumes(ctx) }

// Deprecated: Use [admin.Conn.DeletePool].
func (c *Client) DeletePool(ctx context.Context, name string) error {
	return c.Admin().DeletePool(ctx, name)
}

// Deprecated: Use [admin.Conn.DeleteVolume].
func (c *Client) DeleteVolume(ctx context.Context, name string, force bool) error {
	return c.Admin().DeleteVolume(ctx, name, force)
}

// Deprecated: Use [admin.Conn.AddMaster].
func (c *Client) AddMaster(ctx context.Context, name, addr string, learner bool) error {
	return c.Admin().AddMaster(ctx, name, addr, learner)
}

// Deprecated: Use [admin.Conn.RemoveMaster].
func (c *Client) RemoveMaster(ctx context.Context, name string) error {
	return c.Admin().RemoveMaster(ctx, name)
}

// Deprecated: Use [admin.Conn.TransferLeader].
func (c *Client) TransferLeader(ctx context.Context, name string) error {
	return c.do(ctx, &wire.TransferLeader{Name: name}, nil)
}

// Deprecated: Use [admin.Conn.Events].
func (c *Client) Events(ctx context.Context, q EventQuery) iter.Seq2[Event, error] {
	return c.Admin().Events(ctx, q)
}

// Deprecated: Use [admin.Conn.GatewayInfos].
func (c *Client) GatewayInfos(ctx context.Context) ([]GatewayInfo, error) {
	return c.Admin().GatewayInfos(ctx)
}

// Deprecated: Use [admin.Conn.ExportClients].
func (c *Client) ExportClients(ctx context.Context) ([]ExportClient, error) {
	return c.Admin().ExportClients(ctx)
}

// Deprecated: Use [admin.Conn.EvictExportClient].
func (c *Client) EvictExportClient(ctx context.Context, id ashlar.SessionID) error {
	return c.Admin().EvictExportClient(ctx, id)
}

// Deprecated: Use [admin.ReadSchedule].
func (c *Client) Schedule(ctx context.Context, name string) (Schedule, error) {
	return admin.ReadSchedule(ctx, c, name)
}

// Deprecated: Use [admin.Conn.TargetStore].
func (c *Client) TargetStore() (*TargetStore, error) {
	ctx, cancel := context.WithTimeout(context.Background(), adminconn.DefaultTimeout)
	defer cancel()
	return c.Admin().TargetStore(ctx)
}

// Deprecated: This is only for Ashlar's own services.
func (c *Client) Ask(ctx context.Context, addr string, m, reply wire.Message) error {
	return c.rpc.Call(ctx, addr, m, reply)
}

// Deprecated: This is only for Ashlar's own services.
func (c *Client) Masters() masterconn.Sessions { return c.locks }

// Deprecated: This is only for Ashlar's own services. Use [Client.Volume].
func (c *Client) OpenFS(ctx context.Context, name string, drop func(ino ashlar.Inode, off, n uint64)) (*file.FS, error) {
	return c.openFS(ctx, name, drop)
}

// Deprecated: This is only for Ashlar's own services.
func Seal(secret []byte, label, name string, text []byte) ([]byte, error) {
	return vault.New(secret, label).Seal(name, text), nil
}

// Deprecated: This is only for Ashlar's own services.
func Unseal(secret []byte, label, name string, sealed []byte) ([]byte, error) {
	return vault.New(secret, label).Open(name, sealed)
}

// Deprecated: This is only for Ashlar's own services.
const ExportSessions = state.ExportSessions

// Deprecated: Use an [admin.Conn].
type Asker = state.Asker

// Deprecated: Use [admin.Conn.Documents].
func ReadDocuments(ctx context.Context, prefix string, ask func(ctx context.Context, q, reply wire.Message) error) (docs []Document, revision uint64, err error) {
	return connOver(leaderRoute{call: ask}).Documents(ctx, prefix)
}

// Deprecated: Use [admin.Conn.Events].
func ReadEvents(ctx context.Context, q EventQuery, ask func(ctx context.Context, q, reply wire.Message) error) iter.Seq2[Event, error] {
	return connOver(leaderRoute{call: ask}).Events(ctx, q)
}

// Deprecated: Use [admin.Conn.GatewayInfos].
func DescribeGateways(ctx context.Context, c Asker) ([]GatewayInfo, error) {
	return connOver(askerRoute{asker: c}).GatewayInfos(ctx)
}

func connOver(r adminconn.Route) *admin.Conn {
	return (*admin.Conn)(adminconn.New(r, adminconn.Options{}))
}

// leaderRoute is as much of a route as ReadDocuments and ReadEvents use.
type leaderRoute struct {
	adminconn.Route
	call func(ctx context.Context, req, reply wire.Message) error
}

func (r leaderRoute) Call(ctx context.Context, req, reply wire.Message) error {
	return r.call(ctx, req, reply)
}

func (r leaderRoute) Do(ctx context.Context, req, reply wire.Message) error {
	return r.call(ctx, req, reply)
}

// askerRoute is as much of a route as DescribeGateways uses.
type askerRoute struct {
	adminconn.Route
	asker Asker
}

func (r askerRoute) Ask(ctx context.Context, addr string, req, reply wire.Message) error {
	return r.asker.Ask(ctx, addr, req, reply)
}

// Do answers a wire.ListDocuments with one page.
func (r askerRoute) Do(ctx context.Context, req, reply wire.Message) error {
	docs, revision, err := r.asker.Documents(ctx, req.(*wire.ListDocuments).Prefix)
	*reply.(*wire.DocumentsPage) = wire.DocumentsPage{Revision: revision, Documents: adminconn.PutMessage(docs).Documents}
	return err
}

// Deprecated: This is only for Ashlar's own services.
const AddressDocuments = state.AddressDocuments

// Deprecated: This is only for Ashlar's own services.
type AddressNode = state.AddressNode

// Deprecated: This is only for Ashlar's own services.
type AddressClaim = state.AddressClaim

// Deprecated: This is only for Ashlar's own services.
func PutAddressNode(ctx context.Context, docs Documents, gateway string, n AddressNode) error {
	return state.PutAddressNode(ctx, docs, gateway, n)
}

// Deprecated: Use [admin.ReadAddresses].
type Addresses struct {
	List     []Address
	Nodes    map[string]AddressNode
	Revision uint64
}

// Deprecated: Use [admin.FindAddress].
func (a *Addresses) Find(addr netip.Addr) *Address { return admin.FindAddress(a.List, addr) }

// Deprecated: This is only for Ashlar's own services.
func (a *Addresses) Turn(addr netip.Addr) (last uint64) { return state.AddressTurn(a.Nodes, addr) }

// Deprecated: Use [admin.ReadAddresses].
func ReadAddresses(ctx context.Context, docs DocumentReader) (*Addresses, error) {
	snapshot, err := state.TakeSnapshot(ctx, docs, state.AddressDocuments)
	if err != nil {
		return nil, err
	}
	a := new(Addresses)
	if a.List, a.Revision, err = admin.ReadAddresses(ctx, snapshot); err != nil {
		return nil, err
	}
	if a.Nodes, err = state.AddressNodes(ctx, snapshot); err != nil {
		return nil, err
	}
	return a, nil
}
