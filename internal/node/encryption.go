package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// askTimeout limits the wait for the leader's encryption settings before a node starts.
	askTimeout = time.Second
	// examineTimeout limits the answer to wire.GetEncryption.
	examineTimeout = 5 * time.Second
)

// AwaitUnlocked waits while the configuration file of a node, its secret file or its data directory is
// on a locked device. It fails only if ctx ends.
func AwaitUnlocked(ctx context.Context, log *slog.Logger, file string, over []config.Override) error {
	return encryption.ThisMachine().AwaitUnlocked(ctx, reportWaiting(log), func() []string { return config.StartPaths(file, over...) })
}

// reportWaiting returns a function that tells the log and the service manager why the node does not start.
func reportWaiting(log *slog.Logger) func(error) {
	return func(cause error) {
		log.Error("the node cannot start yet, and is waiting", "err", cause)
		if conn, err := net.Dial("unixgram", os.Getenv("NOTIFY_SOCKET")); err == nil {
			(&supervisor{conn: conn, log: log}).notify("STATUS=waiting: " + ashlar.Printable(cause.Error()))
			conn.Close()
		}
	}
}

// awaitEncryption creates the guard, and waits while the node lacks the encryption that the cluster
// requires. It fails only if ctx ends.
func (n *Node) awaitEncryption(ctx context.Context) error {
	n.encryption = encryption.NewGuard(encryption.ThisMachine(), n.currentConfig, n.log)
	return n.encryption.AwaitRequirement(ctx, reportWaiting(n.log), n.askEncryptionSettings)
}

// currentConfig returns the configuration with the disks that commands have added and removed.
func (n *Node) currentConfig() *config.Serve {
	c := *n.conf
	c.Disks, _ = chunkserver.CurrentDisks(n.conf) // the chunkserver reports the error
	return &c
}

// askEncryptionSettings asks each other master once. Only a leader answers.
func (n *Node) askEncryptionSettings(ctx context.Context) (s wire.EncryptionSettings, _ error) {
	c := n.conf
	addrs := slices.DeleteFunc(config.AppendAddrs(nil, slices.Concat(c.Masters, n.loadMasters())), func(addr string) bool { return addr == c.Advertise })
	if len(addrs) == 0 {
		return s, errNoLeader
	}
	conn, err := admin.ConnectConfig(admin.Config{Cluster: c.Cluster, Masters: addrs, Secret: c.Secret, NodeFile: config.TrustFile(c.Data), Name: c.Name})
	if err != nil {
		return s, err
	}
	defer conn.Close()
	ctx, answered := context.WithCancel(ctx)
	defer answered()
	for _, page := range parallel.Map(ctx, askTimeout, addrs, func(ctx context.Context, addr string) *wire.DocumentsPage {
		page := new(wire.DocumentsPage)
		if plumbing.Wire(conn).Ask(ctx, addr, &wire.ListDocuments{Prefix: wire.EncryptionDocument}, page) != nil {
			return nil
		}
		answered()
		return page
	}) {
		if page == nil {
			continue
		}
		if len(page.Documents) > 0 && page.Documents[0].Name == wire.EncryptionDocument {
			err = state.Decode(ashlar.Document{Name: wire.EncryptionDocument, Value: page.Documents[0].Value}, &s)
		}
		return s, err
	}
	return s, errNoLeader
}

var errNoLeader = errors.New("no other master is the leader")

// getEncryption serves wire.GetEncryption.
func (n *Node) getEncryption(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	return n.encryption.Report(ctx)
}
