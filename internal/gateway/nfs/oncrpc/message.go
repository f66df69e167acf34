// Package oncrpc carries remote procedure calls (RFC 5531) over TCP and UDP: records, headers, and
// who calls by AUTH_SYS or Kerberos (RFC 2203), in TLS if the client asks for it (RFC 9289).
// A Server gives calls to a Handler, many of a connection at a time, and
// bounds what clients can make it keep in memory. It knows no program.
package oncrpc

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// Flavors of credentials.
const (
	AuthNone = 0
	AuthSys  = 1
	AuthGSS  = 6
	authTLS  = 7
)

// What messages are, as the RFC numbers it.
const (
	msgCall, msgReply           = 0, 1
	replyAccepted, replyDenied  = 0, 1
	rpcVersion                  = 2
	deniedVersion, deniedByAuth = 0, 1
	lastFragment                = 1 << 31
	authBytesMax                = 400
	machineNameMax              = 255
	groupsMax                   = 16
)

// Why credentials are refused. After the last two a client makes a new context.
const (
	badCredentials    = 1
	badVerifier       = 3
	tooWeak           = 5
	credentialProblem = 13
	contextProblem    = 14
)

// Status is what becomes of a call that was accepted.
type Status uint32

// The statuses.
const (
	Success       Status = 0
	NoProgram     Status = 1
	WrongVersion  Status = 2
	NoProcedure   Status = 3
	MalformedArgs Status = 4
	// HangUp is none of the RFC's: the connection ends without an answer, and the client sends the same
	// call by another.
	HangUp Status = 1 << 31
	// Silence is none, either: there is no answer, and the connection goes on.
	Silence = HangUp + 1
	// Denied has the call be refused after all, for who makes it.
	Denied = HangUp + 2
)

// Call is a call, and who makes it. Only what its flavor has is set.
type Call struct {
	XID                         uint32
	Program, Version, Procedure uint32
	Flavor                      uint32
	UID, GID                    uint32
	Groups                      []uint32
	Principal                   krb5.Principal
	Service                     Service

	Conn  *Conn
	share *share
	gss   *gssCall
}

// refusal is a call that is not accepted; it is answered with reply.
type refusal struct {
	why   string
	reply [3]uint32 // reply_stat and what follows; as many as n
	n     int
}

func (r *refusal) Error() string { return r.why }

func denied(why uint32) *refusal {
	return &refusal{"the RPC credentials were rejected", [3]uint32{deniedByAuth, why}, 2}
}

// decode reads the header of a call.
func (c *Call) decode(r *xdr.Reader) error {
	header := r.Left()
	c.XID = r.Uint32()
	kind := r.Uint32()
	version := r.Uint32()
	c.Program, c.Version, c.Procedure = r.Uint32(), r.Uint32(), r.Uint32()
	if r.Err() != nil || kind != msgCall {
		return errors.New("the received message is not an ONC RPC call, so the sender may not be an NFS client")
	}
	if version != rpcVersion {
		return &refusal{fmt.Sprintf("unsupported RPC version %d", version), [3]uint32{deniedVersion, rpcVersion, rpcVersion}, 3}
	}
	c.Flavor = r.Uint32()
	cred := xdr.NewReader(r.Opaque(authBytesMax))
	header = header[:len(header)-len(r.Left())]
	verifierFlavor, verifier := r.Uint32(), r.Opaque(authBytesMax)
	if r.Err() != nil {
		return r.Err()
	}
	c.UID, c.GID, c.Groups = 0, 0, nil
	switch c.Flavor {
	case AuthNone:
	case AuthSys:
		cred.Uint32() // a stamp
		cred.Opaque(machineNameMax)
		c.UID, c.GID = cred.Uint32(), cred.Uint32()
		n := cred.Count(4)
		if n > groupsMax {
			cred.Fail()
		}
		for range min(n, groupsMax) {
			c.Groups = append(c.Groups, cred.Uint32())
		}
	case AuthGSS:
		c.gss = &gssCall{header: header, verifier: verifier}
		c.gss.decode(&cred, c.Procedure)
	case authTLS:
		if c.Procedure != 0 || len(cred.Left()) > 0 {
			cred.Fail()
		} else if verifierFlavor != AuthNone || len(verifier) > 0 {
			return denied(badVerifier)
		}
	default:
		cred.Fail()
	}
	if cred.Err() != nil {
		return denied(badCredentials)
	}
	return nil
}

// hasRecord tells whether a record can be read without waiting.
func hasRecord(r *bufio.Reader) bool {
	b, _ := r.Peek(r.Buffered())
	return len(b) >= 4 && binary.BigEndian.Uint32(b)^lastFragment <= uint32(len(b)-4)
}

// recordStep is how much of a record is believed to come before it does, in bytes.
const recordStep = 64 << 10

// readRecord reads a record of at most so many bytes into buf, or a longer one.
func readRecord(r *bufio.Reader, buf []byte, most int) ([]byte, error) {
	buf = buf[:0]
	for {
		var head [4]byte
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return buf, err
		}
		h := binary.BigEndian.Uint32(head[:])
		n := int(h &^ lastFragment)
		if n > most-len(buf) || n == 0 && h&lastFragment == 0 {
			return buf, fmt.Errorf("the RPC record is larger than %d bytes or has an empty fragment", most)
		}
		for n > 0 {
			step := min(n, max(recordStep, len(buf)))
			at := len(buf)
			if at+step > cap(buf) {
				buf = append(make([]byte, 0, at+step), buf...)
			}
			buf = buf[:at+step]
			if _, err := io.ReadFull(r, buf[at:]); err != nil {
				return buf, err
			}
			n -= step
		}
		if h&lastFragment != 0 {
			return buf, nil
		}
	}
}
