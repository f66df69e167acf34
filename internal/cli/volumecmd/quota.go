package volumecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewQuota returns `ashlar quota`.
func NewQuota(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("quota", "limit directories, volumes, users and groups",
		`Manages quotas. A quota limits the bytes and the inodes (files, directories and
symbolic links) of a directory tree, or of a user or group in a volume.

An operation that would exceed a quota fails with "Disk quota exceeded", even
for root. A buffered write may report this only at fsync or close. A chown or
clone by root ignores user and group quotas. A trash restore or rollback ignores
all quotas. Moving a large tree over SMB can exceed a quota. Inside a directory,
df shows its quota and the remaining space.

A quota counts file sizes as ls shows them, without replicas.`,
		`  ashlar quota set main:/users/anna --bytes 100GiB
  ashlar quota get main:/users/anna
  ashlar quota list`,
		newQuotaSetCmd(inv), newQuotaGetCmd(inv), newQuotaListCmd(inv), newQuotaReportCmd(inv), newQuotaRemoveCmd(inv))
}

// givenLimits returns only the limits that have a flag.
func givenLimits(given field.Changes) (l client.Limits) {
	q := schema.Quotas.New(given)
	if given.Has("bytes") {
		l.Bytes = &q.Bytes
	}
	if given.Has("inodes") {
		l.Inodes = &q.Inodes
	}
	return l
}

func newQuotaSetCmd(inv *command.Invocation) *cobra.Command {
	var o OwnerOptions
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set PATH", Short: "set the quota of a directory, volume, user or group",
		Long: `Sets the quota of a directory tree. PATH is VOLUME:/PATH or a path on a mounted
volume. Use VOLUME:/ to limit the whole volume. An omitted limit stays
unchanged.

With --user or --group, the quota limits that owner's files in the whole volume.
The value default applies to all users or groups without their own limit. ID 0
cannot be limited.

Existing files are counted in the background. Files beyond the limit are kept.
Once they are counted, usage above a limit cannot grow.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar quota set main:/users/anna --bytes 100GiB
  ashlar quota set /mnt/main/scratch --bytes 1TiB --inodes 5000000
  ashlar quota set main:/ --inodes none
  ashlar quota set main:/ --user default --bytes 50GiB`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteQuotas(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if len(given) == 0 {
				return command.NothingToSet(c)
			}
			l := givenLimits(given)
			owner, err := o.Owner(c)
			if err != nil {
				return err
			}
			return quotaAt(c.Context(), inv, a[0], func(v *client.Volume, r command.VolumePath) error {
				v = v.WithCred(ashlar.Cred{}) // the masters require an administrator key
				if owner != nil {
					return setOwnerQuota(inv, v, r, *owner, l)
				}
				if err := v.SetQuota(r.Name, l); err != nil {
					return quotaHint(err)
				}
				inv.Sayf("set the quota of %s; run `ashlar quota get %s` to see the usage", a[0], a[0])
				return nil
			})
		},
	}
	inv.AddSetFlags(c, given, schema.Quotas.Fields)
	o.addFlags(inv, c)
	return c
}

func newQuotaRemoveCmd(inv *command.Invocation) *cobra.Command {
	var o OwnerOptions
	c := &cobra.Command{
		Use: "remove PATH", Short: "remove the quota of a directory, volume, user or group",
		Long: `Removes the quota of a directory. Quotas on parent directories and
subdirectories remain.
With --user or --group, that owner returns to the default.

` +
			exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar quota remove main:/users/anna
  ashlar quota remove /mnt/main/scratch`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteQuotas(inv),
		RunE: func(c *cobra.Command, a []string) error {
			owner, err := o.Owner(c)
			if err != nil {
				return err
			}
			return quotaAt(c.Context(), inv, a[0], func(v *client.Volume, r command.VolumePath) error {
				v = v.WithCred(ashlar.Cred{}) // the masters require an administrator key
				if owner != nil {
					return removeOwnerQuota(inv, v, r, *owner)
				}
				if err := v.RemoveQuota(r.Name); err != nil {
					return quotaHint(err)
				}
				inv.Sayf("removed the quota of %s", a[0])
				return nil
			})
		},
	}
	o.addFlags(inv, c)
	return c
}

func quotaHint(err error) error {
	if ashlar.KindOf(err) == ashlar.NotExist {
		return cmderr.Hintf(err, "run `ashlar quota list` to see the quotas")
	}
	return err
}

// quotaAt runs fn on a path in a volume, or on a mounted one.
func quotaAt(ctx context.Context, inv *command.Invocation, arg string, fn func(*client.Volume, command.VolumePath) error) error {
	text, err := inv.Locate(arg, command.DirectoryUsage)
	if err != nil {
		return err
	}
	return inv.AtPath(ctx, text, fn)
}

// quotaEntry is a quota as it is printed; limits of 0 are none.
type quotaEntry struct {
	Path        ashlar.Name `json:"path"` // VOLUME:/PATH
	Bytes       uint64      `json:"bytes"`
	BytesLimit  uint64      `json:"bytes_limit"`
	Inodes      uint64      `json:"inodes"`
	InodesLimit uint64      `json:"inodes_limit"`
	Counting    bool        `json:"counting"` // what was there before is being counted
	// Owner is set for a user or group quota, for example to "user 1000".
	Owner string `json:"owner,omitempty"`
}

func quotaEntries(volume string, list []client.Quota) []quotaEntry {
	out := []quotaEntry{}
	for _, q := range list {
		out = append(out, quotaEntry{ashlar.Name(volume + ":" + q.Path), q.Bytes, q.BytesLimit, q.Inodes, q.InodesLimit, q.Counting, ""})
	}
	return out
}

func printQuotas(inv *command.Invocation, list []quotaEntry) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, list)
	}
	t := table.New("path", "data", "limit", "inodes", "limit", "")
	for _, q := range list {
		bytes, inodes := limitCells(q.Bytes, q.BytesLimit, q.Inodes, q.InodesLimit)
		note := q.Owner
		if q.Counting {
			note = strings.TrimPrefix(note+", being counted", ", ")
		}
		t.Add(q.Path, table.Size(q.Bytes), bytes, q.Inodes, inodes, note)
	}
	inv.PrintTable(t)
	return nil
}

// limitCells shows the limits of a quota, and how much of each is used.
func limitCells(bytes, bytesLimit, inodes, inodesLimit uint64) (bytesCell, inodesCell table.Cell) {
	bytesCell, inodesCell = table.Of("none"), table.Of("none")
	if bytesLimit > 0 {
		bytesCell = table.Limit(bytes, bytesLimit, config.FormatSize(bytesLimit))
	}
	if inodesLimit > 0 {
		inodesCell = table.Limit(inodes, inodesLimit, fmt.Sprint(inodesLimit))
	}
	return bytesCell, inodesCell
}

func newQuotaGetCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "get PATH", Short: "show the quotas that apply to a file or directory",
		Long: `Shows every quota that applies to PATH, with its usage and limits. The quota of
the nearest directory comes first, and the user and group quotas last.

` +
			exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar quota get main:/users/anna
  ashlar quota get /mnt/main/users/anna/src -json`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteQuotas(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return quotaAt(c.Context(), inv, a[0], func(v *client.Volume, r command.VolumePath) error {
				list, err := v.QuotasOf(r.Name)
				if err != nil {
					return err
				}
				owners, err := quotasOfOwners(v, r.Name)
				if err != nil {
					return err
				}
				if len(list)+len(owners) == 0 {
					inv.Sayf("no quota applies to %s", a[0])
					if !inv.JSON {
						return nil
					}
				}
				return printQuotas(inv, append(quotaEntries(v.Name(), list), owners...))
			})
		},
	}
}

func newQuotaListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list [VOLUME]...", Short: "list the directory quotas and their usage",
		Long: `Lists the directory quotas of all volumes, or of the volumes that you name, with
their usage and limits.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar quota list
  ashlar quota list main -json`,
		RunE: func(c *cobra.Command, a []string) error {
			list, err := ReadQuotas(c.Context(), inv, a)
			if err != nil {
				return err
			}
			return printQuotas(inv, list)
		},
	}
}

// ReadQuotas lists the quotas of some volumes, all without names.
func ReadQuotas(ctx context.Context, inv *command.Invocation, names []string) ([]quotaEntry, error) {
	list := []quotaEntry{}
	err := EachVolume(ctx, inv, names, func(v *client.Volume) error {
		qs, err := v.Quotas()
		list = append(list, quotaEntries(v.Name(), qs)...)
		return err
	})
	return list, err
}

// EachVolume calls fn for the named volumes, or for all volumes if there are no names.
func EachVolume(ctx context.Context, inv *command.Invocation, names []string, fn func(*client.Volume) error) error {
	return inv.WithFiles(ctx, func(f *command.Files) error {
		if len(names) == 0 {
			all, err := f.Client.Admin().Volumes(ctx)
			if err != nil {
				return err
			}
			for _, v := range all {
				names = append(names, v.Name)
			}
			slices.Sort(names)
		}
		for _, name := range names {
			v, err := f.Volume(ctx, command.VolumePath{Volume: strings.TrimSuffix(name, ":"), Text: name})
			if err != nil {
				return err
			}
			if err := fn(v); err != nil {
				return err
			}
		}
		return nil
	})
}

// CompleteQuotas offers the directories that have quotas, and local paths.
func CompleteQuotas(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		list, _ := ReadQuotas(ctx, inv, nil) // without an answer there is nothing to offer
		var out []string
		for _, q := range list {
			out = append(out, string(q.Path))
		}
		return out, cobra.ShellCompDirectiveDefault
	}
}
