// Package client is the Go SDK of Ashlar: it reaches a cluster, its volumes
// and their files, images and named locks from any Go program, without a mount.
//
//	c, err := client.Dial(ctx, "/etc/ashlar/client.toml")
//	v, err := c.Volume(ctx, "main")
//	err = v.WriteFile("dir/name", data, 0o644)
//	err = fs.WalkDir(v, ".", walk) // a Volume is an fs.FS
//	i, err := c.OpenImage(ctx, "default/disk1", client.OpenImage{}) // its one owner
//	err = i.WriteAt(ctx, data, 0, true)
//
// Names are those of package io/fs: slash-separated, not rooted, "." for the
// root. Files behave as on a local file system, with the guarantees of package
// file: data is buffered until Sync or Close or until another client wants to
// see it, and what a call did is seen by every call that begins afterwards,
// whoever makes it.
// Requests wait for a cluster that is away until the context of the volume
// ends (WithContext); the default context never does.
//
// All types may be used from several goroutines.
package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/volume/blockdev"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Config is what is needed to reach a cluster.
type Config struct {
	// Cluster may be zero: any cluster that knows Secret is accepted.
	Cluster ashlar.ClusterID
	// Masters are addresses host:port; one that works is enough.
	Masters []string
	Secret  []byte // the cluster's; not needed with a Key
	// Name is shown in the list of sessions; the host and process by default.
	Name   string
	Logger *slog.Logger
	// Cred is the user on whose behalf files are used. The default is the user of this process,
	// or nobody (65534) on Windows.
	Cred *ashlar.Cred
	// Timeout bounds the writing of buffered data; 0 waits for ever.
	Timeout time.Duration
	// Local is the servers of this process, which are called without a socket. It is
	// for Ashlar's own programs.
	Local *rpc.Local
	// Process is the process of the cluster that the client is in, 0 for none: its
	// session ends with that at once. It is for Ashlar's own programs.
	Process ashlar.Incarnation
	// Clock and Dial are the machine's clock and network in a simulated cluster, nil in
	// any other. They are for Ashlar's own tests.
	Clock clock.Clock
	Dial  func(ctx context.Context, addr string) (net.Conn, error)
	// ObjectLifetime shortens how long the location of a file's data is used before the masters
	// are asked again. It is for Ashlar's own tests.
	ObjectLifetime time.Duration
	// SyncNames has every change of a name or of attributes be durable when it
	// returns, for a mount too.
	SyncNames bool
	// Command is shown in the event log beside what the client changes: by default the name of
	// the program, without its arguments, which may hold secrets.
	Command string
	// Key is the text of a key, as in a client file of `ashlar key create`.
	Key []byte
	// NodeFile has the certificate of this machine's node, which is shown if it can be read and
	// there is no Key. LoadConfig finds it.
	NodeFile string
	// Ring takes the place of these two in a node. It is for Ashlar's own programs.
	Ring *trust.Ring
}

// LoadConfig finds a cluster as the command line does: cluster is a client
// file or a list of master addresses separated by commas; if empty,
// ASHLAR_CLUSTER and then /etc/ashlar/client.toml are used.
func LoadConfig(cluster string) (Config, error) {
	c, err := config.FindClient(cluster, os.LookupEnv)
	if err != nil {
		return Config{}, err
	}
	return Config{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile}, nil
}

// Client is a session with a cluster.
type Client struct {
	conf  Config
	rpc   *rpc.Client
	conn  *masterconn.Conn
	store *object.Store
	meta  file.Meta
	locks masterconn.Sessions // conn, for named locks and the owners of images
	data  blockdev.Data       // store, for images

	mu     sync.Mutex
	fss    []*file.FS
	images map[*Image]bool // that are open; nil before the first
	// imageFiles is the files that they are in, and those being opened, by how many;
	// releasing is of which the masters are being told that they are closed.
	imageFiles map[ashlar.Inode]int
	releasing  map[ashlar.Inode]chan struct{}

	returns returns
}

// Dial opens a session with the cluster that LoadConfig finds. It tries until
// ctx ends.
func Dial(ctx context.Context, cluster string) (*Client, error) {
	conf, err := LoadConfig(cluster)
	if err != nil {
		return nil, err
	}
	return DialConfig(ctx, conf)
}

// DialConfig opens a session. It tries until ctx ends.
func DialConfig(ctx context.Context, conf Config) (*Client, error) {
	if conf.Name == "" {
		host, _ := os.Hostname() // "" is good enough
		conf.Name = fmt.Sprintf("%s:%d", host, os.Getpid())
	}
	if conf.Command == "" && conf.Dial == nil && len(os.Args) > 0 { // a simulation repeats under any name
		conf.Command = filepath.Base(os.Args[0])
	}
	if conf.Logger == nil {
		conf.Logger = slog.New(slog.DiscardHandler)
	}
	if conf.Ring == nil {
		var err error
		if conf.Ring, err = trust.OpenRing(conf.Secret, conf.Key, conf.NodeFile); err != nil {
			return nil, err
		}
	}
	c := &Client{conf: conf}
	c.rpc = rpc.NewClient(rpc.Identity{
		Cluster: conf.Cluster, Role: wire.RoleClient, Name: conf.Name, Secret: conf.Secret, Ring: conf.Ring, Incarnation: newIncarnation(),
		Command: wire.Clip(conf.Command, wire.EventTextMax),
	}, rpc.ClientOptions{Local: conf.Local, Clock: conf.Clock, Logger: conf.Logger, Dial: conf.Dial})
	conn, err := masterconn.Dial(ctx, masterconn.Config{
		RPC: c.rpc, Masters: conf.Masters, Name: conf.Name, Process: conf.Process, Clock: conf.Clock, Logger: conf.Logger,
		Opens: c.opens, OnLost: c.lost, Leases: c.leases, OnRecall: c.recall, OnMoving: c.moving,
	})
	if err != nil {
		c.rpc.Close()
		return nil, err
	}
	c.conn, c.meta, c.locks = conn, conn, conn
	c.store = object.New(conn, c.rpc, object.Options{Clock: conf.Clock, Logger: conf.Logger, OpenFile: openFile})
	c.data = c.store
	return c, nil
}

func newIncarnation() ashlar.Incarnation {
	var b [8]byte
	rand.Read(b[:])                                                 // never fails
	return ashlar.Incarnation(binary.LittleEndian.Uint64(b[:]) | 1) // never zero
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

func (c *Client) lost() {
	for _, i := range c.openImages() { // before there is another session (I-7)
		i.d.End()
	}
	for _, f := range c.volumes() {
		f.SessionLost()
	}
}

// Close puts everything that was written through the client on stable storage, and ends the
// session. When ctx ends first, it fails: data that is still buffered is lost, and data that
// has reached the chunkservers is left to their write-back.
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

// Session returns the number of the session, 0 while it is being replaced.
func (c *Client) Session() ashlar.SessionID { return c.conn.Session() }

// Secret returns the cluster's secret, under which accounts and passwords are sealed. A key that
// administers gets it from the masters; any other key has none.
func (c *Client) Secret(ctx context.Context) ([]byte, error) {
	if len(c.conf.Secret) > 0 || c.conf.Ring == nil || !c.conf.Ring.Credential().Holder.Administers() {
		return c.conf.Secret, nil
	}
	var r wire.Secret
	err := masterconn.NewLeader(c.rpc, c.conf.Masters, c.conf.Clock, nil).Call(ctx, &wire.GetSecret{}, &r)
	return r.Secret, err
}

// Masters returns the session with them, for front ends that keep something there.
func (c *Client) Masters() masterconn.Sessions { return c.locks }

// OpenFS finds a volume and returns its inode-level view, for front ends such
// as a kernel mount. drop makes them drop what they have cached of an inode, or
// part of its data.
func (c *Client) OpenFS(ctx context.Context, name string, drop func(ino ashlar.Inode, off, n uint64)) (*file.FS, error) {
	r, err := c.findVolume(ctx, name)
	if err != nil {
		return nil, err
	}
	f := file.New(file.Options{
		Meta: c.meta, Data: c.store, Volume: r, Logger: c.conf.Logger, Timeout: c.conf.Timeout, Lease: c.locks.LeaseLeft, Drop: drop,
		WriteBehind: drop != nil, SyncNames: c.conf.SyncNames, Clock: c.conf.Clock, Rights: c.rights(), ObjectLifetime: c.conf.ObjectLifetime,
	})
	c.mu.Lock()
	c.fss = append(c.fss, f)
	c.mu.Unlock()
	return f, nil
}

// rights returns those of the client's key; without one nothing confines it.
func (c *Client) rights() wire.Rights {
	if c.conf.Ring == nil || c.conf.Ring.Credential() == nil {
		return wire.Rights{}
	}
	return c.conf.Ring.Credential().Holder.Rights
}

// VolumeID returns which volume has a name now: it may be renamed, and another take its name.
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
	st, serr := c.Status(ctx)
	if serr != nil {
		return err
	}
	var names []string
	for _, v := range st.Volumes {
		names = append(names, v.Name)
	}
	what := "there is none; make one with `ashlar volume create " + name + "`"
	if len(names) > 0 {
		what = "there are: " + strings.Join(names, ", ")
	}
	return ashlar.E("volume", ashlar.NotExist, name, errors.New(what))
}

// Volume opens a volume by name.
func (c *Client) Volume(ctx context.Context, name string) (*Volume, error) {
	f, err := c.OpenFS(ctx, name, nil)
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
func openFile(name string, m *wire.FilesBeside) (object.ChunkFile, error) {
	return chunkstore.OpenBeside(name, m)
}
