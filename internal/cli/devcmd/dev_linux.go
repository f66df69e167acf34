package devcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
)

// devTimeout is how long a dev command other than up may take.
const devTimeout = 90 * time.Second

// NewDev returns `ashlar dev`.
func NewDev(inv *command.Invocation) *cobra.Command {
	dir := ""
	c := command.NewGroup("dev", "run a test cluster on this machine",
		`Runs a complete Ashlar cluster on this machine, for evaluation and tests.

Each node (n1, n2 and so on) is a separate process, and keeps its data under
--dir.

Do not store important data in this local cluster, because all replicas are on
one machine. The cluster can also fill the local file system almost completely:
it reserves only 64 MiB.`,
		`  ashlar dev up --dir ./try --mount ./try/mnt
  ashlar dev kill --dir ./try n1`,
		newDevUpCmd(inv, &dir),
		newDevNodeCmd(inv, &dir, "kill", "kill a node with SIGKILL, to simulate a crash",
			`Kills one node of a local cluster with SIGKILL, as if its process had crashed.
"ashlar dev start" starts the node again.`,
			"was killed", (*devcluster.Cluster).Kill),
		newDevNodeCmd(inv, &dir, "pause", "pause a node with SIGSTOP, to simulate a hang",
			`Pauses one node of a local cluster with SIGSTOP, as if its machine had hung. The
other nodes fail over after a timeout.`,
			"is paused", (*devcluster.Cluster).Pause),
		newDevNodeCmd(inv, &dir, "resume", "resume a paused node with SIGCONT",
			`Resumes a paused node with SIGCONT. The node rejoins the cluster and catches up.`,
			"is running again", (*devcluster.Cluster).Resume),
		newDevNodeCmd(inv, &dir, "start", "start a node that is stopped or was killed",
			`Starts a stopped or killed NODE. The node keeps its data, and receives the
changes that it missed.`,
			"was started", (*devcluster.Cluster).Start),
		newDevAddCmd(inv, &dir), newDevDownCmd(inv, &dir), newDevStatusCmd(inv, &dir))
	c.PersistentFlags().StringVar(&dir, "dir", "", "directory of the local cluster")
	return c
}

// devCluster makes the local cluster that --dir names.
func devCluster(inv *command.Invocation, dir string) (*devcluster.Cluster, error) {
	if dir == "" {
		return nil, cmderr.Usagef("--dir is required: give the directory of the local cluster")
	}
	path, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	exe, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return &devcluster.Cluster{
		Dir: path, Exe: exe,
		Connect: devcluster.Connect,
		Logf:    func(format string, a ...any) { fmt.Fprintf(inv.Err, "dev: "+format+"\n", a...) },
	}, nil
}

type devUpOptions struct {
	devcluster.Options
	mount         string
	mountOptional bool
	target        bool
}

func newDevUpCmd(inv *command.Invocation, dir *string) *cobra.Command {
	var o devUpOptions
	c := &cobra.Command{
		Use: "up --dir DIR", Short: "start a local cluster in the foreground",
		Long: `Starts a local cluster under DIR and runs in the foreground. The first run
creates the cluster. Later runs with the same DIR reuse its data. The command
writes the client file DIR/client.toml, and prints a login link for the web
console on standard error.

When the volume is usable, the command prints one line that begins with "ready".
At that point a leader is elected, all disks are registered, and all replicas
are in place. With --mount, the volume is also mounted.

If the volume cannot be mounted, the command fails. With --mount-optional, it
explains the cause, shows how to use "ashlar fs" instead, and runs without a
mount.

Press Ctrl-C to unmount the volume and stop the nodes. The command does not
restart a node that exits or is killed.

All nodes are chunkservers. The first 1, 3 or 5 nodes, depending on the size of
the cluster, are also masters.

With --gateways, some nodes are also gateways. Each gateway serves iSCSI on its
own port, which the "ready" line shows as portal=HOST:PORT. Use --portal to
choose an address that virtual machines or other hosts can reach. Only the first
gateway serves SMB, because Samba can run only once on a machine.

To try iSCSI, add --target, which serves a small test image to this machine. The
"ready" line then includes its URL as target=iscsi://...

With --s3, every node is a gateway and serves S3 on its own HTTP and HTTPS
ports. The command creates the bucket "demo", and a key that may use all buckets
and create more. The buckets are directories under /buckets in the volume. The
"ready" line shows the HTTPS endpoint of n1 and the key, which stay the same after a
restart. To set the AWS environment variables in a shell, run ". DIR/s3.env".
"ashlar dev status -json" shows the endpoints of all nodes.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar dev up --dir ./try --mount ./try/mnt
  ashlar dev up --dir ./try --nodes 5 --replicas 2 --volume scratch
  ashlar dev up --dir ./try --gateways 1
  ashlar dev up --dir ./try --s3
  ashlar dev up --dir ./try --portal 192.168.122.1:3260 --portal 192.168.122.1:3261`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runDevUp(c.Context(), inv, o, *dir) },
	}
	f := c.Flags()
	f.IntVar(&o.Nodes, "nodes", 0, fmt.Sprintf("number of nodes in a new cluster (default %d)", devcluster.NodesDefault))
	f.IntVar(&o.BasePort, "base-port", 0, "port of n1 in a new cluster; the other initial nodes use the following ports (default: free ports)")
	f.IntVar(&o.Replicas, "replicas", 0, "number of replicas in a new cluster (default: one for each node, up to 3)")
	f.IntVar(&o.Gateways, "gateways", 0, "minimum number of nodes that are gateways for iSCSI, NFS and SMB")
	f.StringSliceVar(&o.Portals, "portal", nil, "host:port on which one gateway serves iSCSI; may be repeated")
	f.StringVar(&o.Console, "console", "", "host:port of the web console of n1 (default: the previous run's, or a free port)")
	f.BoolVar(&o.target, "target", false, "create a small test image and serve it over iSCSI")
	f.BoolVar(&o.S3, "s3", false, "serve S3 on every node, and create a bucket and a key")
	f.StringVar(&o.Volume, "volume", "", fmt.Sprintf("name of the volume, which is created if missing (default: the previous run's, or %q)", devcluster.VolumeDefault))
	f.StringVar(&o.mount, "mount", "", "directory on which to mount the volume")
	f.BoolVar(&o.mountOptional, "mount-optional", false, "continue without a mount if the volume cannot be mounted")
	f.DurationVar(&o.Timeout, "timeout", devcluster.ReadyTimeout, "fail if the cluster is not ready after this time")
	return c
}

func runDevUp(ctx context.Context, inv *command.Invocation, o devUpOptions, dir string) error {
	c, err := devCluster(inv, dir)
	if err != nil {
		return err
	}
	if o.mount != "" {
		if o.Mount, err = filepath.Abs(o.mount); err != nil {
			return err
		}
	}
	for i, p := range o.Portals {
		if o.Portals[i], err = admin.ParsePortal(p); err != nil {
			return exit.Error{Code: exit.Usage, Err: err}
		}
	}
	if o.target && o.Gateways == 0 {
		o.Gateways = 1
	}
	var mountErr error
	if o.mountOptional {
		o.MountFailed = func(err error) { mountErr = err }
	}
	began := time.Now()
	return c.Up(ctx, o.Options, func(s *devcluster.State) {
		line := fmt.Sprintf("ready: %d nodes, volume %s, after %.1fs; client file %s", len(s.Nodes), s.Volume, time.Since(began).Seconds(), c.ClientFile())
		if s.Mount != "" {
			line += "; mounted at " + s.Mount
		}
		for _, p := range s.Portals() {
			line += " portal=" + p
		}
		if o.target {
			if err := serveTry(ctx, inv, c.ClientFile()); err != nil {
				fmt.Fprintf(inv.Err, "dev: cannot create the test target: %v\n", err)
			} else {
				line += fmt.Sprintf(" target=iscsi://%s/%s/1", s.Portals()[0], tryTarget)
			}
		}
		sayConsole(ctx, inv, c.ClientFile())
		if o.S3 {
			s3 := c.S3Access(s)
			line += fmt.Sprintf(" s3=%s access_key=%s secret_key=%s", s3.HTTPSEndpoint, s3.AccessKey, s3.SecretKey)
			fmt.Fprintf(inv.Err, "dev: to use S3, run: . %s && aws s3 ls s3://%s\n", s3.EnvFile, s3.Bucket)
		}
		if mountErr != nil {
			sayNotMounted(inv, c.ClientFile(), s.Volume, mountErr)
		}
		fmt.Fprintln(inv.Out, line)
	})
}

// sayNotMounted explains a failed optional mount, and shows how to use the volume without it.
func sayNotMounted(inv *command.Invocation, cluster, volume string, err error) {
	fmt.Fprintf(inv.Err, "dev: the volume is not mounted: %s\n", cmp.Or(cmderr.Hint(err), command.PrintableError(err)))
	fmt.Fprintf(inv.Err, `dev: the cluster works without a mount. In another terminal, run:
dev:   export ASHLAR_CLUSTER=%s
dev:   %s fs cp FILE %s:/
dev:   %[2]s fs ls %[3]s:/
`, cluster, os.Args[0], volume)
}

// sayConsole prints a login link to the console of a local cluster.
func sayConsole(ctx context.Context, inv *command.Invocation, cluster string) {
	to := forCluster(inv, cluster)
	err := to.Admin(func(a *admin.Conn) error {
		link, err := a.ConsoleLink(ctx, "", command.LoginName(), string(access.Admin))
		if err == nil {
			fmt.Fprintf(inv.Err, "dev: console: %s\ndev: the link works once. To get a new link, run: ashlar --cluster %s console login\n", link, cluster)
		}
		return err
	})
	if err != nil {
		fmt.Fprintf(inv.Err, "dev: cannot create a login link for the console: %v\n", err)
	}
}

// newDevNodeCmd makes a command that does one thing to one node.
func newDevNodeCmd(inv *command.Invocation, dir *string, verb, short, long, done string, do func(*devcluster.Cluster, context.Context, string) error) *cobra.Command {
	return &cobra.Command{
		Use: verb + " --dir DIR NODE", Short: short,
		Long:    long + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: fmt.Sprintf("  ashlar dev %s --dir ./try n1\n  ashlar dev %s --dir ./try n2 && ashlar dev status --dir ./try", verb, verb),
		Args:    command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			cl, err := devCluster(inv, *dir)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), devTimeout)
			defer cancel()
			if err := do(cl, ctx, a[0]); err != nil {
				return err
			}
			inv.Sayf("%s %s", a[0], done)
			return nil
		},
	}
}

func newDevAddCmd(inv *command.Invocation, dir *string) *cobra.Command {
	master := false
	c := &cobra.Command{
		Use: "add --dir DIR", Short: "add a node to a local cluster",
		Long: `Creates a new chunkserver node in a local cluster and starts it. A cluster can
have at most five masters, and a majority must be running to accept a new one.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar dev add --dir ./try
  ashlar dev add --dir ./try --master -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, err := devCluster(inv, *dir)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), devTimeout)
			defer cancel()
			n, err := cl.Add(ctx, master)
			if err != nil {
				return err
			}
			return inv.PrintResult(n, "started %s at %s", n.Name, n.Addr)
		},
	}
	c.Flags().BoolVar(&master, "master", false, "make the new node a master as well")
	return c
}

func newDevDownCmd(inv *command.Invocation, dir *string) *cobra.Command {
	return &cobra.Command{
		Use: "down --dir DIR", Short: "stop a local cluster",
		Long: `Unmounts the volume of the local cluster in DIR, stops all its nodes, and ends
"ashlar dev up".

The data remains in DIR for the next "ashlar dev up".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound),
		Example: `  ashlar dev down --dir ./try
  ashlar dev down --dir ./try && rm -r ./try`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, err := devCluster(inv, *dir)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), devTimeout)
			defer cancel()
			if err := cl.Down(ctx); err != nil {
				return err
			}
			inv.Sayf("stopped the local cluster")
			return nil
		},
	}
}

func newDevStatusCmd(inv *command.Invocation, dir *string) *cobra.Command {
	return &cobra.Command{
		Use: "status --dir DIR", Short: "show the processes of a local cluster",
		Long: `Shows each node of a local cluster with its state, process ID, address and
roles, and shows which master is the leader.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound),
		Example: `  ashlar dev status --dir ./try
  ashlar dev status --dir ./try -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runDevStatus(c.Context(), inv, *dir) },
	}
}

func runDevStatus(ctx context.Context, inv *command.Invocation, dir string) error {
	c, err := devCluster(inv, dir)
	if err != nil {
		return err
	}
	st, err := c.Status(ctx)
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, st)
	}
	t := table.New("node", "state", "pid", "address", "roles", "leads")
	for _, n := range st.Nodes {
		lead := ""
		if n.Leader {
			lead = "leader"
		}
		t.Add(n.Name, n.State, n.PID, n.Addr, strings.Join(n.Roles, ", "), lead)
	}
	inv.PrintTable(t)
	inv.Sayf("health: %s; client file %s", command.OrNone(st.Headline), st.Client)
	if st.Mount != "" {
		inv.Sayf("volume %s mounted at %s by pid %d", st.Volume, st.Mount, st.MountID)
	}
	if st.S3 != nil {
		inv.Sayf("S3 at %s; the key and the CA are in %s", st.S3.HTTPSEndpoint, st.S3.EnvFile)
	}
	return nil
}

// forCluster returns the state of the same command for another cluster.
func forCluster(inv *command.Invocation, cluster string) *command.Invocation {
	to := command.NewInvocation(inv.Stdio)
	to.Cluster, to.JSON, to.Logged = cluster, inv.JSON, inv.Logged
	return to
}
