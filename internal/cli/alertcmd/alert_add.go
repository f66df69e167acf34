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
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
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

// receiverOptions are the flags of a command that adds or changes a receiver.
type receiverOptions struct {
	schema.AlertReceiver
	given              field.Changes
	caFile, secretFile string
}

// newReceiverOptions returns the options of a command that adds a receiver with the given defaults.
func newReceiverOptions(defaults alert.Receiver) *receiverOptions {
	defaults.Name = cmp.Or(defaults.Name, defaults.Kind)
	return &receiverOptions{AlertReceiver: schema.AlertReceiver{Receiver: defaults}, given: field.Changes{}}
}

// command makes c add the receiver, with the flags of a table. complete reads the arguments.
func (o *receiverOptions) command(inv *command.Invocation, table field.Table[schema.AlertReceiver], c *cobra.Command, complete func(a []string) error) *cobra.Command {
	c.Long += alertExits
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.RunE = func(c *cobra.Command, a []string) error {
		table.Apply(&o.AlertReceiver, o.given)
		if err := complete(a); err != nil {
			return err
		}
		return o.add(c.Context(), inv)
	}
	inv.AddCreateFlags(c, o.given, table.Fields)
	c.Flag("name").DefValue = o.Name
	for flag, text := range table.Texts(&o.AlertReceiver) {
		if text != "" {
			c.Flag(flag).DefValue = text
		}
	}
	if o.Kind != alert.Program {
		c.Flags().StringVar(&o.caFile, "ca-file", "", "PEM file with the CA certificates that verify the server (default: each node's system CAs)")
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
		err = conf.Add(ctx, s, secret, &o.Receiver, o.Credentials)
		if errors.Is(err, ashlar.Exist) {
			return cmderr.Hintf(err, "choose another --name, or change the receiver with `ashlar alert edit %s`", o.Name)
		} else if err == nil {
			inv.Sayf("receiver %s is added: %s; test it with `ashlar alert test %[1]s`", o.Name, o.Where())
		}
		return err
	})
}

// completeServer gives a mail server its default port and TLS mode.
func completeServer(r *alert.Receiver) {
	if _, _, err := net.SplitHostPort(r.Server); err != nil {
		port := "25"
		if r.TLS == alert.ImplicitTLS {
			port = "465"
		}
		r.Server = net.JoinHostPort(strings.Trim(r.Server, "[]"), port)
	}
	if strings.HasSuffix(r.Server, ":465") {
		r.TLS = cmp.Or(r.TLS, alert.ImplicitTLS)
	}
	r.TLS = cmp.Or(r.TLS, alert.StartTLS)
}

func newAlertMailCmd(inv *command.Invocation) *cobra.Command {
	o := newReceiverOptions(alert.Receiver{Kind: alert.Mail})
	c := o.command(inv, schema.ReceiversOf(o.Kind), &cobra.Command{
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
		completeServer(&o.Receiver)
		if o.To = a; o.User != "" {
			o.Password, err = inv.ReadCredential(o.secretFile, "ASHLAR_SMTP_PASSWORD", "password of "+o.User)
		} else if o.secretFile != "" {
			return cmderr.Usagef("--password-file requires --user")
		}
		return err
	})
	c.Flags().StringVar(&o.secretFile, "password-file", "", "read the SMTP password from this file")
	c.Flag("tls").Usage += " (default: implicit on port 465, otherwise starttls)"
	return c
}

// urlCommand is command for receivers whose argument is a URL.
func (o *receiverOptions) urlCommand(inv *command.Invocation, c *cobra.Command) *cobra.Command {
	c.Long, c.Args = c.Long+alertURLHelp, command.Args(1, 1)
	c.Flags().StringVar(&o.secretFile, "token-file", "", "read a bearer token from this file")
	return o.command(inv, schema.ReceiversOf(o.Kind), c, func(a []string) (err error) {
		if o.URL = a[0]; a[0] == "-" {
			o.URL, err = inv.ReadCredential("", "ASHLAR_ALERT_URL", "URL")
		}
		if o.URL = strings.TrimSpace(o.URL); err == nil {
			o.Password, err = inv.ReadCredential(o.secretFile, "", "")
		}
		return err
	})
}

func newAlertWebhookCmd(inv *command.Invocation) *cobra.Command {
	o := newReceiverOptions(alert.Receiver{Kind: alert.Webhook, Format: alert.Formats[0]})
	return o.urlCommand(inv, &cobra.Command{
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
}

func newAlertHeartbeatCmd(inv *command.Invocation) *cobra.Command {
	o := newReceiverOptions(alert.Receiver{Kind: alert.Heartbeat, Every: 60})
	return o.urlCommand(inv, &cobra.Command{
		Use: "heartbeat URL", Short: "request a URL regularly, for an external monitor",
		Long: `Adds a heartbeat (dead man's switch). The cluster requests URL at a fixed
interval while it has a leader that can send alerts, even if it has other
problems.

Configure an external service to notify you when the requests stop. No other
receiver detects a whole site's failure.`,
		Example: "  ashlar alert add heartbeat https://checks.example.com/ping/KEY\n  ashlar alert add heartbeat - --every 5m < check.url",
	})
}

func newAlertProgramCmd(inv *command.Invocation) *cobra.Command {
	o := newReceiverOptions(alert.Receiver{Kind: alert.Program})
	return o.command(inv, schema.ReceiversOf(o.Kind), &cobra.Command{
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
	o := newReceiverOptions(alert.Receiver{Kind: alert.Mail, Name: "keepalived", Moves: true, TLS: alert.NoTLS})
	c := o.command(inv, schema.Receivers.Only("tls", "name", "critical", "moves"), &cobra.Command{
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
	return c
}

// withDomain makes an address of a bare name, as root, which is one at the mail server.
func withDomain(name string) string {
	if name == "" || strings.Contains(name, "@") {
		return name
	}
	return name + "@localhost"
}
