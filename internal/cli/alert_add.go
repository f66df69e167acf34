package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
)

const alertURLHelp = `

The URL is kept encrypted, and only its host is shown again. To keep it out of the shell's
history give -: it is then read from ASHLAR_ALERT_URL, the terminal or standard input.`

func newAlertAddCmd(g *global) *cobra.Command {
	return newNoun("add", "add a receiver", "Adds a receiver. It is told what is wrong now, and what goes wrong later.",
		"  ashlar alert add mail ops@example.com --smtp smtp.example.com:587\n  ashlar alert add webhook https://chat.example.com/hooks/KEY --format slack",
		newAlertMailCmd(g), newAlertWebhookCmd(g), newAlertProgramCmd(g), newAlertHeartbeatCmd(g))
}

// caFileMax is above what a receiver may have of certificates, so that a file that is cut short is refused.
const caFileMax = 1 << 20

// receiverOptions is a receiver in the making.
type receiverOptions struct {
	alert.Receiver
	cred               alert.Credentials
	caFile, secretFile string
}

// command makes c add a receiver of a kind, which complete takes the arguments into.
func (o *receiverOptions) command(g *global, kind string, c *cobra.Command, complete func(a []string) error) *cobra.Command {
	o.Kind = kind
	c.Long += alertExits
	c.ValidArgsFunction = cobra.NoFileCompletions
	f := c.Flags()
	f.StringVar(&o.Name, "name", cmp.Or(o.Name, kind), "what the receiver is called")
	if kind != alert.Heartbeat {
		f.BoolVar(&o.Critical, "critical", false, "tell it no warnings")
		f.BoolVar(&o.Moves, "moves", o.Moves, "tell it when a floating address moves, even if nothing is wrong")
	}
	if kind != alert.Program {
		f.StringVar(&o.caFile, "ca-file", "", "certificates in PEM to check the server's by (default: those of each node)")
	}
	c.RunE = func(c *cobra.Command, a []string) error {
		if err := complete(a); err != nil {
			return err
		}
		return o.add(c.Context(), g)
	}
	return c
}

func (o *receiverOptions) add(ctx context.Context, g *global) error {
	if o.caFile != "" {
		b, err := g.readFile(o.caFile, caFileMax)
		if err != nil {
			return err
		}
		if o.Authorities = strings.TrimPrefix(string(b), "\ufeff"); o.Authorities == "" {
			return usagef("--ca-file %s is empty", o.caFile)
		}
	}
	return g.changeAlerts(ctx, func(ctx context.Context, s *admin.Conn, conf *alert.Config) error {
		secret, err := s.Secret(ctx)
		if err != nil {
			return err
		}
		err = conf.Add(ctx, s, secret, &o.Receiver, o.cred)
		if errors.Is(err, ashlar.Exist) {
			return hintf(err, "give this one another --name, or first `ashlar alert remove %s`", o.Name)
		} else if err == nil {
			g.sayf("receiver %s is added: %s; `ashlar alert test %[1]s` tries it", o.Name, o.Where())
		}
		return err
	})
}

func (g *global) readCredential(file, env, prompt string) (string, error) {
	b, err := g.readSecret(file, env, prompt)
	return strings.TrimPrefix(string(b), "\ufeff"), err
}

func (o *receiverOptions) tlsFlag(g *global, c *cobra.Command, usage string) {
	c.Flags().StringVar(&o.TLS, "tls", o.TLS, usage)
	g.completeFlag(c, "tls", cobra.FixedCompletions(alert.MailTLS, cobra.ShellCompDirectiveNoFileComp))
}

func newAlertMailCmd(g *global) *cobra.Command {
	var o receiverOptions
	c := o.command(g, alert.Mail, &cobra.Command{
		Use: "mail ADDRESS... --smtp HOST[:PORT]", Short: "send mail through an SMTP server",
		Long: `Nodes hand mail to the server, over TLS unless --tls none is given. The password of --user is
read from --password-file, ASHLAR_SMTP_PASSWORD, the terminal or standard input. It is kept
encrypted, and nothing shows it again.`,
		Example: `  ashlar alert add mail ops@example.com --smtp smtp.example.com:587 --user ashlar --from ashlar@example.com
  ashlar alert add mail root@localhost --smtp localhost --tls none --name local`,
		Args: args(1, -1),
	}, func(a []string) (err error) {
		if o.Server == "" {
			return usagef("--smtp is missing: the server that takes the mail, such as smtp.example.com:587")
		}
		if _, _, err := net.SplitHostPort(o.Server); err != nil {
			port := "25"
			if o.TLS == alert.ImplicitTLS {
				port = "465"
			}
			o.Server = net.JoinHostPort(strings.Trim(o.Server, "[]"), port)
		}
		if strings.HasSuffix(o.Server, ":465") {
			o.TLS = cmp.Or(o.TLS, alert.ImplicitTLS)
		}
		if o.To, o.TLS = a, cmp.Or(o.TLS, alert.StartTLS); o.User != "" {
			o.cred.Password, err = g.readCredential(o.secretFile, "ASHLAR_SMTP_PASSWORD", "password of "+o.User)
		} else if o.secretFile != "" {
			return usagef("--password-file goes with --user")
		}
		return err
	})
	f := c.Flags()
	f.StringVar(&o.Server, "smtp", "", "the mail server, as nodes reach it (default port: 25)")
	f.StringVar(&o.From, "from", "", "the sender (default: ashlar at the host that sends)")
	f.StringVar(&o.Hello, "helo", "", "the name that nodes greet the server with (default: that of the host)")
	f.StringVar(&o.User, "user", "", "who logs in to the server")
	f.StringVar(&o.secretFile, "password-file", "", "file that has the password")
	o.tlsFlag(g, c, "starttls, implicit or none (default: implicit at port 465, else starttls)")
	return c
}

// urlCommand is command for receivers whose argument is a URL.
func (o *receiverOptions) urlCommand(g *global, kind string, c *cobra.Command) *cobra.Command {
	c.Long, c.Args = c.Long+alertURLHelp, args(1, 1)
	c.Flags().StringVar(&o.secretFile, "token-file", "", "file that has a bearer token")
	return o.command(g, kind, c, func(a []string) (err error) {
		if o.cred.URL = a[0]; a[0] == "-" {
			o.cred.URL, err = g.readCredential("", "ASHLAR_ALERT_URL", "URL")
		}
		if o.cred.URL = strings.TrimSpace(o.cred.URL); err == nil {
			o.cred.Password, err = g.readCredential(o.secretFile, "", "")
		}
		return err
	})
}

func newAlertWebhookCmd(g *global) *cobra.Command {
	var o receiverOptions
	c := o.urlCommand(g, alert.Webhook, &cobra.Command{
		Use: "webhook URL", Short: "post JSON to a URL",
		Long: `Nodes post each message until the answer is 2xx; redirects are not followed. The format is
"ashlar", "slack" (for its incoming webhooks and their like) or "alertmanager" (what Prometheus'
Alertmanager posts, for services that take that).`,
		Example: `  ashlar alert add webhook https://chat.example.com/hooks/KEY --format slack
  ashlar alert add webhook - --name pager --critical --format alertmanager < pager.url`,
	})
	c.Flags().StringVar(&o.Format, "format", alert.Formats[0], strings.Join(alert.Formats, ", "))
	g.completeFlag(c, "format", cobra.FixedCompletions(alert.Formats, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func newAlertHeartbeatCmd(g *global) *cobra.Command {
	o := receiverOptions{Receiver: alert.Receiver{Every: 60}}
	c := o.urlCommand(g, alert.Heartbeat, &cobra.Command{
		Use: "heartbeat URL", Short: "get a URL every minute, for who watches from outside",
		Long: `The URL is fetched as long as a leader decides on alerts, whatever the cluster's health. A service
elsewhere that notices when that stops is the only way to hear of a site that is dead.`,
		Example: "  ashlar alert add heartbeat https://checks.example.com/ping/KEY\n  ashlar alert add heartbeat - --every 5m < check.url",
	})
	c.Flags().Var(spanFlag{to: &o.Every}, "every", "how often")
	return c
}

func newAlertProgramCmd(g *global) *cobra.Command {
	var o receiverOptions
	return o.command(g, alert.Program, &cobra.Command{
		Use: "program NAME", Short: "run a program of /etc/ashlar/alert.d",
		Long: `A node runs alert.d/NAME beside its configuration, for 30 s at most, with the status (critical,
warning, resolved, moved or test) and the subject as arguments and the message in JSON as its
input. If that fails, other nodes try. File and directory have to belong to the user of the node,
be no symbolic links, and be writable by nobody else.`,
		Example: "  install -D -m 755 sms /etc/ashlar/alert.d/sms   # on each node\n  ashlar alert add program sms --critical",
		Args:    args(1, 1),
	}, func(a []string) error {
		o.Program = a[0]
		return nil
	})
}

func newAlertImportCmd(g *global) *cobra.Command {
	o := receiverOptions{Receiver: alert.Receiver{Name: "keepalived", Moves: true, TLS: alert.NoTLS}}
	c := o.command(g, alert.Mail, &cobra.Command{
		Use: "import FILE", Short: "send mail where keepalived did",
		Long: `Makes a receiver of notification_email, notification_email_from, smtp_server and smtp_helo_name
in a keepalived.conf (- is standard input). As with keepalived, mail goes without TLS, and tells
of each floating address that moves.`,
		Example: "  ashlar alert import /etc/keepalived/keepalived.conf\n  ashlar alert import keepalived.conf --tls starttls --moves=false",
		Args:    args(1, 1),
	}, func(a []string) error {
		text, err := readText(g, a[0])
		if err != nil {
			return err
		}
		in, err := address.ImportMail(text)
		if err != nil {
			return exitError{exitUsage, fmt.Errorf("%s: %w", a[0], err)}
		}
		for _, l := range in.Left {
			fmt.Fprintln(g.Err, "left:", ashlar.Printable(l))
		}
		o.Server, o.Hello, o.From = in.Server, in.Hello, withDomain(in.From)
		for _, to := range in.To {
			o.To = append(o.To, withDomain(to))
		}
		return nil
	})
	c.ValidArgsFunction = nil
	o.tlsFlag(g, c, "starttls, implicit or none")
	return c
}

// withDomain makes an address of a bare name, as root, which is one at the mail server.
func withDomain(name string) string {
	if name == "" || strings.Contains(name, "@") {
		return name
	}
	return name + "@localhost"
}
