package address

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// ImportedMail is what a keepalived.conf says of mail.
type ImportedMail struct {
	To          []string
	From, Hello string
	Server      string // host:port
	// Left is what else it says of mail, or may, each as a line for people.
	Left []string
}

// ImportMail reads the global_defs of a keepalived.conf.
func ImportMail(file string) (*ImportedMail, error) {
	text, err := decode(file)
	if err != nil {
		return nil, err
	}
	words := tokens(text)
	all, err := statements(words)
	if err != nil {
		return nil, err
	}
	in := new(ImportedMail)
	for _, w := range words {
		if includes(w) || conditional(w) || w.first && (w.text == "smtp_connect_timeout" || w.text == "no_email_faults") {
			in.Left = append(in.Left, fmt.Sprintf("line %d: %s", w.line, w.text))
		}
	}
	for _, s := range within(all, "global_defs") {
		in.statement(s)
	}
	if len(in.To) == 0 || in.Server == "" {
		return nil, ashlar.E("import", ashlar.Invalid, "", errors.New("the file has no global_defs block with notification_email and smtp_server (included files are not read)"))
	}
	return in, nil
}

func (in *ImportedMail) statement(s *statement) {
	switch {
	case s.word(0) == "notification_email":
		for _, to := range s.block {
			in.To = append(in.To, to.texts()...)
		}
	case len(s.words) < 2:
	case s.word(0) == "notification_email_from":
		in.From = strings.Join(s.texts()[1:], " ")
	case s.word(0) == "smtp_helo_name":
		in.Hello = s.word(1)
	case s.word(0) == "smtp_server":
		in.Server = net.JoinHostPort(s.word(1), cmp.Or(s.word(2), "25"))
	}
}
