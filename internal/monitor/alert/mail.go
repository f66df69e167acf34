package alert

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

// How mail is encrypted on its way to the server.
const (
	StartTLS    = "starttls" // RFC 3207; a server that does not offer it gets nothing
	ImplicitTLS = "implicit" // RFC 8314 §3.3
	NoTLS       = "none"
)

// MailTLS lists them.
var MailTLS = []string{StartTLS, ImplicitTLS, NoTLS}

const (
	// recipientsMax is how many a server has to take (RFC 5321 §4.5.3.1.8).
	recipientsMax = 100
	// repliesMax is how many bytes are read of a server.
	repliesMax = 1 << 20
	// commandMax is how long a server may take for its greeting or a command. confirmMax is how long it
	// may take to confirm a message. A client that gives up earlier causes duplicates (RFC 5321 §4.5.3.2).
	commandMax = 5 * time.Minute
	confirmMax = 10 * time.Minute
)

var (
	hostSyntax = lazyregexp.New(`^[A-Za-z0-9:][A-Za-z0-9._:%-]{0,252}$`)
	// mailboxSyntax needs no quotes and no SMTPUTF8.
	mailboxSyntax = regexp.MustCompile("^[A-Za-z0-9.!#$%&'*+/=?^_`{|}~-]+@[A-Za-z0-9._-]+$")
)

// parseAddress reads a@example.com or Name <a@example.com>.
func parseAddress(text string) (*mail.Address, error) {
	a, err := mail.ParseAddress(text)
	if err != nil || len(text) > 254 || strings.ContainsFunc(text+a.Name, unicode.IsControl) || !mailboxSyntax.MatchString(a.Address) {
		return nil, fmt.Errorf("invalid mail address %.80q: use an ASCII address such as ops@example.com", text)
	}
	return a, nil
}

func (r *Receiver) checkMail() error {
	host, port, _ := net.SplitHostPort(r.Server)
	switch n, err := strconv.ParseUint(port, 10, 16); {
	case err != nil || n == 0 || !hostSyntax.MatchString(host):
		return errors.New("the mail server must be given as HOST:PORT, such as smtp.example.com:587")
	case len(r.To) == 0 || len(r.To) > recipientsMax:
		return fmt.Errorf("a mail receiver needs 1 to %d recipient addresses", recipientsMax)
	case !slices.Contains(MailTLS, r.TLS):
		return fmt.Errorf("unknown TLS mode %q: use one of %s", r.TLS, strings.Join(MailTLS, ", "))
	case r.User != "" && r.TLS == NoTLS:
		return errors.New("an SMTP login requires TLS: omit --user or --tls none")
	case len(r.User) > 255 || strings.ContainsFunc(r.User, unicode.IsControl):
		return errors.New("the SMTP user name must be one line of at most 255 bytes")
	case r.Hello != "" && !hostSyntax.MatchString(r.Hello):
		return fmt.Errorf("the HELO name %.80q is not a valid host name", r.Hello)
	}
	_, _, err := r.addresses()
	return err
}

// hello is what this machine calls itself.
func (r *Receiver) hello() string {
	host, err := os.Hostname()
	if _, bad := parseAddress("ashlar@" + host); err != nil || bad != nil {
		host = "localhost"
	}
	return cmp.Or(r.Hello, host)
}

func (r *Receiver) addresses() (from *mail.Address, to []*mail.Address, err error) {
	for _, text := range r.To {
		a, err := parseAddress(text)
		if err != nil {
			return nil, nil, err
		}
		to = append(to, a)
	}
	from, err = parseAddress(cmp.Or(r.From, "ashlar@"+r.hello()))
	return from, to, err
}

// compose writes a message as RFC 5322 has it.
func compose(from *mail.Address, to []*mail.Address, m *Message) []byte {
	var b bytes.Buffer
	header := func(name, value string) { // folded between encoded words and addresses, which makes no line too long
		fmt.Fprintf(&b, "%s: %s\r\n", name, strings.NewReplacer("?= =?", "?=\r\n =?", ">, ", ">,\r\n ").Replace(value))
	}
	var names []string
	for _, a := range to {
		names = append(names, a.String())
	}
	header("From", from.String())
	header("To", strings.Join(names, ", "))
	header("Subject", mime.QEncoding.Encode("utf-8", strings.ReplaceAll(m.Subject(), "=?", "= ?"))) // or readers would decode what users wrote
	header("Date", m.Time.Format(time.RFC1123Z))
	header("Message-ID", "<"+m.ID+"@ashlar.invalid>")
	header("Auto-Submitted", "auto-generated") // RFC 3834 §5
	header("X-Ashlar-Status", m.Status())
	header("MIME-Version", "1.0")
	header("Content-Type", "text/plain; charset=utf-8")
	header("Content-Transfer-Encoding", "quoted-printable")
	b.WriteString("\r\n")
	w := quotedprintable.NewWriter(&b)
	_, _ = io.WriteString(w, m.Text()) // into memory
	_ = w.Close()
	return b.Bytes()
}

// sendMail tells whether the server has taken a message. It may have, and refused some addresses.
func sendMail(ctx context.Context, r *Receiver, cred Credentials, m *Message) (done bool, err error) {
	conn, err := dialer.DialContext(ctx, "tcp", r.Server)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return submit(conn, r, cred, m)
}

// submit is sendMail on an open connection.
func submit(conn net.Conn, r *Receiver, cred Credentials, m *Message) (done bool, err error) {
	from, to, err := r.addresses()
	if err != nil {
		return false, err
	}
	limited := &limitedConn{Conn: conn, r: io.LimitReader(conn, repliesMax), timeout: commandMax}
	limited.restartTimer()
	c, err := greet(limited, r, cred)
	if err != nil {
		return false, err
	}
	if err := c.Mail(from.Address); err != nil {
		return false, fmt.Errorf("the mail server did not accept the sender %s: %w", from.Address, err)
	}
	var refused []error
	for _, a := range to {
		if err := c.Rcpt(a.Address); err != nil {
			if _, replied := errors.AsType[*textproto.Error](err); !replied {
				return false, err
			}
			refused = append(refused, fmt.Errorf("%s: %w", a.Address, err))
		}
	}
	if len(refused) == len(to) {
		return false, refused[0]
	}
	w, err := c.Data()
	if err != nil {
		return false, err
	}
	if _, err := w.Write(compose(from, to, m)); err != nil {
		return false, err
	}
	limited.timeout = confirmMax
	err = w.Close()
	reply, replied := errors.AsType[*textproto.Error](err)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded) && !limited.writeFailed:
		return true, fmt.Errorf("the mail server did not confirm the message within %v; the message is not sent again, because it has probably arrived", confirmMax)
	case replied && reply.Code/100 == 5:
		return false, rejected(err)
	case err != nil:
		return false, err
	}
	limited.timeout = time.Second
	_ = c.Quit() // the message is the server's by now (RFC 5321 §6.1)
	return true, errors.Join(refused...)
}

// limitedConn limits the size of a mail server's replies, and the time for each of them.
type limitedConn struct {
	net.Conn
	r           io.Reader
	timeout     time.Duration // from the start of the last write
	writeFailed bool
}

func (c *limitedConn) restartTimer() {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // if the connection is closed, the next call fails too
}

func (c *limitedConn) Read(b []byte) (int, error) { return c.r.Read(b) }

func (c *limitedConn) Write(b []byte) (int, error) {
	c.restartTimer()
	n, err := c.Conn.Write(b)
	c.writeFailed = c.writeFailed || err != nil
	return n, err
}

// greet brings a conversation to where mail can be sent.
func greet(conn net.Conn, r *Receiver, cred Credentials) (*smtp.Client, error) {
	host, _, _ := net.SplitHostPort(r.Server)
	if r.TLS == ImplicitTLS {
		conn = tls.Client(conn, r.tlsConfig(host))
	}
	c, err := smtp.NewClient(conn, host)
	if err != nil {
		return nil, err
	}
	if err := c.Hello(r.hello()); err != nil {
		return nil, err
	}
	if r.TLS == StartTLS {
		if ok, _ := c.Extension("STARTTLS"); !ok {
			return nil, errors.New("the mail server does not offer STARTTLS; to send mail unencrypted, add the receiver with --tls none")
		}
		if err := c.StartTLS(r.tlsConfig(host)); err != nil {
			return nil, err
		}
	}
	if r.User == "" {
		return c, nil
	}
	auth := smtp.PlainAuth("", r.User, cred.Password, host)
	if _, offered := c.Extension("AUTH"); !slices.Contains(strings.Fields(strings.ToUpper(offered)), "PLAIN") {
		auth = &loginAuth{r.User, cred.Password}
	}
	err = c.Auth(auth)
	if reply, ok := errors.AsType[*textproto.Error](err); ok { // its words may repeat what was sent
		return nil, fmt.Errorf("the mail server rejected the login of %s (SMTP status %d)", r.User, reply.Code)
	} else if err != nil {
		return nil, fmt.Errorf("the mail server aborted the login of %s", r.User)
	}
	return c, nil
}

// loginAuth is the mechanism LOGIN, for servers without PLAIN: the answers that are left.
type loginAuth []string

func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) (answer []byte, err error) {
	if !more {
		return nil, nil
	}
	if len(*a) == 0 {
		return nil, errors.New("cannot log in to the mail server: it asked for more than a user name and a password")
	}
	answer, *a = []byte((*a)[0]), (*a)[1:]
	return answer, nil
}
