package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/volume/clienthook"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Config holds the settings for connecting to a cluster. [LoadConfig] reads them from a client
// file.
type Config struct {
	// Cluster is the expected ID of the cluster. The zero value accepts any cluster.
	Cluster ashlar.ClusterID
	// Masters lists addresses as host:port. One reachable master is enough.
	Masters []string
	// Secret is the cluster's secret. It is not needed with a Key.
	Secret []byte
	// Name identifies the program in the list of sessions. The default is HOST:PID.
	Name string
	// Logger receives the client's log. The default discards it.
	Logger *slog.Logger
	// Cred is the user on whose behalf files are accessed. The default is the process's user.
	Cred *ashlar.Cred
	// Timeout limits how long the client tries to write buffered data in the background. The
	// default is no limit.
	Timeout time.Duration
	// Process ties the session to the node process that contains the client. It is for Ashlar's
	// own services.
	Process ashlar.Incarnation
	// Dial replaces the network in a simulation. It is for Ashlar's own tests.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// ObjectLifetime shortens the time for which the location of a file's data is cached. It is for
	// Ashlar's own tests.
	ObjectLifetime time.Duration
	// SyncNames makes every metadata change, such as a create, rename or chmod, durable before the
	// call returns. It also applies to a mount.
	SyncNames bool
	// Command is recorded in the event log with each change. The default is the name of the
	// program without its arguments, which may hold secrets.
	Command string
	// Key is the text of a key, as in a client file from "ashlar key create".
	Key []byte
	// NodeFile is the certificate file of this machine's node. It is used if it is readable and
	// Key is empty.
	NodeFile string
	// File is the client file that LoadConfig has read, if any. When the cluster's masters
	// change, the client updates the list in this file. Clear File to prevent that.
	File string

	internal clienthook.Settings
}

// LoadConfig finds a cluster in the same way as the ashlar command. The argument is the path of a
// client file, or a comma-separated list of master addresses. If it is empty, LoadConfig uses
// $ASHLAR_CLUSTER and then /etc/ashlar/client.toml.
func LoadConfig(cluster string) (Config, error) {
	c, err := config.FindClient(cluster, os.LookupEnv)
	if err != nil {
		return Config{}, err
	}
	return Config{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile, File: c.File}, nil
}

// Client is a session with a cluster. Create one with [Dial] or [DialConfig], and end it with
// [Client.Close].
type Client struct {
	conf  Config
	rpc   *rpc.Client
	conn  *masterconn.Conn
	store *object.Store
	meta  file.Meta
	locks masterconn.Sessions // conn, for named locks and the owners of images
	data  imageData           // store, for images

	mu     sync.Mutex
	fss    []*file.FS
	images map[*Image]bool // that are open; nil before the first
	// imageFiles is the files that they are in, and those being opened, by how many;
	// releasing is of which the masters are being told that they are closed.
	imageFiles map[ashlar.Inode]int
	releasing  map[ashlar.Inode]chan struct{}

	returns returns
}

// Dial opens a session with a cluster. See [LoadConfig] for the cluster argument. Dial retries
// until ctx ends.
func Dial(ctx context.Context, cluster string) (*Client, error) {
	conf, err := LoadConfig(cluster)
	if err != nil {
		return nil, err
	}
	return DialConfig(ctx, conf)
}

// DialConfig opens a session with the cluster that conf describes. It retries until ctx ends.
func DialConfig(ctx context.Context, conf Config) (*Client, error) {
	if conf.Name == "" {
		conf.Name = adminconn.DefaultName()
	}
	if conf.Command == "" && conf.Dial == nil { // a simulation repeats under any name
		conf.Command = adminconn.DefaultCommand()
	}
	if conf.Logger == nil {
		conf.Logger = slog.New(slog.DiscardHandler)
	}
	if conf.internal.KeyRing == nil {
		var err error
		if conf.internal.KeyRing, err = config.OpenKeyRing(conf.Secret, conf.Key, conf.File, conf.NodeFile); err != nil {
			return nil, err
		}
	}
	c := &Client{conf: conf}
	c.rpc = rpc.NewClient(rpc.Identity{
		Cluster: conf.Cluster, Role: wire.RoleClient, Name: conf.Name, Secret: conf.Secret, KeyRing: conf.internal.KeyRing, Incarnation: adminconn.NewIncarnation(),
		Command: wire.Clip(conf.Command, wire.EventTextMax),
	}, rpc.ClientOptions{Local: conf.internal.Local, Clock: conf.internal.Clock, Logger: conf.Logger, Dial: conf.Dial, AcceptOutdated: conf.internal.AcceptOutdated})
	conn, err := masterconn.Dial(ctx, masterconn.Config{
		RPC: c.rpc, Masters: conf.Masters, Name: conf.Name, Process: conf.Process, Clock: conf.internal.Clock, Logger: conf.Logger,
		Opens: c.opens, OnExpired: c.sessionExpired, Leases: c.leases, OnRecall: c.recall, OnMoving: c.moving,
		OnMasters: config.MastersSaver(conf.File, conf.Cluster, conf.Logger),
	})
	if err != nil {
		c.rpc.Close()
		return nil, err
	}
	c.conn, c.meta, c.locks = conn, conn, conn
	c.store = object.New(conn, c.rpc, object.Options{Clock: conf.internal.Clock, Logger: conf.Logger, OpenFile: openFile})
	c.data = c.store
	return c, nil
}

// volumes returns the volumes in use.
func (c *Client) volumes() []*file.FS {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]*file.FS(nil), c.fss...)
}

func (c *Client) opens() []ashlar.Inode {
	var out []ashlar.Inode
	for _, f := range c.volumes() {
		out = append(out, f.Opens()...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for ino := range c.imageFiles {
		out = append(out, ino)
	}
	return out
}

func (c *Client) sessionExpired() {
	for _, i := range c.openImages() { // before there is another session (I-7)
		i.d.End()
	}
	for _, f := range c.volumes() {
		f.SessionExpired()
	}
}

// Close syncs all data that was written through the client to stable storage, and ends the session.
// If ctx ends first, Close returns an error. Data that is still buffered in the client is then
// lost, and data that has reached the chunkservers is written to disk later.
func (c *Client) Close(ctx context.Context) error {
	var first error
	for _, i := range c.openImages() {
		if err := i.Close(ctx); err != nil && first == nil {
			first = err
		}
	}
	for _, f := range c.volumes() {
		if err := f.Close(ctx); err != nil && first == nil {
			first = err
		}
	}
	c.store.Close()
	if err := c.conn.Close(ctx, c.store.Unsure()); err != nil && first == nil {
		first = err
	}
	c.rpc.Close()
	return first
}

// Session returns the ID of the current session. It returns 0 while the client is replacing an
// expired session.
func (c *Client) Session() ashlar.SessionID { return c.conn.Session() }

// Secret returns the cluster secret, which encrypts stored passwords. With an administrator key,
// the client fetches the secret from the masters. With any other key, Secret returns nil.
func (c *Client) Secret(ctx context.Context) ([]byte, error) { return c.adminConn().Secret(ctx) }

// Cluster returns the ID of the cluster.
func (c *Client) Cluster() ashlar.ClusterID {
	id, _ := c.conn.Cluster()
	return id
}

// LeaseValid reports whether the client's lease with the masters is valid. A server built on this
// package may serve cached data, or images that it owns, only while the lease is valid.
func (c *Client) LeaseValid() bool { return c.conn.LeaseValid() }

// openFS returns the inode-level view of a volume. The view calls drop, unless it is nil, to
// invalidate a front end's cache of a byte range.
func (c *Client) openFS(ctx context.Context, name string, drop func(ino ashlar.Inode, off, n uint64)) (*file.FS, error) {
	r, err := c.findVolume(ctx, name)
	if err != nil {
		return nil, err
	}
	f := file.New(file.Options{
		Meta: c.meta, Data: c.store, Volume: r, Logger: c.conf.Logger, Timeout: c.conf.Timeout, Lease: c.locks.LeaseLeft, Drop: drop,
		WriteBehind: drop != nil, SyncNames: c.conf.SyncNames, Clock: c.conf.internal.Clock, Rights: c.rights(), ObjectLifetime: c.conf.ObjectLifetime,
	})
	c.mu.Lock()
	c.fss = append(c.fss, f)
	c.mu.Unlock()
	if err := c.stopSharedBuffering(ctx, r.ID); err != nil {
		return nil, errors.Join(err, f.Close(ctx))
	}
	return f, nil
}

// stopSharedBuffering stops the buffering of metadata changes if a volume has several open views. The
// leader recalls no lease between them, so it would refuse a change whose inode another view has changed.
func (c *Client) stopSharedBuffering(ctx context.Context, volume ashlar.VolumeID) (err error) {
	views := slices.DeleteFunc(c.volumes(), func(f *file.FS) bool { return f.Volume().ID != volume || f.Closed() })
	if len(views) == 1 {
		return nil
	}
	for _, f := range views {
		if stopErr := f.StopBuffering(ctx); !f.Closed() {
			err = errors.Join(err, stopErr)
		}
	}
	return err
}

// rights returns those of the client's key; without one nothing confines it.
func (c *Client) rights() wire.Rights {
	if c.conf.internal.KeyRing == nil || c.conf.internal.KeyRing.Credential() == nil {
		return wire.Rights{}
	}
	return c.conf.internal.KeyRing.Credential().Principal.Rights
}

// VolumeID returns the ID of the volume that currently has the given name. Use it to detect that a
// volume was renamed or replaced.
func (c *Client) VolumeID(ctx context.Context, name string) (ashlar.VolumeID, error) {
	r, err := c.findVolume(ctx, name)
	return r.ID, err
}

func (c *Client) findVolume(ctx context.Context, name string) (r wire.VolumeReply, err error) {
	err = c.meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.FindVolume{Name: name}, &r)
	if errors.Is(err, ashlar.NotExist) {
		err = c.noVolume(ctx, name, err)
	}
	return r, err
}

// noVolume adds the names there are to the refusal of one.
func (c *Client) noVolume(ctx context.Context, name string, err error) error {
	st, serr := c.Admin().Summary(ctx)
	if serr != nil {
		return err
	}
	var names []string
	for _, v := range st.Volumes {
		names = append(names, v.Name)
	}
	what := "the cluster has no volumes; create one with `ashlar volume create " + name + "`"
	if len(names) > 0 {
		what = "available volumes: " + strings.Join(names, ", ")
	}
	return ashlar.E("volume", ashlar.NotExist, name, errors.New(what))
}

// Volume opens a volume by name. It fails with [ashlar.NotExist] if there is no such volume.
func (c *Client) Volume(ctx context.Context, name string) (*Volume, error) {
	f, err := c.openFS(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	cred := c.conf.Cred
	if cred == nil {
		cred = processCred()
	}
	return &Volume{c: c, fs: f, root: f.Root(), cred: *cred, ctx: context.Background()}, nil
}

// processCred returns the identity of this process. Windows has no numeric user IDs, so a
// process acts as the user nobody there.
func processCred() *ashlar.Cred {
	if os.Geteuid() < 0 {
		const nobody = 65534
		return &ashlar.Cred{UID: nobody, GID: nobody}
	}
	c := &ashlar.Cred{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}
	groups, err := os.Getgroups()
	if err != nil {
		return c
	}
	for _, g := range groups {
		if len(c.Groups) < ashlar.GroupsMax {
			c.Groups = append(c.Groups, uint32(g))
		}
	}
	return c
}

// openFile opens the file of a chunk on this machine.
func openFile(name string, m *wire.DirectFiles) (object.ChunkFile, error) {
	return chunkstore.OpenBeside(name, m)
}
