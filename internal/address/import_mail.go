package address

import (
	"errors"
	"fmt"
	"net"
	"slices"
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
func ImportMail(text string) (*ImportedMail, error) {
	if len(text) > importMax {
		return nil, ashlar.E("import", ashlar.TooBig, "", errors.New("this is no keepalived.conf"))
	}
	in := new(ImportedMail)
	var blocks []string // that are open
	last := ""          // the first word of the last statement
	words := tokens(strings.TrimPrefix(text, "\ufeff"))
	for i := 0; i < len(words); {
		w, args := words[i], []string(nil)
		switch i++; w.text {
		case "{":
			blocks = append(blocks, last)
			continue
		case "}":
			if len(blocks) == 0 {
				return nil, badLine(w.line, errors.New("} without {"))
			}
			blocks = blocks[:len(blocks)-1]
			continue
		}
		for ; i < len(words) && !words[i].first && words[i].text != "{" && words[i].text != "}"; i++ {
			args = append(args, words[i].text)
		}
		last = w.text
		in.statement(blocks, w, args)
	}
	switch {
	case len(blocks) > 0:
		return nil, badLine(words[len(words)-1].line, errors.New("a { is not closed"))
	case len(in.To) == 0 || in.Server == "":
		return nil, ashlar.E("import", ashlar.Invalid, "", errors.New("it has no global_defs with notification_email and smtp_server; files that it includes are not read"))
	}
	return in, nil
}

func (in *ImportedMail) statement(blocks []string, w token, args []string) {
	switch {
	case w.text == "include" || w.text == "smtp_connect_timeout" || w.text == "no_email_faults" || strings.HasPrefix(w.text, "@"):
		in.Left = append(in.Left, fmt.Sprintf("line %d: %s", w.line, w.text))
	case slices.Equal(blocks, []string{"global_defs", "notification_email"}):
		in.To = append(append(in.To, w.text), args...)
	case !slices.Equal(blocks, []string{"global_defs"}) || len(args) == 0:
	case w.text == "notification_email_from":
		in.From = strings.Join(args, " ")
	case w.text == "smtp_helo_name":
		in.Hello = args[0]
	case w.text == "smtp_server":
		in.Server = net.JoinHostPort(args[0], append(args, "25")[1])
	}
}
