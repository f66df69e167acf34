package oncrpc

import (
	"encoding/binary"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// Service is how much of a call RPCSEC_GSS (RFC 2203) protects.
type Service uint32

// The services.
const (
	Authentication Service = 1 // its header is signed: krb5
	Integrity      Service = 2 // its arguments and results, too: krb5i
	Privacy        Service = 3 // those are encrypted: krb5p
)

// What the RFC numbers.
const (
	gssVersion                                = 1
	gssData, gssInit, gssContinue, gssDestroy = 0, 1, 2, 3
	gssComplete, gssFailure                   = 0, 13 << 16
	sequenceMax                               = 1 << 31
)

// tokenMax is the longest token that makes a context, in bytes: Active Directory puts a user's groups into tickets.
const tokenMax = 64 << 10

// gssCall has the additional fields of an RPCSEC_GSS call.
type gssCall struct {
	procedure, seq           uint32
	service                  Service
	handle, header, verifier []byte
	context                  *gssContext // once the header is verified
}

// decode reads the credentials of a call of a procedure.
func (g *gssCall) decode(r *xdr.Reader, procedure uint32) {
	version := r.Uint32()
	g.procedure, g.seq, g.service, g.handle = r.Uint32(), r.Uint32(), Service(r.Uint32()), r.Opaque(authBytesMax)
	if version != gssVersion || g.procedure > gssDestroy || g.procedure != gssData && procedure != 0 ||
		!g.creates() && (g.service < Authentication || g.service > Privacy) {
		r.Fail()
	}
}

func (g *gssCall) creates() bool { return g.procedure == gssInit || g.procedure == gssContinue }

// authenticate finds who makes a call of RPCSEC_GSS (5.3.3). If it returns false it has seen to the answer.
func (s *Server) authenticate(call *Call, args *xdr.Reader, buf []byte) bool {
	var keytab *krb5.Keytab
	if h, is := s.handler.(Securer); is {
		keytab = h.Keytab()
	}
	g := call.gss
	switch x := s.contexts.find(g.handle); {
	case keytab == nil:
		call.Conn.refuse(buf, call.XID, denied(badCredentials))
	case g.creates():
		s.createContext(keytab, call, args, buf)
	case x == nil || x.keytab != keytab || !x.VerifyMIC(g.header, g.verifier):
		call.Conn.refuse(buf, call.XID, denied(credentialProblem))
	case g.seq >= sequenceMax || time.Now().After(x.Ends):
		s.contexts.remove(x)
		call.Conn.refuse(buf, call.XID, denied(contextProblem))
	case !s.contexts.use(x, g.seq):
		call.Conn.Close() // it has no answer, and NFS 4 sends no call twice by one connection (RFC 8881, 2.9.2)
	default:
		g.context, call.Principal, call.Service = x, x.Principal, g.service
		return true
	}
	return false
}

// createContext answers a call that is to make one (5.2.3.1). Kerberos needs no second.
func (s *Server) createContext(keytab *krb5.Keytab, call *Call, args *xdr.Reader, buf []byte) {
	c, token, err := keytab.Accept(args.Opaque(tokenMax), call.Conn.Remote.Addr())
	var w xdr.Writer
	handle, major := "", uint32(gssFailure)
	if err == nil {
		handle, major = s.contexts.add(c, c.Name, keytab).handle, gssComplete
		w = accepted(buf, call.XID, AuthGSS, signNumber(c, windowCalls))
	} else {
		s.log.Info("rpc: Kerberos authentication of a client failed", "client", call.Conn.Remote, "err", err)
		w = accepted(buf, call.XID, AuthNone, nil)
	}
	w.Text(handle)
	w.Uint32(major)
	w.Uint32(0) // the minor status
	w.Uint32(windowCalls)
	w.Opaque(token)
	call.Conn.send(w.Bytes())
}

func signNumber(c *krb5.Context, n uint32) []byte {
	return c.MIC(binary.BigEndian.AppendUint32(nil, n))
}

// serveGSS has serve carry out a call that was authenticated: it gets the arguments as they were before they were
// protected, and its results are protected likewise (5.3.2, 5.3.3.2).
func (s *Server) serveGSS(g *gssCall, args *xdr.Reader, w *xdr.Writer, serve func() Status) Status {
	if g.procedure == gssDestroy { // 5.4
		s.contexts.remove(g.context)
		serve = func() Status { return Success }
	} else if !g.open(args) {
		return MalformedArgs
	}
	if g.service == Authentication {
		return serve()
	}
	at := w.Len()
	w.Uint32(0)
	w.Uint32(g.seq)
	st := serve()
	switch body := w.Bytes()[at+4:]; {
	case st != Success: // what follows another status is part of the header
		w.Truncate(at)
		w.Raw(body[4:])
	case g.service == Integrity:
		w.SetUint32(at, uint32(len(body)))
		w.Opaque(g.context.MIC(body))
	default:
		token, err := g.context.Wrap(body)
		if err != nil {
			return HangUp
		}
		w.Truncate(at)
		w.Opaque(token)
	}
	return st
}

// open replaces protected arguments by what they hold, and tells whether they are those of the call.
func (g *gssCall) open(args *xdr.Reader) bool {
	if g.service == Authentication {
		return true
	}
	body := args.Opaque(len(args.Left()))
	if g.service == Privacy {
		var err error
		if body, err = g.context.Unwrap(body); err != nil {
			return false
		}
	} else if !g.context.VerifyMIC(body, args.Opaque(authBytesMax)) {
		return false
	}
	*args = xdr.NewReader(body)
	return args.Uint32() == g.seq && args.Err() == nil
}
