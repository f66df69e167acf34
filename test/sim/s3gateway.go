package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/s3"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/lifecycle"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	s3Port = 9000
	// One in stallOneIn requests of a gateway to the cluster is delayed by up to stallMax.
	stallOneIn = 10
	stallMax   = 50 * time.Millisecond
	// Lifecycle rules run with these times, so that they delete versions during a run.
	lifecycleDay      = time.Second
	lifecycleInterval = 4 * time.Second
)

func (m *Machine) s3Addr() string { return fmt.Sprintf("%s:%d", m.name, s3Port) }

// serveS3 serves the buckets until ctx ends.
func (m *Machine) serveS3(ctx context.Context, conf sdk.Config, secret func() []byte) error {
	conf.Name, conf.Dial = "s3 "+m.name, m.dialStalling
	store, err := plumbing.DialBuckets(ctx, conf, nil)
	if err != nil {
		return nil // the gateway was stopped before it began
	}
	ln, err := m.c.net.Listen(m.name, m.s3Addr())
	if err != nil {
		return err
	}
	server := s3.New(s3.Config{Store: store, Secret: secret, Clock: m.clock, Logger: conf.Logger})
	var tasks sync.WaitGroup
	tasks.Go(func() { m.c.watchSessions(ctx, store) })
	tasks.Go(func() {
		lifecycle.Run(ctx, lifecycle.Options{Store: store, Gateway: m.name, Clock: m.clock, Logger: conf.Logger, Day: lifecycleDay, Interval: lifecycleInterval})
	})
	err = server.Serve(ctx, s3Listener{ln, m.c, store})
	server.Close()
	tasks.Wait()
	closing, cancel := context.WithTimeout(context.Background(), gatewayStop)
	defer cancel()
	_ = store.Close(closing) // otherwise the session expires
	return err
}

// dialStalling connects the S3 gateway with the cluster.
func (m *Machine) dialStalling(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := m.c.net.dial(ctx, m.name, addr)
	if err != nil {
		return nil, err
	}
	return stallingConn{conn.(*endpoint), m.c}, nil
}

// stallingConn delays some requests, so that other clients can act between the steps of one S3 request.
type stallingConn struct {
	*endpoint
	c *Cluster
}

func (s stallingConn) Write(p []byte) (int, error) {
	if n := s.c.random() / 2; n%stallOneIn == 0 {
		time.Sleep(time.Duration(n / stallOneIn % uint64(stallMax)))
	}
	return s.endpoint.Write(p)
}

// sessionProcess returns the number of a gateway's session in the history.
func (c *Cluster) sessionProcess(s *bucket.Session) int {
	if c.s3.sessions[s] == 0 {
		c.s3.sessions[s] = 3 * int(c.newNode())
	}
	return c.s3.sessions[s]
}

// watchSessions finds out when the masters end each session of a gateway, however long the gateway
// itself takes to notice. Each session takes a lock of its own, and the administrator waits for it.
func (c *Cluster) watchSessions(ctx context.Context, store *bucket.Store) {
	<-c.s3.ready
	for {
		s, err := store.Session(ctx)
		if err != nil {
			return
		}
		process := c.sessionProcess(s)
		var r wire.NameReply
		want := wire.SetName{Name: fmt.Sprintf("s3-session-%d", process), Holder: c.random(), Mode: wire.EX}
		err = store.Do(ctx, &want, &r)
		if now, serr := store.Session(ctx); errors.Join(err, serr) == nil && now == s && r.Granted {
			c.s3.admin.fenceWhenFree(want.Name, process)
		}
		select {
		case <-s.Context().Done():
		case <-ctx.Done():
			return
		}
	}
}

// fenceWhenFree waits in the background for a lock, and then notes that its holder is fenced.
func (k *client) fenceWhenFree(name string, process int) {
	defer setNode(setNode(k.node))
	k.keeps.Go(func() {
		for {
			in, _, err := k.conn.WaitSession(context.Background())
			if err != nil {
				return
			}
			var r wire.NameReply
			m := &wire.WaitName{ID: k.c.random(), Want: wire.SetName{Name: name, Holder: k.c.random(), Mode: wire.EX}}
			if k.conn.DoIn(context.Background(), in, ashlar.Cred{Checked: true}, m, &r) == nil && r.Granted {
				k.fence(process)
				k.c.s3.fenced[process] = true
				return
			}
			time.Sleep(thinkMax)
		}
	})
}

type s3Listener struct {
	net.Listener
	c     *Cluster
	store *bucket.Store
}

func (l s3Listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &s3Conn{portalConn: portalConn{raw}, of: l}, nil
}

// s3Conn is a connection as a gateway sees it. It notes the session to which it belongs, and whether
// the client hung up before the gateway read its request.
type s3Conn struct {
	portalConn
	of   s3Listener
	used bool
}

func (c *s3Conn) Read(p []byte) (int, error) {
	if !c.used { // the server has just chosen the session
		c.used = true
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if s, err := c.of.store.Session(ctx); err == nil {
			c.of.c.s3.carriers[c.Conn.(*endpoint)] = c.of.c.sessionProcess(s)
		}
	}
	n, err := c.Conn.Read(p)
	if n > 0 && !c.Stands() {
		c.of.c.s3.abandoned[c.Conn.(*endpoint)] = true
	}
	return n, err
}

// Stands lets the gateway ask its kernel whether the client has hung up.
func (c *s3Conn) Stands() bool { return c.Conn.(*endpoint).Stands() }

// lostS3Gateways draws faults of the gateways. Half of them may outlast a session.
func lostS3Gateways(conf Config) (out Schedule) {
	if !conf.has(withS3) {
		return nil
	}
	d := conf.dice(withS3)
	for range 2 + d.IntN(4) {
		f := Fault{
			At: d.at(), Kind: d.oneOf(kill, caught, caught, caught, adrift, adrift, unseen, deaf), Who: gatewayName(&conf, d.IntN(conf.Gateways)),
			For: d.between(200*time.Millisecond, []time.Duration{2 * time.Second, 9 * time.Second}[d.IntN(2)]),
		}
		if f.Kind == deaf { // the responses are lost
			f.Who, f.Arg = s3ClientName(d.IntN(s3Clients)), f.Who
		}
		out = append(out, f)
	}
	return out
}
