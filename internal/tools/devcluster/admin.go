package devcluster

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
)

// Connect returns the Admin of the cluster that a client file names.
func Connect(clientFile string) (Admin, error) {
	c, err := config.LoadClient(clientFile, "")
	if err != nil {
		return nil, err
	}
	conn, err := admin.ConnectConfig(admin.Config{
		Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile, Command: "ashlar dev",
	})
	if err != nil {
		return nil, err
	}
	return connAdmin{conn}, nil
}

// connAdmin is the Admin of a running cluster.
type connAdmin struct{ *admin.Conn }

// EnsureVolume implements Admin. A new volume belongs to the user of this process, who could not write to
// it otherwise.
func (a connAdmin) EnsureVolume(ctx context.Context, name string) error {
	owner := admin.VolumeOptions{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}
	if err := a.CreateVolume(ctx, name, owner); !errors.Is(err, ashlar.Exist) {
		return err
	}
	return nil
}

func (a connAdmin) Removed(ctx context.Context) (map[string]bool, error) {
	keys, err := a.Keys(ctx)
	removed := map[string]bool{}
	for _, k := range keys {
		if name, ok := strings.CutPrefix(k.Name, "node:"); ok {
			others, seen := removed[name]
			removed[name] = !k.Revoked.IsZero() && (others || !seen)
		}
	}
	return removed, err
}

func (a connAdmin) GatewayDrained(ctx context.Context, name string) (bool, error) {
	all, err := admin.Gateways(ctx, a)
	return slices.ContainsFunc(all, func(g admin.Gateway) bool { return g.Name == name && g.Drained }), err
}

func (a connAdmin) AddMaster(ctx context.Context, name, addr string) error {
	return a.Conn.AddMaster(ctx, name, addr, false)
}

func (a connAdmin) Enrol(ctx context.Context, name, file string) error {
	token, err := a.JoinToken(ctx, time.Minute)
	if err != nil {
		return err
	}
	joiner, err := enrol.NewJoiner(ctx, token)
	if err == nil {
		_, err = joiner.Join(ctx, name, file)
	}
	return err
}
