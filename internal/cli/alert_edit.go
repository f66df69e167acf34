package cli

import (
	"context"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
)

func newAlertEditCmd(g *global) *cobra.Command {
	var o receiverOptions
	c := &cobra.Command{
		Use: "edit NAME", Short: "change an alert receiver",
		Long: `Changes the settings that you give. The receiver gets the current problems again,
and its undelivered messages are discarded. For another server, TLS mode or CA,
give the credentials again.` + alertExits,
		Example: "  ashlar alert edit mail --to ops@example.com\n  ashlar alert edit pager --critical=false",
		Args:    args(1, 1), ValidArgsFunction: g.completeAlerts(receiverNames),
		RunE: func(c *cobra.Command, a []string) error { return o.edit(c, g, a[0]) },
	}
	f := c.Flags()
	f.StringArrayVar(&o.To, "to", nil, "recipient; repeatable")
	f.StringVar(&o.Server, "smtp", "", "mail server")
	o.tlsFlag(g, c, "starttls, implicit or none")
	f.StringVar(&o.From, "from", "", "sender address")
	f.StringVar(&o.Hello, "helo", "", "host name in the SMTP greeting")
	f.StringVar(&o.User, "user", "", "SMTP user")
	f.StringVar(&o.cred.URL, "url", "", "new URL")
	f.StringVar(&o.Format, "format", "", "webhook format")
	f.StringVar(&o.Program, "program", "", "file in alert.d")
	f.Var(spanFlag{to: &o.Every}, "every", "heartbeat interval")
	f.Lookup("every").DefValue = ""
	f.BoolVar(&o.Critical, "critical", false, "omit warnings")
	f.BoolVar(&o.Moves, "moves", false, "report floating address moves")
	f.StringVar(&o.caFile, "ca-file", "", "new CA certificates")
	f.StringVar(&o.secretFile, "secret-file", "", "file with a new password or token")
	return c
}

// receiverFields has the flags of "alert edit" that apply to a receiver, with the values that may be shown.
func receiverFields(r *alert.Receiver) settingValues {
	return asFields(map[string]map[string]any{
		alert.Mail:      {"to": r.To, "smtp": r.Server, "tls": r.TLS, "from": r.From, "helo": r.Hello, "user": r.User, "critical": r.Critical, "moves": r.Moves, "ca-file": ""},
		alert.Webhook:   {"url": "", "format": r.Format, "critical": r.Critical, "moves": r.Moves, "ca-file": ""},
		alert.Program:   {"program": r.Program, "critical": r.Critical, "moves": r.Moves},
		alert.Heartbeat: {"url": "", "every": spanFlag{to: &r.Every}, "ca-file": ""},
	}[r.Kind])
}

func (o *receiverOptions) edit(c *cobra.Command, g *global, name string) (err error) {
	if o.Authorities, err = g.readAuthorities(o.caFile); err != nil {
		return err
	}
	if o.cred.URL == "-" {
		if o.cred.URL, err = g.readCredential("", "ASHLAR_ALERT_URL", "URL"); err != nil {
			return err
		}
	}
	if o.cred.Password, err = g.readCredential(o.secretFile, "", ""); err != nil {
		return err
	}
	if !givesFlag(c, "secret-file") && o.cred.Password == "" {
		return usagef("no setting was specified; see `ashlar alert edit --help`")
	}
	return g.changeAlerts(c.Context(), func(ctx context.Context, a *admin.Conn, conf *alert.Config) error {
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
		r.Sealed, r.Bundle = nil, false // Put sets both again
		if r.cred, err = old.Unseal(secret); err != nil {
			return err
		}
		if err := o.applyTo(r, c.Flags().Changed); err != nil {
			return err
		}
		if err := conf.Put(ctx, a, secret, &r.Receiver, r.cred); err != nil {
			return err
		}
		g.sayf("receiver %s is changed: %s; test it with `ashlar alert test %[1]s`", name, r.Where())
		return nil
	})
}

// applyTo copies the given settings to an existing receiver. It never lets another server have the stored
// credentials. Other CA certificates would let another server use the same name.
func (o *receiverOptions) applyTo(r *receiverOptions, given func(flag string) bool) error {
	fields, old := receiverFields(&r.Receiver), r.Receiver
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
			return usagef("--%s does not apply to a %s receiver", flag, r.Kind)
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
		return usagef("the stored URL is only for the present CA certificates: give it again to change them")
	}
	switch logsIn := r.User != "" || r.cred.URL != ""; {
	case !logsIn && o.cred.Password != "":
		return usagef("receiver %s takes no password, because it has neither a user nor a URL", r.Name)
	case !logsIn || o.cred.Password != "":
		r.cred.Password = o.cred.Password
	case r.Server != old.Server && r.cred.Password != "":
		return usagef("the stored password or token is only for %s: give it again for the new server, or add a new receiver", old.Server)
	case tlsChanged && r.cred.Password != "":
		return usagef("the stored password or token is only for the present TLS mode and CA certificates: give it again to change them")
	}
	return nil
}
