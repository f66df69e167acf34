package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ExposedCredentials are credentials of one kind that an administrator could have read or created, and
// that [Conn.RotateTrust] does not replace.
type ExposedCredentials struct {
	Kind    string   `json:"kind"`
	Names   []string `json:"names"`
	Replace string   `json:"replace"` // how to replace them
}

// exposedRecords lists the configuration records that contain credentials.
var exposedRecords = []struct {
	prefix, kind, replace string
	encryptedOnly         bool // a record without an encrypted secret has no credential
}{
	{prefix: S3KeyDocuments, kind: "S3 keys", replace: "create a new key with `ashlar key create --s3`, then run `ashlar key revoke NAME`"},
	{prefix: accountPrefix, kind: "CHAP accounts", replace: "run `ashlar target account set NAME`, and update the initiators"},
	{prefix: wire.ImageTargetDocuments, kind: "CHAP secrets of Kubernetes volumes", replace: "move each pod to another node, which publishes its volume with a new secret"},
	{prefix: wire.PublishedDirectoryDocuments, kind: "NFS paths of Kubernetes volumes", replace: "move each pod to another node, which publishes its volume with a new secret"},
	{prefix: "smb/user/", kind: "SMB passwords", replace: "run `ashlar smb user set NAME`"},
	{prefix: keytabDocument, kind: "Kerberos keytab", replace: "create new keys in the KDC, then run `ashlar export keytab set`"},
	{prefix: "console/user/", kind: "console users", replace: "run `ashlar console user set NAME` to change the password, or `ashlar console user remove NAME`"},
	{prefix: "backup/", kind: "secret keys of backup stores", encryptedOnly: true, replace: "create a new key at the store, then run `ashlar backup set NAME --access-key ID`"},
	{prefix: "alert/receiver/", kind: "passwords and URLs of alert receivers", encryptedOnly: true, replace: "change them at the receiver, then run `ashlar alert remove NAME` and `ashlar alert add`"},
}

// ExposedCredentials lists the credentials that you must review after an administrator's access was
// misused.
func (c *Conn) ExposedCredentials(ctx context.Context) ([]ExposedCredentials, error) {
	keys, err := c.listKeys(ctx)
	if err != nil {
		return nil, err
	}
	all := []ExposedCredentials{}
	add := func(kind string, names []string, replace string) {
		if len(names) > 0 {
			all = append(all, ExposedCredentials{Kind: kind, Names: names, Replace: replace})
		}
	}
	names := map[wire.PrincipalKind][]string{}
	for _, k := range keys.Keys {
		if k.Revoked == 0 {
			names[k.Principal.Kind] = append(names[k.Principal.Kind], k.Principal.Name)
		}
	}
	add("nodes", sortedSet(names[wire.PrincipalNode]), "if you do not know one, run `ashlar key revoke node:NAME --force`")
	add("client keys", sortedSet(names[wire.PrincipalKey]), "`ashlar key list` shows who created each; replace one with `ashlar key create` and `ashlar key revoke NAME`")
	for _, kind := range exposedRecords {
		docs, _, err := c.Documents(ctx, kind.prefix)
		if err != nil {
			return nil, err
		}
		var names []string
		for _, d := range docs {
			var record struct {
				Encrypted []byte `json:"sealed"`
			}
			if !kind.encryptedOnly || state.Decode(d, &record) != nil || len(record.Encrypted) > 0 {
				names = append(names, cmp.Or(strings.Trim(strings.TrimPrefix(d.Name, kind.prefix), "/"), "nfs"))
			}
		}
		add(kind.kind, names, kind.replace)
	}
	smb, err := ReadSMB(ctx, c)
	if err == nil && smb.Server.Realm != "" {
		add("Active Directory machine account", []string{smb.Server.Realm}, "run `ashlar smb leave`, then `ashlar smb join`")
	}
	return all, err
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
