package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withCertificates authenticates as a default cluster does. The masters form the cluster with the secret and
// retire it. Other nodes join with tokens, and clients have keys. Without the feature, every process uses the secret.
const withCertificates = "certificates"

const (
	adminHost  = "c0"
	tokenValid = time.Minute
)

// mountKey names the key of a host's mounts. That key does not administer, so it needs access grants. The
// host's other sessions use the administrator key that has the host's name.
func mountKey(host string) string { return host + "-mounts" }

// keyFile is the file of a client key. The hosts of clients never lose power.
type keyFile struct{ text []byte }

func (f *keyFile) Read() ([]byte, error) { return f.text, nil }

func (f *keyFile) Write(text []byte) error {
	f.text = text
	return nil
}

// keyRing returns the credentials for a new session with a key, or nil in a run without certificates. A rotation
// waits for every key to be used, so hosts that connect only at times share the administrator's key file.
func (c *Cluster) keyRing(key string) *trust.KeyRing {
	f := cmp.Or(c.keys[key], c.keys[adminHost])
	if f == nil {
		return nil
	}
	ring, err := trust.OpenKeyRing(nil, f.text, f, "")
	if err != nil {
		panic(err) // no fault damages a key file
	}
	return ring
}

// nodeFiles keeps a node's credentials on its simulated disk.
type nodeFiles struct{ fs vfs.FS }

func (n nodeFiles) Read(name string) ([]byte, error) {
	f, err := n.fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, 0, size))
}

func (n nodeFiles) Write(name string, text []byte) error { return vfs.ReplaceFile(n.fs, name, text) }

func (m *Machine) trustFile() string { return config.TrustFile(m.disks[0].path) }

func (m *Machine) hasRole() bool { return m.roles != roles{} }

// host returns the machine as package enrol sees it.
func (m *Machine) host(fsys vfs.FS) enrol.Machine {
	return enrol.Machine{Files: nodeFiles{fsys}, RPC: rpc.ClientOptions{Clock: m.clock, Logger: m.c.logger(m.name), Dial: m.c.net.Dialer(m.name)}}
}

// storedRing returns the credentials on the machine's disk, without meeting the disk's faults.
func (m *Machine) storedRing() (*trust.KeyRing, error) {
	return m.host(m.disks[0].mem).Open(m.trustFile(), m.c.id, m.name, m.c.secret)
}

// join gets a token with the administrator's key, and joins the cluster as "ashlar node join" does.
func (m *Machine) join(fsys vfs.FS) error {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	k, err := sdk.DialConfig(ctx, m.c.sessionWith(m.c.keyRing(adminHost), "token "+m.name, m.name, m.clock))
	if err != nil {
		return err
	}
	defer disconnect(k)
	token, err := k.Admin().JoinToken(ctx, tokenValid)
	if err != nil {
		return err
	}
	guest, err := m.host(fsys).NewJoiner(ctx, token)
	if err == nil {
		_, err = guest.Join(ctx, m.name, m.trustFile())
	}
	m.c.trace.add("join %s: %v", m.name, err)
	return err
}

// loadCredentials opens the node's ring. A machine that is new to the cluster joins first.
func (p *process) loadCredentials() (err error) {
	m := p.m
	if !m.c.conf.has(withCertificates) {
		return nil
	}
	if m.mustJoin {
		if err := eventually(repairTimeout, func() error { return m.join(p.fs) }); err != nil {
			return fmt.Errorf("join: %w", err)
		}
		m.mustJoin = false
	}
	p.ring, err = m.host(p.fs).Open(m.trustFile(), m.c.id, m.name, m.c.secret)
	return err
}

// secret returns the cluster's secrets as the node knows them now.
func (p *process) secret() []byte {
	if p.ring == nil {
		return p.m.c.secret
	}
	return p.ring.Secret()
}

// newKeeper has the node serve join tokens, and returns the function that keeps its credentials up to date.
func (p *process) newKeeper(leader *masterconn.Leader) (run func()) {
	m, c := p.m, p.m.c
	if p.ring == nil {
		return func() {}
	}
	keeper := enrol.NewRenewer(enrol.RenewerConfig{
		Machine: m.host(p.fs), File: m.trustFile(), KeyRing: p.ring, Leader: leader, Logger: c.logger(m.name),
		Hosts: func(context.Context) ([]string, error) { return []string{m.name}, nil },
	})
	node := &config.Serve{Name: m.name, Advertise: m.addr, Cluster: c.id}
	conn := plumbing.NodeConn(c.sessionWith(p.ring, m.name, m.name, m.clock), p.client, leader)
	enrol.Invite(p.server, node, keeper, conn, func(context.Context, wire.Event) {})
	ctx, cancel := context.WithCancel(context.Background())
	p.stopKeeper = cancel
	return func() { keeper.Run(ctx) }
}

// formCluster starts the masters, waits until they have retired the secret, and creates the keys of the clients.
func (r *run) formCluster() error {
	c := r.c
	if !c.conf.has(withCertificates) {
		return nil
	}
	for _, m := range c.machines {
		m.mustJoin = !m.roles.master
	}
	startAll(c.masters())
	first := c.masters()[0]
	var ring *trust.KeyRing
	err := eventually(setupTimeout, func() (err error) {
		if ring, err = first.storedRing(); err == nil && !ring.Trust().SecretRetired {
			err = errors.New("the new cluster has not retired its secret")
		}
		return err
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	k, err := sdk.DialConfig(ctx, c.sessionWith(ring, "root", first.name, first.clock))
	if err != nil {
		return err
	}
	create := func(name string, o admin.KeyOptions) {
		_, text, cerr := k.Admin().CreateKey(ctx, name, o)
		c.keys[name], err = &keyFile{text}, errors.Join(err, cerr)
	}
	create(adminHost, admin.KeyOptions{Admin: true})
	create(revokedKey, admin.KeyOptions{Admin: true})
	for id := range c.conf.Clients {
		host := fmt.Sprint("c", id+1)
		create(host, admin.KeyOptions{Admin: true})
		create(mountKey(host), admin.KeyOptions{AllVolumes: true})
	}
	return errors.Join(err, k.Close(ctx))
}

// identity returns the identity of a client. It has the secret only if ring is nil.
func (c *Cluster) identity(name string, ring *trust.KeyRing) rpc.Identity {
	id := rpc.Identity{
		Cluster: c.id, Role: wire.RoleClient, Name: name, Incarnation: ashlar.Incarnation(c.random()), KeyRing: ring,
	}
	if ring == nil {
		id.Secret = c.secret
	}
	return id
}
