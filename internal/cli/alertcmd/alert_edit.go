package alertcmd

import (
	"context"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newAlertEditCmd(inv *command.Invocation) *cobra.Command {
	var o receiverOptions
	c := &cobra.Command{
		Use: "edit NAME", Short: "change an alert receiver",
		Long: `Changes the settings that you give. The receiver gets the current problems again,
and its undelivered messages are discarded. For another server, TLS mode or CA,
give the credentials again.` + alertExits,
		Example: "  ashlar alert edit mail --to ops@example.com\n  ashlar alert edit pager --critical=false",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteAlerts(inv, ReceiverNames),
		RunE: func(c *cobra.Command, a []string) error { return o.edit(c, inv, a[0]) },
	}
	f := c.Flags()
	f.StringArrayVar(&o.To, "to", nil, "recipient; repeatable")
	f.StringVar(&o.Server, "smtp", "", "mail server")
	o.tlsFlag(inv, c, "starttls, implicit or none")
	f.StringVar(&o.From, "from", "", "sender address")
	f.StringVar(&o.Hello, "helo", "", "host name in the SMTP greeting")
	f.StringVar(&o.User, "user", "", "SMTP user")
	f.StringVar(&o.cred.URL, "url", "", "new URL")
	f.StringVar(&o.Format, "format", "", "webhook format")
	f.StringVar(&o.Program, "program", "", "file in alert.d")
	f.Var(command.SpanFlag{Seconds: &o.Every}, "every", "heartbeat interval")
	f.Lookup("every").DefValue = ""
	f.BoolVar(&o.Critical, "critical", false, "omit warnings")
	f.BoolVar(&o.Moves, "moves", false, "report floating address moves")
	f.StringVar(&o.caFile, "ca-file", "", "new CA certificates")
	f.StringVar(&o.secretFile, "secret-file", "", "file with a new password or token")
	return c
}

// ReceiverFields has the flags of "alert edit" that apply to a receiver, with the values that may be shown.
func ReceiverFields(r *alert.Receiver) command.SettingValues {
	return command.AsFields(map[string]map[string]any{
		alert.Mail:      {"to": r.To, "smtp": r.Server, "tls": r.TLS, "from": r.From, "helo": r.Hello, "user": r.User, "critical": r.Critical, "moves": r.Moves, "ca-file": ""},
		alert.Webhook:   {"url": "", "format": r.Format, "critical": r.Critical, "moves": r.Moves, "ca-file": ""},
		alert.Program:   {"program": r.Program, "critical": r.Critical, "moves": r.Moves},
		alert.Heartbeat: {"url": "", "every": command.SpanFlag{Seconds: &r.Every}, "ca-file": ""},
	}[r.Kind])
}

func (o *receiverOptions) edit(c *cobra.Command, inv *command.Invocation, name string) (err error) {
	if o.Authorities, err = inv.ReadAuthorities(o.caFile); err != nil {
		return err
	}
	if o.cred.URL == "-" {
		if o.cred.URL, err = inv.ReadCredential("", "ASHLAR_ALERT_URL", "URL"); err != nil {
			return err
		}
	}
	if o.cred.Password, err = inv.ReadCredential(o.secretFile, "", ""); err != nil {
		return err
	}
	if !command.GivesFlag(c, "secret-file") && o.cred.Password == "" {
		return cmderr.Usagef("no setting was specified; see `ashlar alert edit --help`")
	}
	return changeAlerts(c.Context(), inv, func(ctx context.Context, a *admin.Conn, conf *alert.Config) error {
		secret, err := a.Secret(ctx)
		if err == nil {
			err = conf.LoadBundles(ctx, a)
		}
		if err != nil {
			return err
		}
		old, err := conf.Receiver(name)
		if err != nil {
			return err
		}
		r := &receiverOptions{Receiver: *old}
		r.Encrypted, r.Bundle = nil, false // Put sets both again
		if r.cred, err = old.Unseal(secret); err != nil {
			return err
		}
		if err := o.applyTo(r, c.Flags().Changed); err != nil {
			return err
		}
		if err := conf.Put(ctx, a, secret, &r.Receiver, r.cred); err != nil {
			return err
		}
		inv.Sayf("receiver %s is changed: %s; test it with `ashlar alert test %[1]s`", name, r.Where())
		return nil
	})
}

// applyTo copies the given settings to an existing receiver. It never lets another server have the stored
// credentials. Other CA certificates would let another server use the same name.
func (o *receiverOptions) applyTo(r *receiverOptions, given func(flag string) bool) error {
	fields, old := ReceiverFields(&r.Receiver), r.Receiver
	for flag, apply := range map[string]func(){
		"to": func() { r.To = o.To }, "smtp": func() { r.Server = o.Server }, "tls": func() { r.TLS = o.TLS },
		"from": func() { r.From = o.From }, "helo": func() { r.Hello = o.Hello }, "user": func() { r.User = o.User },
		"url": func() { r.cred.URL = strings.TrimSpace(o.cred.URL) }, "format": func() { r.Format = o.Format },
		"program": func() { r.Program = o.Program }, "every": func() { r.Every = o.Every },
		"critical": func() { r.Critical = o.Critical }, "moves": func() { r.Moves = o.Moves }, "ca-file": func() { r.Authorities = o.Authorities },
	} {
		if !given(flag) {
			continue
		}
		if _, applies := fields[flag]; !applies {
			return cmderr.Usagef("--%s does not apply to a %s receiver", flag, r.Kind)
		}
		apply()
	}
	if r.Kind == alert.Mail {
		r.completeServer()
	} else if u, err := url.Parse(r.cred.URL); err == nil && u.Host != "" { // Put refuses other URLs
		r.Server = u.Scheme + "://" + u.Host
	}
	tlsChanged := r.TLS != old.TLS || r.Authorities != old.Authorities
	if tlsChanged && r.cred.URL != "" && !given("url") {
		return cmderr.Usagef("the stored URL is only for the present CA certificates: give it again to change them")
	}
	switch logsIn := r.User != "" || r.cred.URL != ""; {
	case !logsIn && o.cred.Password != "":
		return cmderr.Usagef("receiver %s takes no password, because it has neither a user nor a URL", r.Name)
	case !logsIn || o.cred.Password != "":
		r.cred.Password = o.cred.Password
	case r.Server != old.Server && r.cred.Password != "":
		return cmderr.Usagef("the stored password or token is only for %s: give it again for the new server, or add a new receiver", old.Server)
	case tlsChanged && r.cred.Password != "":
		return cmderr.Usagef("the stored password or token is only for the present TLS mode and CA certificates: give it again to change them")
	}
	return nil
}
