package cli

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// callTimeout bounds one administrative request, including a leader election.
const callTimeout = 15 * time.Second

// closeTimeout bounds the end of a session.
const closeTimeout = time.Second

// pollEvery is the pause between the requests of a command that waits.
const pollEvery = 200 * time.Millisecond

// admin runs fn with a connection for administration.
func (g *global) admin(fn func(*admin.Conn) error) error {
	a, err := g.connect()
	if err != nil {
		return err
	}
	defer a.Close()
	return fn(a)
}

// withStatus runs fn on the state of the cluster.
func (g *global) withStatus(ctx context.Context, fn func(*ashlar.Status) error) error {
	return g.admin(func(a *admin.Conn) error {
		st, err := a.Status(ctx)
		if err != nil {
			return err
		}
		return fn(st)
	})
}

// missingStatus explains why st lacks a part that leaders report since 0.7.0, and only to administrators.
func missingStatus(st *ashlar.Status, part string) error {
	const next = "use the cluster secret, or a key from `ashlar key create NAME --admin`"
	if st.Upgrade == nil { // the leader is older than 0.12.0, and does not report its release
		err := failf(ashlar.Unsupported, "cannot show %s: your key is not an administrator key, or the leader is older than 0.7.0", part)
		return hintf(err, next+"; if you already do, upgrade the masters")
	}
	return hintf(failf(ashlar.Permission, "cannot show %s: your key is not an administrator key", part), next)
}

// session runs fn with a client, for a command that needs images, volumes or locks.
func (g *global) session(ctx context.Context, fn func(*client.Client) error) error {
	c, err := g.dialClient(ctx)
	if err != nil {
		return err
	}
	defer g.endSession(c)
	return fn(c)
}

// dialClient opens a session for one command.
func (g *global) dialClient(ctx context.Context) (*client.Client, error) {
	conf, _, err := g.clientConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return client.DialConfig(ctx, conf)
}

// closeClient ends a session, which releases its locks and open files.
func closeClient(c *client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.Close(ctx) // otherwise the session expires
}

// commandName is the name under which the cluster lists this process.
func commandName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("%s:%d", host, os.Getpid())
}
