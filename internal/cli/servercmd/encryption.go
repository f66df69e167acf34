package servercmd

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewEncryption returns `ashlar encryption`.
func NewEncryption(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("encryption", "show and require encryption at rest",
		`Ashlar detects LUKS under its storage, and can require it. You format and unlock
the devices with cryptsetup and clevis.`,
		"  ashlar encryption status\n  ashlar encryption require",
		newEncryptionStatusCmd(inv), inv.WithForceFlag(newEncryptionRequireCmd(inv)), inv.WithForceFlag(newRecoveryKeyCmd(inv)))
}

// showEncryption prints the state of encryption at rest. It first makes the change, unless that is nil.
func showEncryption(ctx context.Context, inv *command.Invocation, change func(*admin.Conn) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		var nodes []admin.Node // a change prints only the settings
		var err error
		if change != nil {
			err = change(a)
		}
		if err == nil && (change == nil || inv.JSON) {
			nodes, err = a.Nodes(ctx)
		}
		if err != nil {
			return err
		}
		e, err := a.Encryption(ctx, nodes)
		if err != nil {
			return err
		}
		return printEncryption(inv, e)
	})
}

// confirmEncryption refuses a change that weakens encryption at rest, unless it is forced.
func confirmEncryption(ctx context.Context, inv *command.Invocation, a *admin.Conn, change func(*weakening.Encryption)) error {
	was, err := state.ReadEncryption(ctx, a)
	now := was
	change(&now)
	return cmp.Or(err, inv.Confirm(weakening.EncryptionAtRest(was, now)))
}

func printEncryption(inv *command.Invocation, e *admin.Encryption) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, e)
	}
	if len(e.Locations) > 0 {
		t := table.New("node", "kind", "path", "state", "detail")
		for _, l := range e.Locations {
			t.Add(table.Ref(table.Node, l.Node), l.Kind, cmp.Or(l.Path, "-"), table.StateOf(l.State), l.Detail)
		}
		inv.PrintTable(t)
	}
	if e.Required {
		inv.Sayf("encryption at rest is required")
	} else {
		inv.Sayf("encryption at rest is not required")
	}
	for _, key := range e.RecoveryKeys {
		inv.Sayf("recovery key: %s", key)
	}
	if len(e.RecoveryKeys) == 0 {
		inv.Sayf("no recovery key: metadata backups outside the data disks are not encrypted")
	}
	return nil
}

func newEncryptionStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show which storage is encrypted",
		Long: `Shows each node's data directory, secret file, disks, catalogs and swap space.

  encrypted  dm-crypt is on every path to a drive
  plain      a drive receives unencrypted data
  locked     the encrypted file system is not mounted
  unknown    the node is down, or the drives cannot be found, as under ZFS

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar encryption status\n  ashlar encryption status -json",
		Args:    command.Args(0, 0),
		RunE:    func(c *cobra.Command, _ []string) error { return showEncryption(c.Context(), inv, nil) },
	}
}

func newEncryptionRequireCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "require [on|off]", Short: "make the nodes refuse unencrypted storage",
		Long: `Fails unless all nodes are running on encrypted storage.
Afterwards, a node opens only encrypted disks, and waits at its start while its
data directory, secret file or swap space is not encrypted. S3 accepts and
reports AES256. "off" undoes this, and needs --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar encryption require\n  ashlar encryption require off --force",
		Args:    command.Args(0, 1), ValidArgs: []string{"on", "off"},
		RunE: func(c *cobra.Command, a []string) error {
			word := "on"
			if len(a) > 0 {
				word = strings.ToLower(strings.TrimSpace(a[0]))
			}
			if !slices.Contains(c.ValidArgs, word) {
				return cmderr.Usagef("invalid argument %q: must be on or off", a[0])
			}
			return showEncryption(c.Context(), inv, func(a *admin.Conn) error {
				if err := confirmEncryption(c.Context(), inv, a, func(e *weakening.Encryption) { e.Required = word == "on" }); err != nil {
					return err
				}
				return a.RequireEncryption(c.Context(), word == "on")
			})
		},
	}
}

func newRecoveryKeyCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "recovery-key PUBLIC-KEY...", Short: "encrypt the metadata backups that leave the cluster",
		Long: `Sets the keys for new copies in the extra directory and from "ashlar metadata
fetch". Create a key with "ashlar backup keygen". The word none removes all
keys, and needs --force. Older copies still need their old key.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar encryption recovery-key age1...\n  ashlar encryption recovery-key none --force",
		Args:    command.Args(1, -1),
		RunE: func(c *cobra.Command, keys []string) error {
			if len(keys) == 1 && strings.EqualFold(strings.TrimSpace(keys[0]), "none") {
				keys = nil
			}
			return showEncryption(c.Context(), inv, func(a *admin.Conn) error {
				if err := confirmEncryption(c.Context(), inv, a, func(e *weakening.Encryption) { e.RecoveryKeys = keys }); err != nil {
					return err
				}
				return a.SetRecoveryKeys(c.Context(), keys)
			})
		},
	}
}
