package admin

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
)

// pollInterval is the pause between the requests of a method that waits.
const pollInterval = 200 * time.Millisecond

// CommandMax is the length in bytes to which the event log truncates Config.Command.
const CommandMax = 1024

// Config holds the settings for connecting to a cluster. [LoadConfig] reads them from a client
// file.
type Config struct {
	// Cluster is the expected ID of the cluster. The zero value accepts any cluster.
	Cluster ashlar.ClusterID
	// Masters lists addresses as host:port. One reachable master is enough.
	Masters []string

	// Secret is the cluster's secret. It is not needed with a Key.
	Secret []byte
	// Key is the text of a key, as in a client file from "ashlar key create".
	Key []byte
	// NodeFile is the certificate file of this machine's node. It is used if it is readable and
	// Key is empty.
	NodeFile string
	// NodeAddr is the address of that node, as host:port.
	NodeAddr string

	// File is the client file that LoadConfig has read, if any. When the cluster's masters
	// change, or the key gets a new certificate, the connection updates this file. Clear File to prevent that.
	File string
	// Volume is the default volume. Conn.CreateKey copies it to new client files.
	Volume string

	// Name identifies the program in the list of sessions. The default is HOST:PID.
	Name string
	// Command is recorded in the event log with each change. The default is the name of the
	// program without its arguments, which may hold secrets.
	Command string
	// Timeout limits each request to the leading master, including the wait for a leader election.
	// The default is 15 seconds. If it is negative, only the context limits a request.
	Timeout time.Duration
}

// LoadConfig finds a cluster as the command line does. The argument is a client file or a
// comma-separated list of master addresses. If it is empty, LoadConfig uses $ASHLAR_CLUSTER and
// then /etc/ashlar/client.toml.
func LoadConfig(cluster string) (Config, error) {
	c, err := config.FindClient(cluster, os.LookupEnv)
	if err != nil {
		return Config{}, err
	}
	return Config{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile, NodeAddr: c.NodeAddr, File: c.File, Volume: c.Volume}, nil
}

// Conn is an administrator's connection to a cluster. It is safe for concurrent use.
//
// A Conn dials on the first request and follows the leader through elections. It reads without a
// session. The first change opens a session, so that a change takes effect exactly once.
type Conn conn

// conn keeps the internal type out of the documentation. Conn has its state but not its methods.
type conn = adminconn.Conn

// Connect returns a connection to the cluster that [LoadConfig] finds. It does not dial yet.
func Connect(cluster string) (*Conn, error) {
	conf, err := LoadConfig(cluster)
	if err != nil {
		return nil, err
	}
	return ConnectConfig(conf)
}

// ConnectConfig returns a connection to a cluster. It checks the credentials' format, but does not
// dial yet.
func ConnectConfig(conf Config) (*Conn, error) {
	keyRing, err := config.OpenKeyRing(conf.Secret, conf.Key, conf.File, conf.NodeFile)
	if err != nil {
		return nil, err
	}
	route := adminconn.Dedicated(adminconn.Caller{
		Cluster: conf.Cluster, Masters: conf.Masters, Secret: conf.Secret, KeyRing: keyRing, Name: conf.Name, Command: conf.Command,
		OnMasters: config.MastersSaver(conf.File, conf.Cluster, nil),
	})
	opts := adminconn.Options{Timeout: cmp.Or(conf.Timeout, adminconn.DefaultTimeout), KeyRing: keyRing, Node: conf.NodeAddr, Volume: conf.Volume}
	return (*Conn)(adminconn.New(route, opts)), nil
}

// wire returns the view of c that sends messages.
func (c *Conn) wire() *conn { return (*conn)(c) }

// Close ends the session and closes the network connections.
func (c *Conn) Close() { c.wire().Close() }

// Secret returns the cluster secret, which encrypts stored passwords. With an administrator key, it
// fetches the secret from the masters. With any other key, it returns nil.
func (c *Conn) Secret(ctx context.Context) ([]byte, error) { return c.wire().Secret(ctx) }

func (c *Conn) Documents(ctx context.Context, prefix string) (docs []ashlar.Document, revision uint64, err error) {
	return c.wire().Documents(ctx, prefix)
}

func (c *Conn) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	return c.wire().PutDocuments(ctx, docs...)
}

// WatchDocuments implements [ashlar.DocumentStore]. Config.Timeout does not apply.
func (c *Conn) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	return c.wire().WatchDocuments(ctx, prefix, revision)
}

// Hint returns the advice that the ashlar command prints after an error from this package, or "" if
// the error has none. The text is meant to be shown to a user and may change.
func Hint(err error) string { return cmderr.Hint(err) }
