package alertcmd

import (
	"context"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newAlertEditCmd(inv *command.Invocation) *cobra.Command {
	o := receiverOptions{given: field.Changes{}}
	c := &cobra.Command{
		Use: "edit NAME", Short: "change an alert receiver",
		Long: `Changes the settings that you give. The receiver gets the current problems again,
and its undelivered messages are discarded. For another server, TLS mode or CA,
give the credentials again.` + alertExits,
		Example: "  ashlar alert edit mail --to ops@example.com\n  ashlar alert edit pager --critical=false",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteAlerts(inv, ReceiverNames),
		RunE: func(c *cobra.Command, a []string) error { return o.edit(c, inv, a[0]) },
	}
	inv.AddSetFlags(c, o.given, schema.Receivers.Fields)
	f := c.Flags()
	f.StringVar(&o.URL, "url", "", "new URL")
	f.StringVar(&o.caFile, "ca-file", "", "new CA certificates")
	f.StringVar(&o.secretFile, "secret-file", "", "file with a new password or token")
	return c
}

// ReceiverFields has the flags of "alert edit" that apply to a receiver, with the values that may be shown.
func ReceiverFields(r *alert.Receiver) command.SettingValues {
	values := schema.ReceiversOf(r.Kind).Texts(&schema.AlertReceiver{Receiver: *r})
	if r.Kind != alert.Program {
		values["ca-file"] = ""
	}
	if r.Kind == alert.Webhook || r.Kind == alert.Heartbeat {
		values["url"] = ""
	}
	return values
}

func (o *receiverOptions) edit(c *cobra.Command, inv *command.Invocation, name string) (err error) {
	if o.Authorities, err = inv.ReadAuthorities(o.caFile); err != nil {
		return err
	}
	if o.URL == "-" {
		if o.URL, err = inv.ReadCredential("", "ASHLAR_ALERT_URL", "URL"); err != nil {
			return err
		}
	}
	if o.Password, err = inv.ReadCredential(o.secretFile, "", ""); err != nil {
		return err
	}
	if !command.GivesFlag(c, "secret-file") && o.Password == "" {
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
		r := &schema.AlertReceiver{Receiver: *old}
		r.Encrypted, r.Bundle = nil, false // Put sets both again
		if r.Credentials, err = old.Unseal(secret); err != nil {
			return err
		}
		if err := o.applyTo(r, c.Flags().Changed); err != nil {
			return err
		}
		if err := conf.Put(ctx, a, secret, &r.Receiver, r.Credentials); err != nil {
			return err
		}
		inv.Sayf("receiver %s is changed: %s; test it with `ashlar alert test %[1]s`", name, r.Where())
		return nil
	})
}

// applyTo copies the given settings to an existing receiver. It never lets another server have the stored
// credentials. Other CA certificates would let another server use the same name.
func (o *receiverOptions) applyTo(r *schema.AlertReceiver, given func(flag string) bool) error {
	fields, old := ReceiverFields(&r.Receiver), r.Receiver
	flags := []string{"url", "ca-file"}
	for _, row := range schema.Receivers.OfSet() {
		flags = append(flags, row.Flag)
	}
	for _, flag := range flags {
		if _, applies := fields[flag]; given(flag) && !applies {
			return cmderr.Usagef("--%s does not apply to a %s receiver", flag, r.Kind)
		}
	}
	schema.Receivers.Apply(r, o.given)
	if given("url") {
		r.URL = strings.TrimSpace(o.URL)
	}
	if given("ca-file") {
		r.Authorities = o.Authorities
	}
	if r.Kind == alert.Mail {
		completeServer(&r.Receiver)
	} else if u, err := url.Parse(r.URL); err == nil && u.Host != "" { // Put refuses other URLs
		r.Server = u.Scheme + "://" + u.Host
	}
	tlsChanged := r.TLS != old.TLS || r.Authorities != old.Authorities
	if tlsChanged && r.URL != "" && !given("url") {
		return cmderr.Usagef("the stored URL is only for the present CA certificates: give it again to change them")
	}
	switch logsIn := r.User != "" || r.URL != ""; {
	case !logsIn && o.Password != "":
		return cmderr.Usagef("receiver %s takes no password, because it has neither a user nor a URL", r.Name)
	case !logsIn || o.Password != "":
		r.Password = o.Password
	case r.Server != old.Server && r.Password != "":
		return cmderr.Usagef("the stored password or token is only for %s: give it again for the new server, or add a new receiver", old.Server)
	case tlsChanged && r.Password != "":
		return cmderr.Usagef("the stored password or token is only for the present TLS mode and CA certificates: give it again to change them")
	}
	return nil
}
