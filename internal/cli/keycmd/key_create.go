package keycmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

type keyOptions struct {
	given  field.Changes
	key    *schema.ClientKey // of an S3 key, it has the settings that both kinds have
	output string
	s3     s3KeyOptions
}

func newKeyCreateCmd(inv *command.Invocation) *cobra.Command {
	o := keyOptions{given: field.Changes{}}
	c := &cobra.Command{
		Use: "create NAME", Short: "create a key for a client file or for S3",
		Long: `Creates a key and writes it to the client file NAME.toml. The private key is
generated locally and is stored only in this file. Copy the file to the client
as /etc/ashlar/client.toml with mode 0600, or pass it with --cluster.

A key needs a scope. With --volume or --images, it can read and write the
volumes and pools that you list. With --all-volumes, it can read and write all
present and future volumes and images. Only a key with --admin can create,
snapshot or delete volumes, or otherwise administer the cluster.

With --expires, the cluster revokes the key at that time. "ashlar status" warns
during the last 14 days if the key is in use.

The rights are part of the key's certificate. To change them, create a new key
and revoke the old one. "ashlar key set" changes the owner and the expiry of any
key, and the rights of an S3 key.

` + s3KeyHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar key create web --volume main --read-only --squash --from 10.0.0.0/8
  ashlar key create kubernetes --provision --images default --volume main
  ashlar key create ops --admin --owner anna --expires 90d --output ~/ashlar.toml
  ashlar key create restic --s3 --bucket backups/host1/ --output restic.env
  ashlar key create team --s3 --create-in main:/buckets --uid 2001 --gid 2001`,
		Args: command.Args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, names []string) error {
			if o.key = schema.ClientKeys.New(o.given); !o.given.Has("owner") {
				o.key.Owner = inv.UserName()
			}
			if err := checkClientKey(names[0], o.key); err != nil {
				return err
			}
			if err := o.s3.check(inv, c, o.given); err != nil {
				return err
			}
			if k := o.key; !o.s3.enabled && !k.Admin && !k.AllVolumes && len(k.Volumes)+len(k.Images) == 0 {
				return cmderr.Usagef("a key needs a scope; give --volume VOLUME, --images POOL, --all-volumes or --admin")
			}
			return inv.Admin(func(a *admin.Conn) error { return runKeyCreate(c.Context(), inv, a, names[0], &o) })
		},
	}
	inv.AddCreateFlags(c, o.given, schema.ClientKeys.Fields, schema.S3Keys.Fields)
	c.Flags().StringVarP(&o.output, "output", "o", "", "file to write, or - for standard output (default NAME.toml, or - with --s3)")
	o.s3.addFlags(inv, c)
	inv.CompleteFlag(c, "images", completeImagePools(inv))
	inv.CompleteFlag(c, "volume", inv.CompleteVolumeNames)
	return c
}

// checkClientKey refuses settings that are wrong in every cluster.
func checkClientKey(name string, k *schema.ClientKey) error {
	if !config.ValidName(name) {
		return cmderr.Usagef("invalid key name %q: %s", name, config.NameRule)
	}
	if k.Provision && (k.Admin || k.ReadOnly || k.Squash || len(k.Volumes)+len(k.Images) == 0) {
		return cmderr.Usagef("--provision needs --images or --volume, and cannot be combined with --admin, --read-only or --squash")
	}
	if k.AllVolumes && len(k.Volumes)+len(k.Images) > 0 {
		return cmderr.Usagef("--all-volumes cannot be combined with --volume or --images")
	}
	if len(k.Images) > 0 && k.Squash {
		return cmderr.Usagef("--images cannot be combined with --squash, because images are owned by root")
	}
	if len(k.Volumes)+len(k.Images) > admin.KeyVolumesMax || len(k.From) > admin.KeyRangesMax {
		return cmderr.Usagef("too many restrictions: a key can list at most %d volumes and pools, and %d address ranges", admin.KeyVolumesMax, admin.KeyRangesMax)
	}
	return nil
}

// untilText continues the rights of a key with its expiry.
func untilText(expires time.Time) string {
	if expires.IsZero() {
		return ""
	}
	return ", until " + field.FormatTime(expires)
}

func runKeyCreate(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, o *keyOptions) (err error) {
	file := cmp.Or(o.output, name+".toml")
	if o.s3.enabled {
		file = cmp.Or(o.output, "-")
	}
	if file != "-" { // first: a key that cannot be written is not made
		f, ferr := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(ferr, fs.ErrExist) {
			return cmderr.Hintf(ferr, "remove the existing file, or choose another file with --output")
		}
		if ferr != nil {
			return ferr
		}
		defer func() {
			if _ = f.Close(); err != nil {
				_ = os.Remove(file)
			}
		}()
	}
	if o.s3.enabled {
		return runS3KeyCreate(ctx, inv, a, name, file, o)
	}
	info, text, err := a.CreateKey(ctx, name, *o.key.Options())
	if err != nil {
		return err
	}
	if file == "-" {
		if inv.JSON {
			return command.PrintJSON(inv.Out, map[string]string{"name": name, "id": info.ID, "text": string(text)})
		}
		_, err = inv.Out.Write(text)
		return err
	}
	if err := config.WriteFile(file, text, 0o600); err != nil {
		return cmderr.Hintf(err, "the key was created but not saved: run `ashlar key revoke %s`, then create it again", name)
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]string{"name": name, "id": info.ID, "file": file})
	}
	inv.Sayf("key %s may %s\nwritten: %s\nnext: copy the file to the client as %s, with mode 0600", name, keyRights(&info)+untilText(info.Expires), file, config.DefaultClientFile)
	return nil
}

func completeImagePools(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) (pools []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		_ = inv.WithStatus(ctx, func(st *report.Status) error { // nothing is offered then
			for _, i := range st.Images {
				pools = append(pools, i.Pool)
			}
			return nil
		})
		return pools, cobra.ShellCompDirectiveNoFileComp
	}
}
