package schema

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Alerts describes the settings that apply to all alert receivers.
var Alerts = field.NewTable(func(s *alert.Settings) field.Fields {
	d := alert.Defaults
	return field.Fields{
		{Var: &s.Name, Flag: "name", Is: field.Clearable, Omitted: "the start of its UUID", Help: "the cluster's name in messages"},
		{
			Var: &s.After, Flag: "after", Is: field.Kept, Default: d.After,
			Help: "how long a critical problem must last before it is reported; also how long a problem must be gone to be resolved (an hour if it flaps)",
		},
		{Var: &s.WarnAfter, Flag: "warn-after", Is: field.Kept, Default: d.WarnAfter, Help: "delay before a warning is reported"},
		{Var: &s.LeaderlessAfter, Flag: "leaderless-after", Is: field.Kept, Default: d.LeaderlessAfter, Help: "delay before a node reports that it cannot reach a leader"},
		{Var: &s.Repeat, Flag: "repeat", Is: field.Kept, Default: d.Repeat, Zero: "never", Help: `interval between reminders of an unresolved alert, or "never"`},
		{
			Var: &s.Flapping, Flag: "flapping", Is: field.Kept, Default: d.Flapping,
			Help: `if a problem appears or disappears this many times in an hour, send one "flapping" alert instead of further messages (3 to 20, or 0 for off)`,
		},
	}
})

// AlertReceiver is an alert receiver with its credentials in plain text.
type AlertReceiver struct {
	alert.Receiver
	alert.Credentials
}

// Receivers describes an alert receiver of any kind.
var Receivers = field.NewTable(func(r *AlertReceiver) field.Fields {
	const userHelp = "user name for SMTP authentication"
	return field.Fields{
		{Var: &r.Kind, Is: field.Required | field.Fixed, Help: "mail, webhook, program or heartbeat"},
		{Var: &r.To, Flag: "to", Type: field.Repeated, Is: field.SetOnly, Help: "mail recipient; repeatable"},
		{
			Var: &r.Server, Flag: "smtp", Is: field.Kept,
			Help: "the mail server, which must be reachable from the nodes (default port: 25, or 465 with --tls implicit)",
		},
		{Var: &r.TLS, Flag: "tls", Choices: alert.MailTLS, Help: "TLS mode: " + field.OneOf(alert.MailTLS)},
		{Var: &r.From, Flag: "from", Is: field.Clearable, Omitted: "ashlar@ and the --helo name", Help: "sender address"},
		{Var: &r.Hello, Flag: "helo", Is: field.Clearable, Omitted: "the sending node's host name", Help: "host name in the SMTP greeting"},
		{Var: &r.User, Flag: "user", Is: field.CreateOnly, Help: userHelp},
		{Var: &r.User, Flag: "user", Is: field.SetOnly | field.Clearable, Help: userHelp},
		{Var: &r.Name, Flag: "name", Is: field.Required | field.CreateOnly, Help: "name of the receiver"},
		{Var: &r.Format, Flag: "format", Choices: alert.Formats, Help: "message format of a webhook: " + field.OneOf(alert.Formats)},
		{Var: &r.Program, Flag: "program", Is: field.SetOnly, Help: "file in " + alert.ProgramsDir},
		{Var: &r.Every, Flag: "every", Help: "interval between the requests of a heartbeat"},
		{Var: &r.Critical, Flag: "critical", Help: "send only critical alerts, no warnings"},
		{Var: &r.Moves, Flag: "moves", Help: `also report floating address moves that last as long as "alert set --after"`},
		{Var: &r.Authorities, Help: "CA certificates that verify the server, as PEM"},
		{Var: &r.URL, Is: field.Secret, Help: "URL of a webhook or heartbeat"},
		{Var: &r.Password, Is: field.Secret, Help: "SMTP password, or bearer token"},
		{Var: &r.Bundle, Is: field.State, Help: "the CA certificates are stored in their own records"},
		{Var: &r.Encrypted, Is: field.State, Help: "the encrypted credentials"},
	}
})

// ReceiversOf describes an alert receiver of one kind.
func ReceiversOf(kind string) field.Table[AlertReceiver] {
	return Receivers.Only(strings.Fields(map[string]string{
		alert.Mail:      "name critical moves to smtp tls from helo user",
		alert.Webhook:   "name critical moves format",
		alert.Program:   "name critical moves program",
		alert.Heartbeat: "name every",
	}[kind])...)
}
