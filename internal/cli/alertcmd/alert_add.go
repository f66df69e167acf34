package alertcmd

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
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const alertURLHelp = `

The URL is stored encrypted, and "alert list" shows only its host. To keep it
out of your shell history, give - as URL. It is then read from ASHLAR_ALERT_URL,
the terminal or standard input.`

func newAlertAddCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("add", "add an alert receiver", "Adds a destination for alerts. Unless it is a heartbeat, it also gets the\ncurrent problems.",
		"  ashlar alert add mail ops@example.com --smtp smtp.example.com:587 --user ashlar --from ashlar@example.com\n  ashlar alert add webhook https://chat.example.com/hooks/KEY --format slack",
		newAlertMailCmd(inv), newAlertWebhookCmd(inv), newAlertProgramCmd(inv), newAlertHeartbeatCmd(inv))
}

// receiverOptions is a receiver in the making.
type receiverOptions struct {
	alert.Receiver
	cred               alert.Credentials
	caFile, secretFile string
}

// command makes c add a receiver of a kind, which complete takes the arguments into.
func (o *receiverOptions) command(inv *command.Invocation, kind string, c *cobra.Command, complete func(a []string) error) *cobra.Command {
	o.Kind = kind
	c.Long += alertExits
	c.ValidArgsFunction = cobra.NoFileCompletions
	f := c.Flags()
	f.StringVar(&o.Name, "name", cmp.Or(o.Name, kind), "name of the receiver")
	if kind != alert.Heartbeat {
		f.BoolVar(&o.Critical, "critical", false, "send only critical alerts, no warnings")
		f.BoolVar(&o.Moves, "moves", o.Moves, "also report floating address moves that last as long as \"alert set --after\"")
	}
	if kind != alert.Program {
		f.StringVar(&o.caFile, "ca-file", "", "PEM file with the CA certificates that verify the server (default: each node's system CAs)")
	}
	c.RunE = func(c *cobra.Command, a []string) error {
		if err := complete(a); err != nil {
			return err
		}
		return o.add(c.Context(), inv)
	}
	return c
}

func (o *receiverOptions) add(ctx context.Context, inv *command.Invocation) (err error) {
	if o.Authorities, err = inv.ReadAuthorities(o.caFile); err != nil {
		return err
	}
	return changeAlerts(ctx, inv, func(ctx context.Context, s *admin.Conn, conf *alert.Config) error {
		secret, err := s.Secret(ctx)
		if err != nil {
			return err
		}
		err = conf.Add(ctx, s, secret, &o.Receiver, o.cred)
		if errors.Is(err, ashlar.Exist) {
			return cmderr.Hintf(err, "choose another --name, or change the receiver with `ashlar alert edit %s`", o.Name)
		} else if err == nil {
			inv.Sayf("receiver %s is added: %s; test it with `ashlar alert test %[1]s`", o.Name, o.Where())
		}
		return err
	})
}

func (o *receiverOptions) tlsFlag(inv *command.Invocation, c *cobra.Command, usage string) {
	c.Flags().StringVar(&o.TLS, "tls", o.TLS, usage)
	inv.CompleteFlag(c, "tls", cobra.FixedCompletions(alert.MailTLS, cobra.ShellCompDirectiveNoFileComp))
}

// completeServer gives a mail server its default port and TLS mode.
func (o *receiverOptions) completeServer() {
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
	o.TLS = cmp.Or(o.TLS, alert.StartTLS)
}

func newAlertMailCmd(inv *command.Invocation) *cobra.Command {
	var o receiverOptions
	c := o.command(inv, alert.Mail, &cobra.Command{
		Use: "mail ADDRESS... --smtp HOST[:PORT]", Short: "send alerts by mail through an SMTP server",
		Long: `Adds a receiver that sends alerts to one or more mail addresses.

With --user, the password is read from --password-file, ASHLAR_SMTP_PASSWORD, the terminal
or standard input. It is stored encrypted.`,
		Example: `  ashlar alert add mail ops@example.com --smtp smtp.example.com:587 --user ashlar --from ashlar@example.com
  ashlar alert add mail root@localhost --smtp localhost --tls none --name local`,
		Args: command.Args(1, -1),
	}, func(a []string) (err error) {
		if o.Server == "" {
			return cmderr.Usagef("--smtp is missing: specify the mail server, such as smtp.example.com:587")
		}
		o.completeServer()
		if o.To = a; o.User != "" {
			o.cred.Password, err = inv.ReadCredential(o.secretFile, "ASHLAR_SMTP_PASSWORD", "password of "+o.User)
		} else if o.secretFile != "" {
			return cmderr.Usagef("--password-file requires --user")
		}
		return err
	})
	f := c.Flags()
	f.StringVar(&o.Server, "smtp", "", "the mail server, which must be reachable from the nodes (default port: 25, or 465 with --tls implicit)")
	f.StringVar(&o.From, "from", "", "sender address (default: ashlar@ and the --helo name)")
	f.StringVar(&o.Hello, "helo", "", "host name in the SMTP greeting (default: the sending node's host name)")
	f.StringVar(&o.User, "user", "", "user name for SMTP authentication")
	f.StringVar(&o.secretFile, "password-file", "", "read the SMTP password from this file")
	o.tlsFlag(inv, c, "TLS mode: starttls, implicit or none (default: implicit on port 465, otherwise starttls)")
	return c
}

// urlCommand is command for receivers whose argument is a URL.
func (o *receiverOptions) urlCommand(inv *command.Invocation, kind string, c *cobra.Command) *cobra.Command {
	c.Long, c.Args = c.Long+alertURLHelp, command.Args(1, 1)
	c.Flags().StringVar(&o.secretFile, "token-file", "", "read a bearer token from this file")
	return o.command(inv, kind, c, func(a []string) (err error) {
		if o.cred.URL = a[0]; a[0] == "-" {
			o.cred.URL, err = inv.ReadCredential("", "ASHLAR_ALERT_URL", "URL")
		}
		if o.cred.URL = strings.TrimSpace(o.cred.URL); err == nil {
			o.cred.Password, err = inv.ReadCredential(o.secretFile, "", "")
		}
		return err
	})
}

func newAlertWebhookCmd(inv *command.Invocation) *cobra.Command {
	var o receiverOptions
	c := o.urlCommand(inv, alert.Webhook, &cobra.Command{
		Use: "webhook URL", Short: "post alerts as JSON to a URL",
		Long: `Adds a receiver that posts alerts as JSON. The nodes retry until the server
returns a 2xx status, and honor Retry-After up to an hour. If the server rejects
a message, they send a shorter version. They discard a message that it keeps
rejecting once another one waits. They do not follow redirects. --format selects
the JSON format:

  ashlar         Ashlar's own format, with all details
  slack          for Slack incoming webhooks and compatible services, up to 2,000 bytes
  alertmanager   for services that accept webhooks from Prometheus Alertmanager`,
		Example: `  ashlar alert add webhook https://chat.example.com/hooks/KEY --format slack
  ashlar alert add webhook - --name pager --critical --format alertmanager < pager.url`,
	})
	c.Flags().StringVar(&o.Format, "format", alert.Formats[0], "message format: "+strings.Join(alert.Formats, ", "))
	inv.CompleteFlag(c, "format", cobra.FixedCompletions(alert.Formats, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func newAlertHeartbeatCmd(inv *command.Invocation) *cobra.Command {
	o := receiverOptions{Receiver: alert.Receiver{Every: 60}}
	c := o.urlCommand(inv, alert.Heartbeat, &cobra.Command{
		Use: "heartbeat URL", Short: "request a URL regularly, for an external monitor",
		Long: `Adds a heartbeat (dead man's switch). The cluster requests URL at a fixed
interval while it has a leader that can send alerts, even if it has other
problems.

Configure an external service to notify you when the requests stop. No other
receiver detects a whole site's failure.`,
		Example: "  ashlar alert add heartbeat https://checks.example.com/ping/KEY\n  ashlar alert add heartbeat - --every 5m < check.url",
	})
	c.Flags().Var(command.SpanFlag{Seconds: &o.Every}, "every", "interval between requests")
	return c
}

func newAlertProgramCmd(inv *command.Invocation) *cobra.Command {
	var o receiverOptions
	return o.command(inv, alert.Program, &cobra.Command{
		Use: "program NAME", Short: "run a program in /etc/ashlar/alert.d for each alert",
		Long: `Adds a receiver that runs a program for each message. The program is the file
NAME in the directory alert.d, next to the node's configuration file (normally
/etc/ashlar/alert.d). Install the program on every node.

The program gets two arguments: the alert's status (critical, warning, resolved,
moved or test) and its subject line. It receives the message as JSON on standard
input.

If the program fails or runs for longer than 30 seconds, another node runs its
own copy. The program and the directory alert.d must belong to the node's user,
must not be symbolic links, and must not be writable by group or others.`,
		Example: "  install -D -m 755 sms /etc/ashlar/alert.d/sms   # on each node\n  ashlar alert add program sms --critical",
		Args:    command.Args(1, 1),
	}, func(a []string) error {
		o.Program = a[0]
		return nil
	})
}

func newAlertImportCmd(inv *command.Invocation) *cobra.Command {
	o := receiverOptions{Receiver: alert.Receiver{Name: "keepalived", Moves: true, TLS: alert.NoTLS}}
	c := o.command(inv, alert.Mail, &cobra.Command{
		Use: "import FILE", Short: "import the mail settings of a keepalived.conf",
		Long: `Creates a mail receiver from the settings notification_email, notification_email_from,
smtp_server and smtp_helo_name in a keepalived.conf. Use - to read standard input.

Like keepalived, the receiver by default sends mail without TLS and reports
moves of floating addresses.`,
		Example: "  ashlar alert import /etc/keepalived/keepalived.conf\n  ashlar alert import keepalived.conf --tls starttls --moves=false",
		Args:    command.Args(1, 1),
	}, func(a []string) error {
		text, err := command.ReadText(inv, a[0])
		if err != nil {
			return err
		}
		in, err := address.ImportMail(text)
		if err != nil {
			return exit.Error{Code: exit.Usage, Err: fmt.Errorf("%s: %w", a[0], err)}
		}
		for _, l := range in.Left {
			fmt.Fprintln(inv.Err, "left:", ashlar.Printable(l))
		}
		o.Server, o.Hello, o.From = in.Server, in.Hello, withDomain(in.From)
		for _, to := range in.To {
			o.To = append(o.To, withDomain(to))
		}
		return nil
	})
	c.ValidArgsFunction = nil
	o.tlsFlag(inv, c, "TLS mode: starttls, implicit or none")
	return c
}

// withDomain makes an address of a bare name, as root, which is one at the mail server.
func withDomain(name string) string {
	if name == "" || strings.Contains(name, "@") {
		return name
	}
	return name + "@localhost"
}
