package command

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// CallTimeout bounds one administrative request, including a leader election.
const CallTimeout = 15 * time.Second

// closeTimeout bounds the end of a session.
const closeTimeout = time.Second

// PollEvery is the pause between the requests of a command that waits.
const PollEvery = 200 * time.Millisecond

// Admin runs fn with a connection for administration.
func (inv *Invocation) Admin(fn func(*admin.Conn) error) error {
	a, err := inv.Connect()
	if err != nil {
		return err
	}
	defer a.Close()
	return fn(a)
}

// RunAdmin returns the RunE of a command that needs only its arguments and a connection for administration.
func (inv *Invocation) RunAdmin(run func(ctx context.Context, conn *admin.Conn, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		return inv.Admin(func(conn *admin.Conn) error { return run(c.Context(), conn, args) })
	}
}

// RunStatus returns the RunE of a command that only prints a part of the cluster's status.
func (inv *Invocation) RunStatus(show func(*report.Status) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, _ []string) error { return inv.WithStatus(c.Context(), show) }
}

// WithStatus runs fn on the state of the cluster.
func (inv *Invocation) WithStatus(ctx context.Context, fn func(*report.Status) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		st, err := a.Status(ctx)
		if err != nil {
			return err
		}
		return fn(st)
	})
}

// MissingStatus is the error for a part of the status that only administrators get.
func MissingStatus(part string) error {
	return cmderr.Hintf(Failf(ashlar.Permission, "cannot show %s: your key is not an administrator key", part),
		"use the cluster secret, or a key from `ashlar key create NAME --admin`")
}

// Session runs fn with a client, for a command that needs images, volumes or locks.
func (inv *Invocation) Session(ctx context.Context, fn func(*client.Client) error) error {
	c, err := inv.DialClient(ctx)
	if err != nil {
		return err
	}
	defer inv.EndSession(c)
	return fn(c)
}

// DialClient opens a session for one command.
func (inv *Invocation) DialClient(ctx context.Context) (*client.Client, error) {
	conf, _, err := inv.ClientConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return client.DialConfig(ctx, conf)
}

// CloseClient ends a session, which releases its locks and open files.
func CloseClient(c *client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.Close(ctx) // otherwise the session expires
}

// CommandName is the name under which the cluster lists this process.
func CommandName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("%s:%d", host, os.Getpid())
}

// LoginName returns the name of the user who runs this command, looking through sudo.
func LoginName() string {
	if u, err := user.Current(); err == nil {
		return cmp.Or(os.Getenv("SUDO_USER"), u.Username)
	}
	return fmt.Sprint(os.Getuid())
}
