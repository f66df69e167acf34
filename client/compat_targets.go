package client

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

//revive:disable:exported

// Deprecated: Use [admin.GatewayDocuments].
const GatewayDocuments = admin.GatewayDocuments

// Deprecated: Use [admin.Gateway].
type Gateway = admin.Gateway

// Deprecated: Use [admin.Gateways].
func Gateways(ctx context.Context, docs DocumentReader) ([]Gateway, error) {
	return admin.Gateways(ctx, docs)
}

// Deprecated: Use [admin.Conn.Gateway].
func (c *Client) Gateway(ctx context.Context, name string) (*Gateway, error) {
	return c.Admin().Gateway(ctx, name)
}

// Deprecated: Use [admin.ChangeGateway].
func ChangeGateway(ctx context.Context, docs Documents, name string, change func(*Gateway)) error {
	return admin.ChangeGateway(ctx, docs, name, change)
}

// Deprecated: This is only for Ashlar's own services.
func GatewayPort(ctx context.Context, docs Documents, name string) (port uint16, err error) {
	return state.GatewayPort(ctx, docs, name)
}

// Deprecated: Use [admin.Conn.TargetSessions].
func (c *Client) TargetSessions(ctx context.Context) ([]TargetSession, error) {
	return c.Admin().TargetSessions(ctx)
}

// Deprecated: Use [admin.Conn.EndTargetSession].
func (c *Client) EndTargetSession(ctx context.Context, s TargetSession, connection uint16, all bool) error {
	return c.Admin().EndTargetSession(ctx, s, connection, all)
}

// Deprecated: Use [admin.Conn.AwaitTargets].
func (c *Client) AwaitTargets(ctx context.Context, t *Targets) error {
	return c.Admin().AwaitTargets(ctx, t)
}

// Deprecated: Use [admin.GatewayInfo].
type GatewayInfo = admin.GatewayInfo

// Deprecated: This is only for Ashlar's own services.
func ListTargetSessions(ask func(m, reply wire.Message) error) (out []TargetSession, err error) {
	return state.ListTargetSessions(ask)
}

// Deprecated: Use [admin.Conn.DrainGateway].
func (c *Client) DrainGateway(ctx context.Context, name string, drained bool) error {
	return c.Admin().DrainGateway(ctx, name, drained)
}

// Deprecated: Use [admin.Conn.ForgetGateway].
func (c *Client) ForgetGateway(ctx context.Context, name string) error {
	return c.Admin().ForgetGateway(ctx, name)
}

// Deprecated: This is only for Ashlar's own services.
const ImageOwnerDocuments = state.ImageOwnerDocuments

// Deprecated: This is only for Ashlar's own services.
type ImageOwner = state.ImageOwner

// Deprecated: This is only for Ashlar's own services.
func ImageOwners(ctx context.Context, docs DocumentReader) (map[string]ImageOwner, uint64, error) {
	return state.ImageOwners(ctx, docs)
}

// Deprecated: This is only for Ashlar's own services.
const ReadBesideMax = state.ReadBesideMax

// Deprecated: This is only for Ashlar's own services.
func ChangeImageOwner(ctx context.Context, docs Documents, uuid string, change func(*ImageOwner)) error {
	return state.ChangeImageOwner(ctx, docs, uuid, change)
}

// Deprecated: Use [admin.TargetsMax].
const TargetsMax = admin.TargetsMax

// Deprecated: Use [admin.LUNMax].
const LUNMax = admin.LUNMax

// Deprecated: Use [admin.ACLRulesMax].
const ACLRulesMax = admin.ACLRulesMax

// Deprecated: Use [admin.TargetAccountsMax].
const TargetAccountsMax = admin.TargetAccountsMax

// Deprecated: Use [admin.TargetSessionsMax].
const TargetSessionsMax = admin.TargetSessionsMax

// Deprecated: Use [admin.Target].
type Target = admin.Target

// Deprecated: Use [admin.TargetRedirect].
type TargetRedirect = admin.TargetRedirect

// Deprecated: Use [admin.LUN].
type LUN = admin.LUN

// Deprecated: Use [admin.IOLimits].
type IOLimits = admin.IOLimits

// Deprecated: Use [admin.AccountSecretMax].
const AccountSecretMax = admin.AccountSecretMax

// Deprecated: Use [admin.AccountSecretGood].
const AccountSecretGood = admin.AccountSecretGood

// Deprecated: Use [admin.Account].
type Account = admin.Account

// Deprecated: Use [admin.AllAddresses].
const AllAddresses = admin.AllAddresses

// Deprecated: Use [admin.ACL].
type ACL = admin.ACL

// Deprecated: Use [admin.ParseAddressRule].
func ParseAddressRule(s string) (string, error) { return admin.ParseAddressRule(s) }

// Deprecated: Use [admin.Discovery].
const Discovery = admin.Discovery

// Deprecated: Use [admin.UnitID].
func UnitID(cluster ashlar.ClusterID, key string) uint64 { return admin.UnitID(cluster, key) }

// Deprecated: Use [admin.UnitSerial].
func UnitSerial(id uint64) string { return admin.UnitSerial(id) }

// Deprecated: Use [admin.UnitWWID].
func UnitWWID(l *LUN, id uint64) string { return admin.UnitWWID(l, id) }

// Deprecated: This is only for Ashlar's own services.
const UnitDocuments = state.UnitDocuments

// Deprecated: Use [admin.ISCSINameMax].
const ISCSINameMax = admin.ISCSINameMax

// Deprecated: Use [admin.ParseISCSIName].
func ParseISCSIName(s string) (string, error) { return admin.ParseISCSIName(s) }

// Deprecated: Use [admin.ParseInitiatorName].
func ParseInitiatorName(s string) (string, error) { return admin.ParseInitiatorName(s) }

// Deprecated: Use [admin.ParseKnownName].
func ParseKnownName(s string) (string, error) { return admin.ParseKnownName(s) }

// Deprecated: Use [admin.Targets].
type Targets = admin.Targets

// Deprecated: Use [admin.Portal].
type Portal = admin.Portal

// Deprecated: Use [admin.Source].
type Source = admin.Source

// Deprecated: Use [admin.ParseSource].
func ParseSource(s string) (Source, error) { return admin.ParseSource(s) }

// Deprecated: Use [admin.FullSource].
func FullSource(s string) string { return admin.FullSource(s) }

// Deprecated: Use [admin.CutSnapshot].
func CutSnapshot(s string) (source, snapshot string) { return admin.CutSnapshot(s) }

// Deprecated: Use [admin.ISCSIPort].
const ISCSIPort = admin.ISCSIPort

// Deprecated: Use [admin.ParsePortal].
func ParsePortal(s string) (string, error) { return admin.ParsePortal(s) }

// Deprecated: Use [admin.ParseModePage].
func ParseModePage(s string) (page, subpage uint8, data []byte, err error) {
	return admin.ParseModePage(s)
}

// Deprecated: Use [admin.TargetStore].
type TargetStore = admin.TargetStore

// Deprecated: Use [admin.NewTargetStore].
func NewTargetStore(docs Documents, secret []byte) (*TargetStore, error) {
	return admin.NewTargetStore(docs, secret)
}
