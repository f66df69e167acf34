package imagecmd

import (
	"context"
	"crypto/sha256"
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

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd/nbdimage"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// NewNBD returns `ashlar nbd`.
func NewNBD(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("nbd", "serve images to QEMU and other NBD clients",
		`Serves images over the Network Block Device (NBD) protocol, to clients such as
QEMU, nbd-client, nbdcopy and nbdkit.`,
		"  ashlar nbd serve vms/web\n  ashlar nbd serve vms/web@monday --socket /run/monday.sock", newNBDServeCmd(inv))
}

type nbdOptions struct {
	listen, socket     string
	readOnly           bool
	writeThrough       bool
	cert, key, clients string
	tlsOptional        bool
}

func newNBDServeCmd(inv *command.Invocation) *cobra.Command {
	var o nbdOptions
	c := &cobra.Command{
		Use: "serve IMAGE...", Short: "run an NBD server in the foreground",
		Long: `Serves images, snapshots (POOL/IMAGE@SNAPSHOT) and files (VOLUME:/path) over NBD
until you interrupt the command. Each is exported under its own name. If you
serve only one, clients can omit the name. Once ready, the server prints each
export's URI for QEMU and libnbd.

The server opens an image when the first client connects, and closes it when the
last client disconnects. Meanwhile, no other process can write to the
image, unless you give --read-only. Mounts can still write to a served file.
Clients that reconnect automatically lose no data when you restart the server.

If a connection is interrupted and another process then changes the image, a
writable server refuses all connections to that image. Stop its old clients,
which would resend old writes, and then restart the server.

An export stays bound to the image that had its name when the server started,
even if you rename that image. To serve another image, restart the server. If you
delete or replace a served file, all requests for it fail.

By default, the server listens on a Unix socket that only you and root can open.
Its path follows from the first image, so it stays the same after a restart. For
root, it is in /run/ashlar-serve. For other users, it is in ashlar-serve under
$XDG_RUNTIME_DIR, or else under ~/.cache.

To serve over TCP, use --listen. Anyone who can connect can then read and write
the images, including every user of this machine. With --tls-cert, TLS is required unless
you add --tls-optional. To authenticate clients, add --tls-clients.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar nbd serve vms/web --socket /run/web.sock
  qemu-img convert -O qcow2 'nbd+unix:///vms/web?socket=/run/web.sock' web.qcow2
  ashlar nbd serve vms/web vms/db --listen :10809 --tls-cert srv.pem --tls-key srv.key --tls-clients ca.pem`,
		Args: command.Args(1, -1),
		ValidArgsFunction: func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			return CompleteImages(inv)(c, nil, word)
		},
		RunE: func(c *cobra.Command, a []string) error { return runNBDServe(c.Context(), inv, o, a) },
	}
	f := c.Flags()
	f.StringVar(&o.listen, "listen", "", "TCP address to listen on, such as :10809")
	f.StringVar(&o.socket, "socket", "", "listen on a Unix socket at this path (default: a private path, unless you give --listen)")
	f.BoolVar(&o.readOnly, "read-only", false, "reject writes, and allow another process to write to the images")
	f.BoolVar(&o.writeThrough, "write-through", false, "make each write durable before it is acknowledged")
	f.StringVar(&o.cert, "tls-cert", "", "PEM file with the server's certificate")
	f.StringVar(&o.key, "tls-key", "", "PEM file with the server's private key (default: the --tls-cert file)")
	f.StringVar(&o.clients, "tls-clients", "", "PEM file with a CA certificate; clients must present a certificate from this CA")
	f.BoolVar(&o.tlsOptional, "tls-optional", false, "also accept clients that do not use TLS")
	return c
}

// tls reads the certificates; nil without any.
func (o *nbdOptions) tls(inv *command.Invocation) (*tls.Config, error) {
	if o.cert == "" {
		if o.key != "" || o.clients != "" || o.tlsOptional {
			return nil, cmderr.Usagef("--tls-key, --tls-clients and --tls-optional require --tls-cert")
		}
		return nil, nil
	}
	if o.key == "" {
		o.key = o.cert
	}
	inv.WarnOfReaders(o.key)
	cert, err := tls.LoadX509KeyPair(o.cert, o.key)
	if err != nil {
		return nil, cmderr.Usagef("cannot load the certificate and key for --tls-cert: %v", err)
	}
	c := &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	if o.clients == "" {
		return c, nil
	}
	if o.tlsOptional {
		return nil, cmderr.Usagef("--tls-clients cannot be combined with --tls-optional, because clients could skip authentication")
	}
	ca, err := os.ReadFile(o.clients)
	if err != nil {
		return nil, cmderr.Usagef("cannot read the --tls-clients file: %v", err)
	}
	c.ClientCAs, c.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
	if !c.ClientCAs.AppendCertsFromPEM(ca) {
		return nil, cmderr.Usagef("invalid --tls-clients: %s contains no PEM certificate", o.clients)
	}
	return c, nil
}

// defaultNBDSocket returns the path of the socket for an image, in a directory of this user.
func defaultNBDSocket(image string) (_ string, err error) {
	dir := os.Getenv("XDG_RUNTIME_DIR")
	if os.Geteuid() == 0 {
		dir = "/run"
	} else if dir == "" {
		dir, err = os.UserCacheDir()
	}
	if dir = filepath.Join(dir, "ashlar-serve"); err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return "", cmderr.Hintf(err, "choose a path with --socket")
	}
	// An image's name can be too long for a socket, and can contain characters that a URI must escape.
	digest := sha256.Sum256([]byte(image))
	return filepath.Join(dir, fmt.Sprintf("%x.sock", digest[:8])), nil
}

// listeners listens where the options say. The default socket is named after image.
func (o *nbdOptions) listeners(ctx context.Context, image string) (all []net.Listener, err error) {
	if o.listen == "" && o.socket == "" {
		if o.socket, err = defaultNBDSocket(image); err != nil {
			return nil, err
		}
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

// remote reports whether clients can connect from other machines.
func (o *nbdOptions) remote() bool {
	host, _, _ := net.SplitHostPort(o.listen) // listeners reports a malformed address
	return o.listen != "" && host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// accessWarning returns a warning if neither a certificate nor the mode of a socket restricts the clients.
func (o *nbdOptions) accessWarning() string {
	if o.listen == "" || o.clients != "" {
		return ""
	}
	what := "read and write"
	if o.readOnly {
		what = "read"
	}
	return fmt.Sprintf("anyone who can connect to %s, including every user of this machine, can %s the images\n"+
		"  next: use --socket PATH to allow only your user, or --tls-clients FILE to require a client certificate", o.listen, what)
}

func runNBDServe(ctx context.Context, inv *command.Invocation, o nbdOptions, names []string) error {
	secure, err := o.tls(inv)
	if err != nil {
		return err
	}
	c, err := inv.DialClient(ctx)
	if err != nil {
		return err
	}
	defer command.CloseClient(c)
	conf := nbd.Config{TLS: secure, TLSRequired: secure != nil && !o.tlsOptional, Logger: slog.New(slog.NewTextHandler(inv.Err, nil)), ConnectionsMax: socket.OpenFilesMax() / 2}
	for _, name := range names {
		ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
		e, err := nbdimage.Export(ctx, c, name, nbdimage.Options{ReadOnly: o.readOnly, Remote: o.remote(), Logger: conf.Logger})
		if cancel(); err != nil {
			return imageHint(err)
		}
		e.WriteThrough = o.writeThrough
		conf.Exports = append(conf.Exports, e)
	}
	s, err := nbd.New(conf)
	if err != nil {
		return err
	}
	ls, err := o.listeners(ctx, names[0])
	if err != nil {
		return err
	}
	if who := o.accessWarning(); who != "" {
		fmt.Fprintf(inv.Err, "ashlar: %s\n", who)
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
			err = errors.Join(err, serving{name, nbdURI(l.Addr(), name, secure != nil)}.print(inv))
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

// serving is a line of `nbd serve`.
type serving struct {
	Image string `json:"image"`
	URI   string `json:"uri"`
}

// print says where an image is served.
func (s serving) print(inv *command.Invocation) error {
	if !inv.JSON {
		_, err := fmt.Fprintf(inv.Out, "serving %s at %s\n", s.Image, s.URI)
		return err
	}
	b, err := json.Marshal(s)
	if err == nil {
		_, err = fmt.Fprintf(inv.Out, "%s\n", b)
	}
	return err
}

// nbdURI returns the URI under which clients reach an export.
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
