package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// nbdPort is the one that NBD has.
const nbdPort = "10809"

// lostOwnerWait is somewhat more than it takes until a session that is lost gives
// up what it owned.
const lostOwnerWait = 6 * time.Second

func newNBDCmd(g *global) *cobra.Command {
	return newNoun("nbd", "serve images to qemu and other NBD clients",
		"Images as network block devices: for qemu, nbd-client, nbdcopy and nbdkit.",
		"  ashlar nbd serve vms/web\n  ashlar nbd serve vms/web@monday --socket /run/monday.sock", newNBDServeCmd(g))
}

type nbdOptions struct {
	listen, socket     string
	readOnly           bool
	cert, key, clients string
	tlsOptional        bool
}

func newNBDServeCmd(g *global) *cobra.Command {
	var o nbdOptions
	c := &cobra.Command{
		Use: "serve IMAGE...", Short: "serve images until interrupted",
		Long: `Serves images, snapshots (POOL/IMAGE@SNAPSHOT) and files (VOLUME:/path) under
their names to clients that speak NBD, until it is interrupted. A client that
names none gets the only one there is. It prints a line for each once it is
ready, with the address that qemu and libnbd understand.

An image is opened when its first client comes and given up after its last: in
between nobody else can write to it. With --read-only it is read beside its
owner. Clients that can connect again lose nothing when this command is
stopped and started.

Whoever reaches the address may read and write the images. By default that is
every user of this machine; with --socket it is you alone. For a network give the
server a certificate, and the clients' authority to let in only those who have
one, too. TLS is then required unless --tls-optional is given.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar nbd serve vms/web --socket /run/web.sock
  qemu-img convert -O qcow2 'nbd+unix:///vms/web?socket=/run/web.sock' web.qcow2
  ashlar nbd serve vms/web vms/db --listen :10809 --tls-cert srv.pem --tls-key srv.key --tls-clients ca.pem`,
		Args: args(1, -1),
		ValidArgsFunction: func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			return g.completeImages(c, nil, word)
		},
		RunE: func(c *cobra.Command, a []string) error { return runNBDServe(c.Context(), g, o, a) },
	}
	f := c.Flags()
	f.StringVar(&o.listen, "listen", "", "TCP address (default 127.0.0.1:"+nbdPort+" without --socket)")
	f.StringVar(&o.socket, "socket", "", "path of a Unix socket, for this user only")
	f.BoolVar(&o.readOnly, "read-only", false, "refuse writes, and share the images with who writes to them")
	f.StringVar(&o.cert, "tls-cert", "", "file with the server's certificate")
	f.StringVar(&o.key, "tls-key", "", "file with its key (default the same file)")
	f.StringVar(&o.clients, "tls-clients", "", "file with the authority that clients need a certificate of")
	f.BoolVar(&o.tlsOptional, "tls-optional", false, "let clients in that do not ask for TLS")
	return c
}

// tls reads the certificates; nil without any.
func (o *nbdOptions) tls(g *global) (*tls.Config, error) {
	if o.cert == "" {
		if o.key != "" || o.clients != "" || o.tlsOptional {
			return nil, usagef("TLS needs a certificate: --tls-cert")
		}
		return nil, nil
	}
	if o.key == "" {
		o.key = o.cert
	}
	g.warnOfReaders(o.key)
	cert, err := tls.LoadX509KeyPair(o.cert, o.key)
	if err != nil {
		return nil, usagef("--tls-cert: %v", err)
	}
	c := &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	if o.clients == "" {
		return c, nil
	}
	if o.tlsOptional {
		return nil, usagef("--tls-clients is worth nothing with --tls-optional")
	}
	ca, err := os.ReadFile(o.clients)
	if err != nil {
		return nil, usagef("--tls-clients: %v", err)
	}
	c.ClientCAs, c.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
	if !c.ClientCAs.AppendCertsFromPEM(ca) {
		return nil, usagef("--tls-clients: no certificate in %s", o.clients)
	}
	return c, nil
}

// listeners listens where the options say.
func (o *nbdOptions) listeners(ctx context.Context) (all []net.Listener, err error) {
	if o.listen == "" && o.socket == "" {
		o.listen = net.JoinHostPort("127.0.0.1", nbdPort)
	}
	if o.listen != "" {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", o.listen)
		if err != nil {
			return nil, err
		}
		all = append(all, l)
	}
	if o.socket != "" {
		l, err := nbd.Listen(ctx, o.socket)
		if err != nil {
			for _, l := range all {
				_ = l.Close()
			}
			return nil, err
		}
		all = append(all, l)
	}
	return all, nil
}

// reached warns of who may use what is served, if neither a certificate nor the mode of a
// socket decides that.
func (o *nbdOptions) reached() string {
	if o.listen == "" || o.clients != "" {
		return ""
	}
	what := "read and write"
	if o.readOnly {
		what = "read"
	}
	return fmt.Sprintf("whoever reaches %s, and so every user of this machine, may %s what is served;\n"+
		"  next: --socket PATH lets in you alone, --tls-clients FILE those with a certificate", o.listen, what)
}

func runNBDServe(ctx context.Context, g *global, o nbdOptions, names []string) error {
	secure, err := o.tls(g)
	if err != nil {
		return err
	}
	c, err := g.dialClient(ctx)
	if err != nil {
		return err
	}
	defer closeClient(c)
	conf := nbd.Config{TLS: secure, TLSRequired: secure != nil && !o.tlsOptional, Logger: slog.New(slog.NewTextHandler(g.Err, nil)), ConnectionsMax: socket.OpenFilesMax() / 2}
	for _, name := range names {
		e, err := imageExport(ctx, c, name, o.readOnly)
		if err != nil {
			return err
		}
		conf.Exports = append(conf.Exports, e)
	}
	s, err := nbd.New(conf)
	if err != nil {
		return err
	}
	ls, err := o.listeners(ctx)
	if err != nil {
		return err
	}
	if who := o.reached(); who != "" {
		fmt.Fprintf(g.Err, "ashlar: %s\n", who)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, len(ls))
	for _, l := range ls {
		go func() {
			err := s.Serve(ctx, l)
			cancel() // one without the other is not what was asked for
			ended <- err
		}()
	}
	for _, l := range ls {
		for _, name := range names {
			err = errors.Join(err, serving{name, nbdURI(l.Addr(), name, secure != nil)}.print(g))
		}
	}
	if err != nil {
		cancel() // nobody is told where to connect to
	}
	for range ls {
		err = errors.Join(err, <-ended)
	}
	return err
}

// imageExport is an image as clients see it. It must be there, though nobody has
// it open yet.
func imageExport(ctx context.Context, c *client.Client, name string, readOnly bool) (nbd.Export, error) {
	if _, snapshot := admin.CutSnapshot(name); snapshot != "" {
		readOnly = true
	}
	open := func(ctx context.Context, readOnly bool) (nbd.Device, func(), error) {
		i, err := openImage(ctx, c, name, readOnly)
		if err != nil {
			return nil, nil, err
		}
		return i, func() {
			ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
			defer cancel()
			_ = i.Close(ctx) // otherwise it ends with the session
		}, nil
	}
	octx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, giveUp, err := open(octx, true)
	if err != nil {
		return nbd.Export{}, imageHint(err)
	}
	giveUp()
	return nbd.Export{Name: name, ReadOnly: readOnly, Open: func(ctx context.Context) (nbd.Device, func(), error) {
		return open(ctx, readOnly)
	}}, nil
}

// openImage opens an image. One that somebody uses may be that of a server which was
// killed and has been started again: it waits for as long as that takes to be noticed.
func openImage(ctx context.Context, c *client.Client, name string, readOnly bool) (*client.Image, error) {
	i, busy := c.OpenImage(ctx, name, client.OpenImage{ReadOnly: readOnly})
	if !errors.Is(busy, ashlar.Busy) {
		return i, busy
	}
	ctx, cancel := context.WithTimeout(ctx, lostOwnerWait)
	defer cancel()
	i, err := c.OpenImage(ctx, name, client.OpenImage{ReadOnly: readOnly, Wait: true})
	if err != nil {
		return nil, busy // which says who has it
	}
	return i, nil
}

// serving is a line of `nbd serve`.
type serving struct {
	Image string `json:"image"`
	URI   string `json:"uri"`
}

// print says where an image is served.
func (s serving) print(g *global) error {
	if !g.json {
		_, err := fmt.Fprintf(g.Out, "serving %s at %s\n", s.Image, s.URI)
		return err
	}
	b, err := json.Marshal(s)
	if err == nil {
		_, err = fmt.Fprintf(g.Out, "%s\n", b)
	}
	return err
}

// nbdURI is what clients call an export.
func nbdURI(a net.Addr, name string, secure bool) string {
	u := url.URL{Scheme: "nbd", Host: a.String(), Path: "/" + name}
	if secure {
		u.Scheme = "nbds"
	}
	if a.Network() == "unix" {
		path, err := filepath.Abs(a.String())
		if err != nil {
			path = a.String()
		}
		u.Scheme, u.Host, u.RawQuery = u.Scheme+"+unix", "", "socket="+path
	}
	return u.String()
}
