package master

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// administrator returns an administrator who sees what `ashlar status` shows, even without a leader.
func (c *cluster) administrator() *advice.Administrator {
	conn := c.adminConn()
	return &advice.Administrator{
		T:   c.t,
		Run: func(args ...string) (string, error) { return "", c.runCommand(c.ctx(), conn, args) },
		Status: func() (*report.Status, error) {
			r, err := health.Look(c.ctx(), conn, 2*time.Second)
			if err != nil {
				return nil, err
			}
			if r.Partial && r.Leaderless == nil {
				return nil, errors.New("the status is incomplete")
			}
			return r.Status, nil
		},
	}
}

// aDayLater returns an administrator for whom every outage has lasted a day longer.
func (c *cluster) aDayLater() *advice.Administrator {
	conn, day := c.adminConn(), (24 * time.Hour).Seconds()
	return &advice.Administrator{T: c.t, Status: func() (*report.Status, error) {
		st := c.status()
		for i := range st.Masters {
			st.Masters[i].Silent += day
		}
		for i := range st.Nodes {
			st.Nodes[i].Silent += day
		}
		return health.Complete(c.ctx(), conn, st).Status, nil
	}}
}

func (c *cluster) adminConn() *admin.Conn {
	cl := c.clientRPC("admin")
	route := adminRoute{
		Route:   adminconn.Shared(adminconn.Caller{}, cl, masterconn.NewLeader(cl, c.addrs(), clock.Real, testLogger("admin"))),
		session: sync.OnceValue(func() *masterconn.Conn { return c.dial("admin") }),
	}
	return (*admin.Conn)(adminconn.New(route, adminconn.Options{Timeout: time.Minute, KeyRing: trust.NewKeyRing(testSecret, nil)}))
}

// adminRoute is like adminconn.Dedicated, but uses the cluster's network.
type adminRoute struct {
	adminconn.Route
	session func() *masterconn.Conn
}

func (r adminRoute) Do(ctx context.Context, req, reply wire.Message) error {
	if !wire.Changes(req) {
		return r.Call(ctx, req, reply)
	}
	return r.session().Do(ctx, ashlar.Cred{Checked: true}, req, reply)
}

func (r adminRoute) WithSession(_ context.Context, fn func(*masterconn.Conn) error) error {
	return fn(r.session())
}

// withClient calls f with a new client session.
func (c *cluster) withClient(f func(*client.Client) error) error {
	cl, err := client.DialConfig(c.ctx(), client.Config{Cluster: testCluster, Masters: c.addrs(), Secret: testSecret, Cred: &root, Dial: c.net.Dial})
	if err != nil {
		return err
	}
	return errors.Join(f(cl), cl.Close(c.ctx()))
}

// runCommand makes the calls of an advised command. A test in internal/cli checks that the command
// line accepts the advised commands.
func (c *cluster) runCommand(ctx context.Context, conn *admin.Conn, args []string) error {
	flags := flag.NewFlagSet("ashlar", flag.ContinueOnError)
	replicas, writeMin, domain := flags.Uint("replicas", 0, ""), flags.Uint("write-min", 0, ""), flags.String("domain", "", "")
	role, wait := flags.String("role", "", ""), flags.Bool("wait", false, "")
	all, force := flags.Bool("all", false, ""), flags.Bool("force", false, "")
	if i := slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		if err := flags.Parse(args[i:]); err != nil {
			return err
		}
		args = args[:i]
	}
	command, object := strings.Join(args[:len(args)-1], " "), args[len(args)-1]
	disk, _ := strconv.Atoi(object) // other commands have no number
	switch {
	case command == "pool set":
		domains := map[string]ashlar.Domain{"disk": ashlar.DomainDisk, "node": ashlar.DomainNode}
		return conn.UpdatePool(ctx, object, admin.PoolOptions{Replicas: uint8(*replicas), WriteMin: uint8(*writeMin), Domain: domains[*domain], Force: *force})
	case command == "disk drain":
		if err := conn.DrainDisk(ctx, ashlar.DiskID(disk)); err != nil || !*wait {
			return err
		}
		return conn.WaitDiskDrained(ctx, ashlar.DiskID(disk), nil)
	case command == "lost" && object == "acknowledge" && *all:
		return conn.AcknowledgeAllAmbiguous(ctx)
	case command == "disk undrain":
		return conn.UndrainDisk(ctx, ashlar.DiskID(disk))
	case command == "disk replace":
		_, err := conn.ReplaceDisk(ctx, ashlar.DiskID(disk), admin.NewDisk{})
		return err
	case strings.HasPrefix(command, "disk replace "):
		disk, _ = strconv.Atoi(args[2]) // the masters refuse disk 0
		_, err := conn.ReplaceDisk(ctx, ashlar.DiskID(disk), admin.NewDisk{Path: object})
		return err
	case strings.HasPrefix(command, "disk add "):
		_, err := conn.AddDisk(ctx, args[2], admin.NewDisk{Path: object})
		return err
	case command == "lost accept":
		plan, err := conn.PlanLoss(ctx, []ashlar.DiskID{ashlar.DiskID(disk)})
		if err == nil {
			_, err = conn.AcceptLoss(ctx, plan, nil)
		}
		return err
	case command == "tier off":
		return conn.RemoveTier(ctx, object)
	case command == "repair resume":
		return conn.ResumeRepair(ctx, object)
	case command == "disk remove":
		return conn.RemoveDisk(ctx, ashlar.DiskID(disk), *force)
	case len(args) == 4 && strings.HasPrefix(command, "node add "):
		return conn.AddMaster(ctx, args[2], object, false)
	case command == "node force-quorum":
		_, err := conn.ForceQuorum(ctx, object)
		return err
	case command == "gateway undrain":
		return conn.DrainGateway(ctx, object, false)
	case command == "node drain":
		if _, err := conn.DrainNode(ctx, object); err != nil || !*wait {
			return err
		}
		return conn.WaitNodeDrained(ctx, object, nil)
	case command == "node remove" && *role == "master":
		_, err := conn.RemoveRoles(ctx, object, admin.NodeRoles{Master: true})
		return err
	case command == "node remove" && *role == "":
		_, err := conn.RemoveNode(ctx, object)
		return err
	case command == "backup run":
		_, err := backupjob.Request(ctx, conn, object, backupjob.Requests{Backup: 1})
		return err
	case command == "backup remove":
		return c.withClient(func(cl *client.Client) error { return backupjob.Remove(ctx, cl, object) })
	case command == "snapshot schedule remove":
		return c.withClient(func(cl *client.Client) error { return cl.RemoveSchedule(ctx, object, false) })
	}
	return fmt.Errorf("the test cannot run the command %q", args)
}
