package poolcmd

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewPool returns `ashlar pool`.
func NewPool(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("pool", "manage pools, which control how data is replicated",
		`Manages pools. A pool defines which disks store its data (selected by label),
how many replicas it keeps, and its failure domain.

A new cluster has one pool, named "default".`,
		`  ashlar pool list
  ashlar pool create fast --labels ssd`,
		newPoolListCmd(inv), newPoolInfoCmd(inv), newPoolCreateCmd(inv), newPoolSetCmd(inv), newPoolDeleteCmd(inv),
		newPoolAssignCmd(inv), newPoolUnassignCmd(inv), newPoolDirectoriesCmd(inv))
}

func newPoolListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the pools",
		Long: `Lists the pools with their settings and usable capacity. The column COPIES is
the number of replicas, DOMAIN is the failure domain, and GROUPS is the number
of placement groups.

USABLE is the amount of data that the pool can store, after replication and the
reserves of the disks. FREE is the part of it that is left. Pools that use the
same disks share their free space.

If a pool has a cold tier, further columns show its code, the encoded data, the
disk space that the tier saves, and the data that is due for encoding.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar pool list
  ashlar pool list -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			if inv.JSON {
				return command.PrintJSON(inv.Out, st.Pools)
			}
			PrintPools(inv, st.Pools, st.Tiers)
			return nil
		}),
	}
}

// PrintPools prints a table of pools. It has columns for tiers only if there are some.
func PrintPools(inv *command.Invocation, ps []report.PoolStatus, tiers []report.TierStatus) {
	columns := []string{"pool", "copies", "write-min", "domain", "labels", "groups", "repair-after", "repair-bandwidth", "usable", "free", "used"}
	if len(tiers) > 0 {
		columns = append(columns, "tier", "encoded", "saved", "backlog")
	}
	t := table.New(columns...)
	for _, p := range ps {
		usable, free, used := table.Of("?"), table.Of("?"), table.Of("?")
		if c := p.Capacity; c != nil {
			usable, free, used = table.Size(c.Total), table.Size(c.Free), table.Fraction(c.Total-c.Free, c.Total)
		}
		row := []any{
			table.Ref(table.Pool, p.Name), p.Replicas, p.WriteMin, p.Domain, strings.Join(p.Labels, ","), p.Groups,
			time.Duration(p.Repair.After * float64(time.Second)), table.Rate(p.Repair.Limit), usable, free, used,
		}
		if i := slices.IndexFunc(tiers, func(t report.TierStatus) bool { return t.Pool == p.Name }); i >= 0 {
			row = append(row, tiers[i].Code, table.Size(tiers[i].ColdBytes), table.Size(tiers[i].SavedBytes), table.Size(tiers[i].BacklogBytes))
		} else if len(tiers) > 0 {
			row = append(row, "-", "-", "-", "-")
		}
		t.Add(row...)
	}
	inv.PrintTable(t)
}

// PrintCapacity prints the usable capacity of a pool and its forecast, if the leader knows them.
func PrintCapacity(inv *command.Invocation, p *report.PoolStatus) {
	if c := p.Capacity; c != nil {
		inv.Sayf("Usable capacity of pool %s: %s free of %s; %s", p.Name, config.FormatSize(c.Free), config.FormatSize(c.Total), c.Outlook())
	}
}

func newPoolInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info POOL", Short: "show a pool and its placement groups",
		Long: `Shows the settings, repair progress and usable capacity of a pool, with an
estimate of when it will be full. It also shows the pool's cold tier, and lists
its placement groups.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar pool info default
  ashlar pool info default -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runPoolInfo(c.Context(), inv, a[0]) },
	}
}

func runPoolInfo(ctx context.Context, inv *command.Invocation, name string) error {
	return inv.WithStatus(ctx, func(st *report.Status) error {
		for _, p := range st.Pools {
			if p.Name != name {
				continue
			}
			in := []report.GroupStatus{}
			for _, gr := range st.Groups {
				if gr.Pool == name {
					in = append(in, gr)
				}
			}
			var tier *report.TierStatus
			if t, err := admin.FindTier(st, name); err == nil {
				tier = &t
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, struct {
					report.PoolStatus
					Tier *report.TierStatus   `json:"tier,omitempty"`
					In   []report.GroupStatus `json:"placement_groups"`
				}{p, tier, in})
			}
			PrintPools(inv, []report.PoolStatus{p}, nil)
			inv.Sayf("\nRepair: %s", clustercmd.RepairLine(p.Repair))
			PrintCapacity(inv, &p)
			if tier != nil {
				inv.Sayf("\nCold tier")
				printTierDetails(inv, *tier)
			}
			inv.Sayf("\nPlacement groups: %s", clustercmd.GroupSummary(in))
			clustercmd.PrintGroups(inv, in)
			return nil
		}
		return cmderr.Hintf(ashlar.E("pool", ashlar.NotExist, name, nil), "run `ashlar pool list` to see the pools")
	})
}

// poolOptions checks the name of a pool, and returns the request with only the given settings.
func poolOptions(name string, given field.Changes) (*admin.PoolOptions, error) {
	p := schema.Pools.Apply(&schema.Pool{}, given)
	if !config.ValidName(name) {
		return nil, cmderr.Usagef("invalid pool name %q: %s", name, config.NameRule)
	}
	if p.Replicas > 0 && p.WriteMin > p.Replicas {
		return nil, cmderr.Usagef("invalid --write-min %d: must not exceed the number of replicas (%d)", p.WriteMin, p.Replicas)
	}
	if given.Has("labels") {
		p.Labels = append([]string{}, p.Labels...) // an empty list removes the labels
	}
	domain, _ := ashlar.ParseDomain(p.Domain) // it is valid or empty
	return &admin.PoolOptions{
		Replicas: p.Replicas, WriteMin: p.WriteMin, Domain: domain, Labels: p.Labels, RepairAfter: p.RepairAfter, RepairBandwidth: p.RepairBandwidth,
	}, nil
}

func newPoolCreateCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "create POOL", Short: "create a pool",
		Long: `Creates a pool. Without --labels, it uses all disks. The command fails if the
matching disks span fewer failure domains than --replicas. If no disk matches
yet, the pool can store data once they span --write-min failure domains.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar pool create fast --labels ssd
  ashlar pool create scratch --replicas 1`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			m, err := poolOptions(a[0], given)
			if err != nil {
				return err
			}
			return changePool(c.Context(), inv, a[0], "created", m.Labels, func(conn *admin.Conn) error { return conn.CreatePool(c.Context(), a[0], *m) })
		},
	}
	inv.AddCreateFlags(c, given, schema.Pools.Fields)
	return c
}

// changePool makes a change, and then prints that the pool is done. It warns if the new labels match no disk.
func changePool(ctx context.Context, inv *command.Invocation, name, done string, labels []string, change func(*admin.Conn) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		if err := change(a); err != nil {
			return err
		}
		inv.Sayf("%s pool %s", done, name)
		if len(labels) == 0 {
			return nil
		}
		if st, err := a.Summary(ctx); err == nil { // the change has succeeded even without this warning
			if warning := siteconfig.LabelWarning(labels, st.Disks); warning != "" {
				fmt.Fprintln(inv.Err, "warning:", warning)
			}
		}
		return nil
	})
}

func newPoolSetCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set POOL", Short: "change the settings of a pool",
		Long: `Changes the settings of a pool while it is in use. Settings that you do not give
stay unchanged. Replicas are added, moved or removed in the background. "ashlar
repair status" shows the copying. The command fails if the pool would have more
replicas than failure domains. Nodes that are down count.

If you give --replicas alone, write-min follows it. With three or more replicas,
write-min rises to 2 as soon as all data has two replicas. With fewer, it is 1.

To lower the replicas, write-min or the failure domain of a pool that has
volumes or images, you need --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar pool set default --replicas 3
  ashlar pool set default --repair-bandwidth 50MiB --repair-after 30m`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			m, err := poolOptions(a[0], given)
			if err != nil {
				return err
			}
			if reflect.DeepEqual(*m, admin.PoolOptions{}) { // 0 leaves a setting unchanged
				return command.NothingToSet(c)
			}
			m.Force = force
			return changePool(c.Context(), inv, a[0], "changed", m.Labels, func(conn *admin.Conn) error { return conn.UpdatePool(c.Context(), a[0], *m) })
		},
	}
	inv.AddSetFlags(c, given, schema.Pools.Fields)
	c.Flags().BoolVar(&force, "force", false, "allow fewer replicas, a lower write-min or a smaller failure domain")
	return c
}

func newPoolDeleteCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "delete POOL", Short: "delete an empty pool",
		Long: `Deletes a pool. The command fails if the pool still contains volumes, images or
files, even in snapshots or the trash, or is assigned to a directory.

With --force, it first erases the pool's deleted images from the trash, and its
deleted volumes that use no other pool. Without --force, it lists them.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar pool delete scratch
  ashlar volume delete tmp --force && ashlar pool delete scratch --force`,
		Args: command.Args(1, 1),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) (err error) {
			var erased []string
			if force {
				erased, err = conn.DeletePoolAndTrash(ctx, a[0])
			} else {
				err = conn.DeletePool(ctx, a[0])
			}
			if len(erased) > 0 {
				inv.Sayf("erased from the trash: %s", strings.Join(erased, ", "))
			}
			if err == nil {
				inv.Sayf("deleted pool %s", a[0])
			}
			return err
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "permanently erase the pool's deleted volumes and images")
	return c
}
