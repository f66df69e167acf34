package volumecmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/fscmd"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// defaultOwner is the value of --user and --group for the default quota.
const defaultOwner = "default"

// OwnerOptions selects a user or group quota instead of a directory quota.
type OwnerOptions struct{ User, Group string }

func (o *OwnerOptions) addFlags(inv *command.Invocation, c *cobra.Command) {
	c.Flags().StringVar(&o.User, "user", "", "the quota of this `USER` in the volume: an ID, a local name, or default")
	c.Flags().StringVar(&o.Group, "group", "", "the quota of this `GROUP` in the volume: an ID, a local name, or default")
	for _, flag := range []string{"user", "group"} {
		inv.CompleteFlag(c, flag, cobra.FixedCompletions([]string{defaultOwner}, cobra.ShellCompDirectiveNoFileComp))
	}
}

// Owner returns the selected owner, or nil for a directory quota.
func (o *OwnerOptions) Owner(c *cobra.Command) (*client.Owner, error) {
	owner, flag, value := &client.Owner{Group: o.Group != ""}, "user", o.User+o.Group
	if owner.Group {
		flag = "group"
	}
	switch {
	case o.User != "" && o.Group != "":
		return nil, cmderr.Usagef("give either --user or --group")
	case value == "" && (c.Flags().Changed("user") || c.Flags().Changed("group")): // it must not select the volume's quota
		return nil, cmderr.Usagef("--user and --group need an ID, a name, or default")
	case value == "":
		return nil, nil
	case value == defaultOwner:
		owner.Default = true
		return owner, nil
	}
	id, err := fscmd.AccountID(c.Context(), flag, value)
	if err != nil {
		return nil, err
	}
	owner.ID = uint32(id)
	return owner, nil
}

// needVolumeRoot refuses a user or group quota for a path below the root of a volume.
func needVolumeRoot(v *client.Volume, r command.VolumePath) error {
	if client.Clean(r.Name) != "." {
		return cmderr.Usagef("user and group quotas apply to a whole volume; give %s:/ as the path", v.Name())
	}
	return nil
}

func setOwnerQuota(inv *command.Invocation, v *client.Volume, r command.VolumePath, owner client.Owner, l client.Limits) error {
	if err := needVolumeRoot(v, r); err != nil {
		return err
	}
	if err := v.SetOwnerQuota(owner, l); err != nil {
		return err
	}
	inv.Sayf("set %s in volume %s; run `ashlar quota report %[2]s` to see the usage", quotaName(owner), v.Name())
	return nil
}

func removeOwnerQuota(inv *command.Invocation, v *client.Volume, r command.VolumePath, owner client.Owner) error {
	if err := needVolumeRoot(v, r); err != nil {
		return err
	}
	if err := v.RemoveOwnerQuota(owner); ashlar.KindOf(err) == ashlar.NotExist {
		return cmderr.Hintf(err, "run `ashlar quota report %s` to see the quotas", v.Name())
	} else if err != nil {
		return err
	}
	inv.Sayf("removed %s in volume %s", quotaName(owner), v.Name())
	return nil
}

func quotaName(o client.Owner) string {
	if o.Default {
		return "the default " + ownerType(o) + " quota"
	}
	return "the quota of " + o.String()
}

func ownerType(o client.Owner) string {
	if o.Group {
		return "group"
	}
	return "user"
}

// ownerQuotaEntry is a row of `ashlar quota report`. Limits of 0 are none.
type ownerQuotaEntry struct {
	Volume      string  `json:"volume"`
	Type        string  `json:"type"`
	ID          *uint32 `json:"id"` // nil for the default
	Bytes       uint64  `json:"bytes"`
	BytesLimit  uint64  `json:"bytes_limit"`
	Inodes      uint64  `json:"inodes"`
	InodesLimit uint64  `json:"inodes_limit"`
	// OwnBytesLimit and OwnInodesLimit are false for a limit that comes from the default.
	OwnBytesLimit  bool   `json:"own_bytes_limit"`
	OwnInodesLimit bool   `json:"own_inodes_limit"`
	Uncounted      uint64 `json:"uncounted"` // inodes of the volume that are still to be counted
}

func newOwnerQuotaEntry(volume string, q client.OwnerQuota) ownerQuotaEntry {
	e := ownerQuotaEntry{volume, ownerType(q.Owner), nil, q.Bytes, q.BytesLimit, q.Inodes, q.InodesLimit, q.Own.Bytes != nil, q.Own.Inodes != nil, q.Uncounted}
	if !q.Owner.Default {
		e.ID = new(q.Owner.ID)
	}
	return e
}

func (e *ownerQuotaEntry) note() string {
	var notes []string
	if e.BytesLimit > 0 && e.Bytes > e.BytesLimit || e.InodesLimit > 0 && e.Inodes > e.InodesLimit {
		notes = append(notes, "over quota")
	}
	if e.BytesLimit > 0 && !e.OwnBytesLimit {
		notes = append(notes, "default data limit")
	}
	if e.InodesLimit > 0 && !e.OwnInodesLimit {
		notes = append(notes, "default inode limit")
	}
	if e.Uncounted > 0 {
		notes = append(notes, fmt.Sprintf("being counted (inodes left: %d)", e.Uncounted))
	}
	return strings.Join(notes, ", ")
}

func newQuotaReportCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "report [VOLUME]...", Short: "show the usage and limits of users and groups",
		Long: `Lists the users and groups of all volumes, or of the volumes that you name, with
their usage and limits. A volume appears only if it has a user or group quota.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar quota report
  ashlar quota report main -json`,
		RunE: func(c *cobra.Command, a []string) error {
			list := []ownerQuotaEntry{}
			err := EachVolume(c.Context(), inv, a, func(v *client.Volume) error {
				quotas, err := v.OwnerQuotas()
				for _, q := range quotas {
					list = append(list, newOwnerQuotaEntry(v.Name(), q))
				}
				return err
			})
			if err != nil {
				return err
			}
			return printOwnerQuotas(inv, list)
		},
	}
}

func printOwnerQuotas(inv *command.Invocation, list []ownerQuotaEntry) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, list)
	}
	t := table.New("volume", "user", "group", "data", "limit", "inodes", "limit", "")
	for _, e := range list {
		bytes, inodes := limitCells(e.Bytes, e.BytesLimit, e.Inodes, e.InodesLimit)
		uid, gid := defaultOwner, ""
		if e.ID != nil {
			uid = fmt.Sprint(*e.ID)
		}
		if e.Type == "group" {
			uid, gid = gid, uid
		}
		if e.ID != nil {
			t.Add(e.Volume, uid, gid, table.Size(e.Bytes), bytes, e.Inodes, inodes, e.note())
			continue
		}
		// A default has no usage to compare with its limits.
		if e.BytesLimit > 0 {
			bytes = table.Size(e.BytesLimit)
		}
		if e.InodesLimit > 0 {
			inodes = table.Of(e.InodesLimit)
		}
		t.Add(e.Volume, uid, gid, "", bytes, "", inodes, e.note())
	}
	inv.PrintTable(t)
	return nil
}

// quotasOfOwners returns the rows of `ashlar quota get` for the user and the group of a file.
func quotasOfOwners(v *client.Volume, name string) (rows []quotaEntry, _ error) {
	quotas, err := v.OwnerQuotasOf(name)
	for _, q := range quotas {
		rows = append(rows, quotaEntry{ashlar.Name(v.Name() + ":/"), q.Bytes, q.BytesLimit, q.Inodes, q.InodesLimit, q.Uncounted > 0, q.Owner.String()})
	}
	return rows, err
}
