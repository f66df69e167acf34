package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// layoutHelp explains the layout flags that "volume create" and "volume set" share.
const layoutHelp = `The default layout policy suits most workloads. A file is split into chunks of
--chunk-size bytes. Each chunk is stored in a placement group.

The first chunk of a file uses one placement group. The rest of the file is
striped over up to --stripe-width groups, as in RAID 0: each group in turn gets
--stripe-unit bytes. A very large file changes to other groups at intervals, so
that it can use all disks.

`

// NewVolume returns `ashlar volume`.
func NewVolume(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("volume", "manage volumes, the file systems of the cluster",
		`Manages volumes. A volume is a file system in the cluster. It has a default
pool, and a layout policy that controls how new files are divided into chunks
and striped across disks.

Mount a volume with "ashlar mount CLUSTER:VOLUME DIR", or serve its directories
with "ashlar export" (NFS) or "ashlar share" (SMB).`,
		`  ashlar volume list
  ashlar volume create projects`,
		newVolumeListCmd(inv), newVolumeInfoCmd(inv), newVolumeCreateCmd(inv), newVolumeSetCmd(inv), newVolumeDeleteCmd(inv))
}

func newVolumeListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the volumes",
		Long: `Lists the volumes with their pool, number of inodes and amount of data. The
columns CHUNK, WIDTH and UNIT show the chunk size, stripe width and stripe unit
for new files. "ashlar volume create --help" explains these settings.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar volume list
  ashlar volume list -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			if inv.JSON {
				return command.PrintJSON(inv.Out, st.Volumes)
			}
			PrintVolumes(inv, st.Volumes)
			return nil
		}),
	}
}

// PrintVolumes prints the table of volumes.
func PrintVolumes(inv *command.Invocation, vs []report.VolumeStatus) {
	t := table.New("volume", "pool", "inodes", "data", "chunk", "width", "unit", "snapdir")
	for _, v := range vs {
		t.Add(table.Ref(table.Volume, v.Name), table.Ref(table.Pool, v.Pool), v.Inodes, table.Size(v.Bytes), table.Size(uint64(v.ChunkSize)), v.StripeWidth, table.Size(uint64(v.StripeUnit)),
			cmp.Or(string(v.Snapdir), "-"))
	}
	inv.PrintTable(t)
}

func newVolumeInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME", Short: "show a volume",
		Long: `Shows one volume, with the columns of "ashlar volume list".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar volume info main
  ashlar volume info main -json`,
		Args: command.Args(1, 1),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			v, err := conn.Volume(ctx, a[0])
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, v)
			}
			PrintVolumes(inv, []report.VolumeStatus{v})
			return nil
		}),
	}
}

// volumeOptions are the flags of "volume create" and "volume set".
type volumeOptions struct {
	given   field.Changes
	rename  string
	inherit bool
}

// changeLayout returns a policy with the given changes, and checks it. A stripe unit that equals the chunk size follows it.
func changeLayout(was ashlar.Policy, given field.Changes) (ashlar.Policy, error) {
	p := schema.Volumes.Apply(&schema.Volume{ChunkSize: was.ChunkSize, StripeUnit: was.StripeUnit}, given).Policy()
	if p.StripeWidth = cmp.Or(p.StripeWidth, was.StripeWidth); was.StripeUnit == was.ChunkSize && !given.Has("stripe-unit") {
		p.StripeUnit = p.ChunkSize
	}
	if err := p.Validate(); err != nil {
		return p, cmderr.Usagef("%v", err)
	}
	return p, nil
}

func newVolumeCreateCmd(inv *command.Invocation) *cobra.Command {
	o := volumeOptions{given: field.Changes{}}
	c := &cobra.Command{
		Use: "create VOLUME", Short: "create a volume",
		Long: `Creates a volume, which is an empty file system. Its pool determines the number
of replicas. By default, the root directory belongs to root. Use --uid, --gid
and --mode to let other users write to it.

` + layoutHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar volume create projects
  ashlar volume create video --pool fast --stripe-width 8`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runVolumeCreate(c.Context(), inv, o, a[0]) },
	}
	inv.AddCreateFlags(c, o.given, schema.Volumes.Fields)
	c.Flags().BoolVar(&o.inherit, "inherit", false, inheritHelp)
	return c
}

func runVolumeCreate(ctx context.Context, inv *command.Invocation, o volumeOptions, name string) (err error) {
	if !config.ValidName(name) {
		return cmderr.Usagef("invalid volume name %q: %s", name, config.NameRule)
	}
	options := schema.Volumes.New(o.given).Options()
	if !o.given.Has("pool") {
		options.Pool = "" // the masters choose
	}
	if options.Policy, err = changeLayout(ashlar.DefaultPolicy, o.given); err != nil {
		return err
	}
	if *options.Mode == 0 { // the masters would apply their default
		return cmderr.Usagef("cannot create a volume with --mode 0; use --mode 0700 to admit only its owner")
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := o.checkName(ctx, a, name); err != nil {
			return err
		}
		if err := a.CreateVolume(ctx, name, options); err != nil {
			return err
		}
		inv.OnUndo("volume delete", []string{name}) // which refuses a volume that has files
		inv.Sayf("created volume %s; mount it with: ashlar mount %s:%s DIR", name, inv.MountName(), name)
		return nil
	})
}

func newVolumeSetCmd(inv *command.Invocation) *cobra.Command {
	o := volumeOptions{given: field.Changes{}}
	c := &cobra.Command{
		Use: "set VOLUME", Short: "rename a volume or change its settings",
		Long: `Renames a volume, or changes the settings that you give. Others stay unchanged,
but a stripe unit that equals the chunk size follows it. Existing data keeps its
layout. A new chunk size applies to new files, and to files truncated to zero
while no other client has them open. A new stripe width or unit also applies
when an existing file grows into further placement groups.

"ashlar volume create --help" explains the layout policy.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar volume set main --stripe-width 8
  ashlar volume set main --snapdir hidden
  ashlar volume set main --rename old`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			if schema.Volumes.Apply(&schema.Volume{}, o.given).StripeWidth == 0 && o.given.Has("stripe-width") {
				return cmderr.Usagef("invalid --stripe-width 0: must be 1 to %d", ashlar.StripeWidthMax)
			}
			if len(o.given) == 0 && o.rename == "" {
				return command.NothingToSet(c, "--rename")
			}
			return runVolumeSet(c.Context(), inv, o, a[0])
		},
	}
	inv.AddSetFlags(c, o.given, schema.Volumes.Fields)
	inv.CompleteFlag(c, "pool", inv.CompletePools)
	c.Flags().StringVar(&o.rename, "rename", "", "new name of the volume")
	c.Flags().BoolVar(&o.inherit, "inherit", false, "with --rename: "+inheritHelp)
	return c
}

func runVolumeSet(ctx context.Context, inv *command.Invocation, o volumeOptions, name string) error {
	if o.rename != "" && !config.ValidName(o.rename) {
		return cmderr.Usagef("invalid volume name %q: %s", o.rename, config.NameRule)
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := o.checkName(ctx, a, o.rename); err != nil {
			return err
		}
		given := schema.Volumes.Apply(&schema.Volume{}, o.given)
		change := admin.VolumeChange{Rename: o.rename, Snapdir: given.Snapdir, Pool: given.Pool}
		if o.given.Has("chunk-size", "stripe-unit", "stripe-width") {
			v, err := a.Volume(ctx, name)
			if err != nil {
				return err
			}
			if change.Policy, err = changeLayout(new(schema.VolumeOf(&v)).Policy(), o.given); err != nil {
				return err
			}
		}
		if err := a.UpdateVolume(ctx, name, change); err != nil {
			return err
		}
		inv.Sayf("changed volume %s", name)
		if change.Pool != "" {
			inv.Sayf("existing files stay in their pools")
		}
		if o.rename != "" && o.rename != name {
			warnOfVolumeNameUsers(ctx, inv, a, name)
		}
		return nil
	})
}

func newVolumeDeleteCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "delete VOLUME", Short: "delete a volume",
		Long: `Deletes a volume. Without --force, it must be empty. Remove its S3 buckets
first.

"ashlar trash restore --volume" brings the volume back until the retention of
its trash ends, or its pool is deleted or needs the space. The deletion is
permanent if its trash is off, or if the volume and its trash are both empty.
The space is freed in the background.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar volume delete tmp
  ashlar volume delete tmp --force`,
		Args: command.Args(1, 1),
		RunE: inv.RunAdmin(func(ctx context.Context, ad *admin.Conn, a []string) error {
			v, _ := ad.Volume(ctx, a[0]) // the deletion reports a failure
			users := volumeUsers(ctx, inv, ad, a[0], force)
			if v.Inodes <= 1 && v.Snapshots == 0 { // otherwise the refusal below names them
				if err := inv.Confirm(users); err != nil {
					return err
				}
			}
			err := ad.DeleteVolume(ctx, a[0], force)
			if ashlar.KindOf(err) == ashlar.NotEmpty {
				what := "all its files"
				if v.Snapshots > 0 {
					what = fmt.Sprintf("all its files and snapshots (see `ashlar snapshot list %s`)", a[0])
				}
				if what += fmt.Sprintf("; it holds %s", table.Size(v.Bytes).Text); v.Trash.Retention == 0 {
					what += ", and the deletion is permanent because its trash is off"
				}
				list := fmt.Sprintf("`ashlar fs ls %s:/`", a[0])
				if v.Snapdir == report.SnapdirHidden {
					list += " (which omits /.snapshots)"
				}
				err = cmderr.NeedsForcef(inuse.WithEffects(err, users), "this would delete the volume with %s; list its contents with %s", what, list)
			}
			if err != nil {
				return err
			}
			inv.Sayf("deleted volume %s", a[0])
			warnOfVolumeNameUsers(ctx, inv, ad, a[0])
			deleted, _ := ad.DeletedVolumes(ctx) // the deletion has succeeded even without this note
			if slices.ContainsFunc(deleted, func(d report.DeletedVolume) bool { return d.ID == v.ID }) {
				command.SayInTrash(inv, v.Trash, "--volume "+a[0])
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "also delete all files and snapshots in the volume")
	return c
}
