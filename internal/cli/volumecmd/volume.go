package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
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
		RunE: func(c *cobra.Command, _ []string) error {
			return inv.WithStatus(c.Context(), func(st *report.Status) error {
				if inv.JSON {
					return command.PrintJSON(inv.Out, st.Volumes)
				}
				PrintVolumes(inv, st.Volumes)
				return nil
			})
		},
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
		RunE: func(c *cobra.Command, a []string) error {
			return inv.Admin(func(conn *admin.Conn) error {
				v, err := conn.Volume(c.Context(), a[0])
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, v)
				}
				PrintVolumes(inv, []report.VolumeStatus{v})
				return nil
			})
		},
	}
}

type volumeOptions struct {
	chunk   string
	width   uint8
	unit    string
	pool    string
	mode    string
	uid     uint32
	gid     uint32
	rename  string
	snapdir string
	inherit bool
	force   bool
}

func (o *volumeOptions) addPolicyFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.chunk, "chunk-size", "", "size of the chunks into which files are split: a power of two from 64KiB to 64MiB"+command.CreateDefault(c, "64MiB"))
	f.Uint8Var(&o.width, "stripe-width", 0, "number of placement groups over which a large file is striped, 1 to 8"+command.CreateDefault(c, "4"))
	f.StringVar(&o.unit, "stripe-unit", "", "size of each piece of a stripe: a power of two from 64KiB to the chunk size"+command.CreateDefault(c, "the chunk size"))
}

// SnapdirValues lists the values of --snapdir.
var SnapdirValues = []string{string(report.SnapdirHidden), string(report.SnapdirVisible)}

func (o *volumeOptions) addSnapdirFlag(inv *command.Invocation, c *cobra.Command) {
	c.Flags().StringVar(&o.snapdir, "snapdir", "", "whether listings show /.snapshots: hidden or visible"+command.CreateDefault(c, "hidden"))
	inv.CompleteFlag(c, "snapdir", cobra.FixedCompletions(SnapdirValues, cobra.ShellCompDirectiveNoFileComp))
}

func (o *volumeOptions) parseSnapdir() (report.Snapdir, error) {
	s := report.Snapdir(strings.ToLower(o.snapdir))
	if s != "" && !s.Valid() {
		return "", cmderr.Usagef("invalid --snapdir %q: must be hidden or visible", o.snapdir)
	}
	return s, nil
}

// apply lays the options over a policy and checks the result.
func (o *volumeOptions) apply(p ashlar.Policy) (ashlar.Policy, error) {
	follow := p.StripeUnit == p.ChunkSize
	if o.chunk != "" {
		n, err := config.ParseSize(o.chunk)
		if err != nil || n > ashlar.ChunkSizeMax {
			return p, cmderr.Usagef("invalid --chunk-size %q: must be from 64KiB to 64MiB", o.chunk)
		}
		p.ChunkSize = uint32(n)
		if follow {
			p.StripeUnit = p.ChunkSize
		}
	}
	if o.unit != "" {
		n, err := config.ParseSize(o.unit)
		if err != nil || n > ashlar.ChunkSizeMax {
			return p, cmderr.Usagef("invalid --stripe-unit %q: must be from 64KiB to the chunk size", o.unit)
		}
		p.StripeUnit = uint32(n)
	}
	if o.width != 0 {
		p.StripeWidth = o.width
	}
	if err := p.Validate(); err != nil {
		return p, cmderr.Usagef("%v", err)
	}
	return p, nil
}

func newVolumeCreateCmd(inv *command.Invocation) *cobra.Command {
	var o volumeOptions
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
	o.addPolicyFlags(c)
	o.addSnapdirFlag(inv, c)
	f := c.Flags()
	f.StringVar(&o.pool, "pool", "", "pool that stores the volume's data (default: the pool named default)")
	f.StringVar(&o.mode, "mode", "0755", "permissions of the root directory, in octal")
	f.Uint32Var(&o.uid, "uid", 0, "user ID that owns the root directory")
	f.Uint32Var(&o.gid, "gid", 0, "group ID of the root directory")
	f.BoolVar(&o.inherit, "inherit", false, inheritHelp)
	return c
}

func runVolumeCreate(ctx context.Context, inv *command.Invocation, o volumeOptions, name string) error {
	if !config.ValidName(name) {
		return cmderr.Usagef("invalid volume name %q: %s", name, config.NameRule)
	}
	policy, err := o.apply(ashlar.DefaultPolicy)
	if err != nil {
		return err
	}
	snapdir, err := o.parseSnapdir()
	if err != nil {
		return err
	}
	var mode uint16
	if _, err := fmt.Sscanf(o.mode, "%o", &mode); err != nil || mode&^ashlar.ModeMask != 0 {
		return cmderr.Usagef("invalid --mode %q: must be an octal mode such as 0755", o.mode)
	}
	if mode == 0 { // the masters would apply their default
		return cmderr.Usagef("cannot create a volume with --mode 0; use --mode 0700 to admit only its owner")
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := o.checkName(ctx, a, name); err != nil {
			return err
		}
		err := a.CreateVolume(ctx, name, admin.VolumeOptions{Pool: o.pool, Policy: policy, Mode: &mode, UID: o.uid, GID: o.gid, Snapdir: snapdir})
		if err != nil {
			return err
		}
		inv.OnUndo("volume delete", []string{name}) // which refuses a volume that has files
		inv.Sayf("created volume %s; mount it with: ashlar mount %s:%s DIR", name, inv.MountName(), name)
		return nil
	})
}

func newVolumeSetCmd(inv *command.Invocation) *cobra.Command {
	var o volumeOptions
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
		RunE: func(c *cobra.Command, a []string) error { return runVolumeSet(c.Context(), inv, o, a[0]) },
	}
	o.addPolicyFlags(c)
	o.addSnapdirFlag(inv, c)
	c.Flags().StringVar(&o.pool, "pool", "", "pool for new files, except in directories with their own pool")
	inv.CompleteFlag(c, "pool", inv.CompletePools)
	c.Flags().StringVar(&o.rename, "rename", "", "new name of the volume")
	c.Flags().BoolVar(&o.inherit, "inherit", false, "with --rename: "+inheritHelp)
	return c
}

func runVolumeSet(ctx context.Context, inv *command.Invocation, o volumeOptions, name string) error {
	layout := o.chunk != "" || o.unit != "" || o.width != 0
	snapdir, err := o.parseSnapdir()
	if err != nil {
		return err
	}
	if !layout && o.rename == "" && snapdir == "" && o.pool == "" {
		return cmderr.Usagef("nothing to set; give --rename, --pool, --snapdir, --chunk-size, --stripe-width or --stripe-unit")
	}
	if o.rename != "" && !config.ValidName(o.rename) {
		return cmderr.Usagef("invalid volume name %q: %s", o.rename, config.NameRule)
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := o.checkName(ctx, a, o.rename); err != nil {
			return err
		}
		change := admin.VolumeChange{Rename: o.rename, Snapdir: snapdir, Pool: o.pool}
		if layout {
			v, err := a.Volume(ctx, name)
			if err != nil {
				return err
			}
			if change.Policy, err = o.apply(ashlar.Policy{ChunkSize: v.ChunkSize, StripeWidth: uint8(v.StripeWidth), StripeUnit: v.StripeUnit}); err != nil {
				return err
			}
		}
		if err := a.UpdateVolume(ctx, name, change); err != nil {
			return err
		}
		inv.Sayf("changed volume %s", name)
		if o.pool != "" {
			inv.Sayf("existing files stay in their pools")
		}
		if o.rename != "" && o.rename != name {
			warnOfVolumeNameUsers(ctx, inv, a, name)
		}
		return nil
	})
}

func newVolumeDeleteCmd(inv *command.Invocation) *cobra.Command {
	var o volumeOptions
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
		RunE: func(c *cobra.Command, a []string) error {
			return inv.Admin(func(ad *admin.Conn) error {
				v, _ := ad.Volume(c.Context(), a[0]) // the deletion reports a failure
				users := volumeUsers(c.Context(), inv, ad, a[0], o.force)
				if v.Inodes <= 1 && v.Snapshots == 0 { // otherwise the refusal below names them
					if err := inv.Confirm(users); err != nil {
						return err
					}
				}
				err := ad.DeleteVolume(c.Context(), a[0], o.force)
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
				warnOfVolumeNameUsers(c.Context(), inv, ad, a[0])
				deleted, _ := ad.DeletedVolumes(c.Context()) // the deletion has succeeded even without this note
				if slices.ContainsFunc(deleted, func(d report.DeletedVolume) bool { return d.ID == v.ID }) {
					command.SayInTrash(inv, v.Trash, "--volume "+a[0])
				}
				return nil
			})
		},
	}
	c.Flags().BoolVar(&o.force, "force", false, "also delete all files and snapshots in the volume")
	return c
}
