package client

import (
	"context"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

//revive:disable:exported

// Deprecated: Use [admin.ExportDocuments].
const ExportDocuments = admin.ExportDocuments

// Deprecated: Use [admin.ExportsMax].
const ExportsMax = admin.ExportsMax

// Deprecated: Use [admin.ExportRulesMax].
const ExportRulesMax = admin.ExportRulesMax

// Deprecated: Use [admin.Export].
type Export = admin.Export

// Deprecated: Use [admin.ExportRule].
type ExportRule = admin.ExportRule

// Deprecated: Use [admin.Squash].
type Squash = admin.Squash

// Deprecated: Use [admin.SquashRoot].
const SquashRoot = admin.SquashRoot

// Deprecated: Use [admin.SquashAll].
const SquashAll = admin.SquashAll

// Deprecated: Use [admin.SquashNone].
const SquashNone = admin.SquashNone

// Deprecated: Use [admin.ReadExports].
func ReadExports(ctx context.Context, docs DocumentReader) ([]Export, uint64, error) {
	return admin.ReadExports(ctx, docs)
}

// Deprecated: Use [admin.AddExports].
func AddExports(ctx context.Context, docs Documents, add ...Export) error {
	add = slices.Clone(add)
	for i := range add {
		add[i].AnonymousRoot = true // as released
	}
	return admin.AddExports(ctx, docs, add...)
}

// Deprecated: Use [admin.RemoveExport].
func RemoveExport(ctx context.Context, docs Documents, volume, path string, to ...string) error {
	return admin.RemoveExport(ctx, docs, volume, path, to...)
}

// Deprecated: Use [admin.ExportClient].
type ExportClient = admin.ExportClient

// Deprecated: Use [admin.NFSDocuments].
const NFSDocuments = admin.NFSDocuments

// Deprecated: Use [admin.KeytabMax].
const KeytabMax = admin.KeytabMax

// Deprecated: Use [admin.PrincipalsMax].
const PrincipalsMax = admin.PrincipalsMax

// Deprecated: Use [admin.SetKeytab].
func SetKeytab(ctx context.Context, docs Documents, secret, keytab []byte) error {
	return admin.SetKeytab(ctx, docs, secret, keytab)
}

// Deprecated: Use [admin.ReadKeytab].
func ReadKeytab(ctx context.Context, docs DocumentReader, secret []byte) ([]byte, error) {
	return admin.ReadKeytab(ctx, docs, secret)
}

// Deprecated: Use [admin.RemoveKeytab].
func RemoveKeytab(ctx context.Context, docs Documents) error { return admin.RemoveKeytab(ctx, docs) }

// Deprecated: Use [admin.Principal].
type Principal = admin.Principal

// Deprecated: Use [admin.ReadPrincipals].
func ReadPrincipals(ctx context.Context, docs DocumentReader) ([]Principal, error) {
	return admin.ReadPrincipals(ctx, docs)
}

// Deprecated: Use [admin.PutPrincipal].
func PutPrincipal(ctx context.Context, docs Documents, p Principal) error {
	return admin.PutPrincipal(ctx, docs, p)
}

// Deprecated: Use [admin.RemovePrincipal].
func RemovePrincipal(ctx context.Context, docs Documents, name string) error {
	return admin.RemovePrincipal(ctx, docs, name)
}

// Deprecated: Use [admin.SecSys].
const SecSys = admin.SecSys

// Deprecated: Use [admin.SecKrb5].
const SecKrb5 = admin.SecKrb5

// Deprecated: Use [admin.SecKrb5i].
const SecKrb5i = admin.SecKrb5i

// Deprecated: Use [admin.SecKrb5p].
const SecKrb5p = admin.SecKrb5p

// Deprecated: Use [admin.XprtsecNone].
const XprtsecNone = admin.XprtsecNone

// Deprecated: Use [admin.XprtsecTLS].
const XprtsecTLS = admin.XprtsecTLS

// Deprecated: Use [admin.XprtsecMTLS].
const XprtsecMTLS = admin.XprtsecMTLS

// Deprecated: Use [admin.SharesMax].
const SharesMax = admin.SharesMax

// Deprecated: Use [admin.ShareNameMax].
const ShareNameMax = admin.ShareNameMax

// Deprecated: Use [admin.Share].
type Share = admin.Share

// Deprecated: Use [admin.ShareMode].
type ShareMode = admin.ShareMode

// Deprecated: Use [admin.ShareLocks].
const ShareLocks = admin.ShareLocks

// Deprecated: Use [admin.ShareDurable].
const ShareDurable = admin.ShareDurable

// Deprecated: Use [admin.ShareOptions].
func ShareOptions() []string { return admin.ShareOptions() }

// Deprecated: Use [admin.ShareOption].
func ShareOption(name string) (string, bool) { return admin.ShareOption(name) }

// Deprecated: Use [admin.AddShares].
func AddShares(ctx context.Context, docs Documents, add ...Share) error {
	return admin.AddShares(ctx, docs, add...)
}

// Deprecated: Use [admin.ReadShares].
func ReadShares(ctx context.Context, docs DocumentReader) ([]Share, error) {
	return admin.ReadShares(ctx, docs)
}

// Deprecated: Use [admin.RemoveShare].
func RemoveShare(ctx context.Context, docs Documents, name string) error {
	return admin.RemoveShare(ctx, docs, name)
}

// Deprecated: Use [admin.ShareRule].
type ShareRule = admin.ShareRule

// Deprecated: Use [admin.SMBDocuments].
const SMBDocuments = admin.SMBDocuments

// Deprecated: Use [admin.SMBServer].
type SMBServer = admin.SMBServer

// Deprecated: Use [admin.ChangeSMBServer].
func ChangeSMBServer(ctx context.Context, docs Documents, edit func(*SMBServer)) error {
	return admin.ChangeSMBServer(ctx, docs, edit)
}

// Deprecated: Use [admin.SMB].
type SMB = admin.SMB

// Deprecated: Use [admin.ReadSMB].
func ReadSMB(ctx context.Context, docs DocumentReader) (*SMB, error) { return admin.ReadSMB(ctx, docs) }

// Deprecated: This is only for Ashlar's own services.
func AddSMBNode(ctx context.Context, docs Documents, addr netip.Addr) error {
	return state.AddSMBNode(ctx, docs, addr)
}

// Deprecated: This is only for Ashlar's own services.
type SMBHead = state.SMBHead

// Deprecated: This is only for Ashlar's own services.
func PutSMBHead(ctx context.Context, docs Documents, h SMBHead) error {
	return state.PutSMBHead(ctx, docs, h)
}

// Deprecated: This is only for Ashlar's own services.
func RemoveSMBHead(ctx context.Context, docs Documents, gateway string) error {
	return state.RemoveSMBHead(ctx, docs, gateway)
}

// Deprecated: This is only for Ashlar's own services.
func ReadSMBHeads(ctx context.Context, docs DocumentReader) ([]SMBHead, error) {
	return state.ReadSMBHeads(ctx, docs)
}

// Deprecated: Use [admin.SMBUsersMax].
const SMBUsersMax = admin.SMBUsersMax

// Deprecated: Use [admin.SMBUser].
type SMBUser = admin.SMBUser

// Deprecated: Use [admin.PutSMBUser].
func PutSMBUser(ctx context.Context, docs Documents, secret []byte, name, password string) error {
	return admin.PutSMBUser(ctx, docs, secret, name, password)
}

// Deprecated: Use [admin.RemoveSMBUser].
func RemoveSMBUser(ctx context.Context, docs Documents, name string) error {
	return admin.RemoveSMBUser(ctx, docs, name)
}
