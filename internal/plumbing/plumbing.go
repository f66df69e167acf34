// Package plumbing gives Ashlar's own programs the internals of the public packages client and
// admin, whose documented API names no internal type.
package plumbing

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/volume/clienthook"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// InNode returns conf for a client inside a node. The client calls the servers in local without
// a socket, and authenticates with the node's ring. Either may be nil.
func InNode(conf client.Config, local *rpc.Local, ring *trust.KeyRing) client.Config {
	s := clienthook.SettingsOf(&conf)
	s.Local, s.KeyRing = local, ring
	return conf
}

// WithClock returns conf for a client on another clock than the machine's.
func WithClock(conf client.Config, clk clock.Clock) client.Config {
	clienthook.SettingsOf(&conf).Clock = clk
	return conf
}

// AcceptOutdated returns conf for a client that may also read the metadata of the previous release.
func AcceptOutdated(conf client.Config) client.Config {
	clienthook.SettingsOf(&conf).AcceptOutdated = true
	return conf
}

// OpenFS returns the inode-level view of a volume, for a front end such as a kernel mount.
// The view calls drop, unless it is nil, to invalidate the front end's cache of a byte range.
func OpenFS(ctx context.Context, c *client.Client, volume string, drop func(ino ashlar.Inode, off, n uint64)) (*file.FS, error) {
	return clienthook.OpenFS(ctx, c, volume, drop)
}

// Sessions returns the client's session with the masters.
func Sessions(c *client.Client) masterconn.Sessions { return clienthook.Sessions(c) }

// Wire returns the view of a connection that sends wire messages.
func Wire(c *admin.Conn) *adminconn.Conn { return (*adminconn.Conn)(c) }

// Conn returns a connection of its own for a caller inside a node. The caller must close it.
func Conn(conf client.Config) *admin.Conn {
	return newConn(conf, adminconn.Dedicated(caller(conf)), adminconn.Options{Timeout: adminconn.DefaultTimeout})
}

// NodeConn returns a connection for the services of a node. It reads over the node's connections,
// and its requests have no timeout. Each change opens a short session as conf. It needs no Close.
func NodeConn(conf client.Config, c *rpc.Client, leader *masterconn.Leader) *admin.Conn {
	return newConn(conf, adminconn.Shared(caller(conf), c, leader), adminconn.Options{})
}

// PageConn is NodeConn for a page of the console. Its requests time out. Its Status method returns
// status, unless that is nil.
func PageConn(conf client.Config, c *rpc.Client, leader *masterconn.Leader, status *report.Status) *admin.Conn {
	return newConn(conf, adminconn.Shared(caller(conf), c, leader), adminconn.Options{Timeout: adminconn.DefaultTimeout, Status: status})
}

func newConn(conf client.Config, route adminconn.Route, opts adminconn.Options) *admin.Conn {
	if opts.KeyRing = caller(conf).KeyRing; opts.KeyRing == nil {
		opts.KeyRing = trust.NewKeyRing(conf.Secret, nil)
	}
	return (*admin.Conn)(adminconn.New(route, opts))
}

func caller(conf client.Config) adminconn.Caller {
	s := clienthook.SettingsOf(&conf)
	return adminconn.Caller{
		Cluster: conf.Cluster, Masters: conf.Masters, Secret: conf.Secret, Name: conf.Name, Command: conf.Command,
		Process: conf.Process, Logger: conf.Logger, Local: s.Local, KeyRing: s.KeyRing,
	}
}

// DialBuckets opens a session for the objects in buckets. conf must authenticate as an
// administrator. openFile enables direct reads of chunks on this machine, and may be nil.
func DialBuckets(ctx context.Context, conf client.Config, openFile func(string, *wire.DirectFiles) (object.ChunkFile, error)) (*bucket.Store, error) {
	c, clk := caller(conf), clienthook.SettingsOf(&conf).Clock
	if c.KeyRing == nil {
		var err error
		if c.KeyRing, err = config.OpenKeyRing(conf.Secret, conf.Key, conf.File, conf.NodeFile); err != nil {
			return nil, err
		}
	}
	return bucket.Dial(ctx, bucket.Config{
		RPC: c.NewClient(clk, conf.Dial), Masters: conf.Masters, Name: conf.Name, Process: conf.Process,
		Clock: clk, Logger: conf.Logger, OpenFile: openFile, ObjectLifetime: conf.ObjectLifetime,
	})
}

// BucketConn returns an administrator's connection that shares the session of a store. Its requests
// have no timeout, and it has no secret. It needs no Close.
func BucketConn(s *bucket.Store) *admin.Conn {
	return (*admin.Conn)(adminconn.New(s.Route(), adminconn.Options{}))
}
