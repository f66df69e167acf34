package iscsi

import (
	"context"
	"crypto/md5" // CHAP is defined on it
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"hash"
	"net/netip"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// The algorithms of CHAP (RFC 7143 §12.1.3 and IANA's registry).
const (
	chapMD5    = "5"
	chapSHA256 = "7"
)

func chapHash(algorithm string) hash.Hash {
	if algorithm == chapSHA256 {
		return sha256.New()
	}
	return md5.New()
}

// chapResponse is the proof that one knows a secret (RFC 1994 §4.1).
func chapResponse(algorithm string, id byte, secret, challenge []byte) []byte {
	h := chapHash(algorithm)
	h.Write([]byte{id})
	h.Write(secret)
	h.Write(challenge)
	return h.Sum(nil)
}

// security is the security negotiation of one login (RFC 7143 §12.1):
//
//	initiator                                target
//	AuthMethod=CHAP,None              -->
//	                                  <--    AuthMethod=CHAP
//	CHAP_A=7,5                        -->
//	                                  <--    CHAP_A=7 CHAP_I CHAP_C
//	CHAP_N CHAP_R [CHAP_I CHAP_C]     -->
//	                                  <--    [CHAP_N CHAP_R]
type security struct {
	server *Server
	from   netip.Addr
	in     []Account // one of these must be known, if there are any
	own    *Account  // what the target proves when asked

	chap      bool // chosen
	algorithm string
	id        byte
	challenge []byte
	proven    bool
}

// passed tells whether the login may go on to the next stage.
func (s *security) passed() bool { return s.proven || len(s.in) == 0 && !s.chap }

// handle answers the keys of authentication and returns the others.
func (s *security) handle(ctx context.Context, pairs []pdu.Pair, out *[]byte) (rest []pdu.Pair, err error) {
	chap := map[string]string{}
	for _, p := range pairs {
		switch {
		case p.Key == "AuthMethod":
			if err := s.choose(p.Value, out); err != nil {
				return nil, err
			}
		case strings.HasPrefix(p.Key, "CHAP_"):
			if _, twice := chap[p.Key]; twice {
				return nil, wrong("the initiator sent the key %s twice", p.Key)
			}
			chap[p.Key] = p.Value
		default:
			rest = append(rest, p)
		}
	}
	if len(chap) == 0 {
		return rest, nil
	}
	switch {
	case !s.chap || s.proven:
		err = refuse(pdu.InitiatorError, "the initiator sent CHAP login parameters although no CHAP authentication was in progress")
	case s.challenge == nil:
		err = s.ask(chap["CHAP_A"], out)
	default:
		right, ok := s.server.guesses.Turn(ctx, s.from)
		if !ok {
			return nil, refuse(pdu.Unavailable, "too many failed CHAP logins from this address; try again later")
		}
		if err = s.check(chap, out); s.proven {
			right()
		}
	}
	return rest, err
}

// choose agrees to a method.
func (s *security) choose(list string, out *[]byte) error {
	if s.chap {
		return refuse(pdu.InitiatorError, "the initiator sent the key AuthMethod twice during login, which iSCSI does not allow")
	}
	method := first(list, "None")
	if len(s.in) > 0 {
		method = first(list, "CHAP")
		s.chap = method == "CHAP"
	}
	if method == answerReject {
		return refuse(pdu.AuthFailure, "the target accepts none of the initiator's authentication methods (%q); check the CHAP settings on both sides", list)
	}
	*out = pdu.AppendText(*out, "AuthMethod", method)
	return nil
}

// ask sends a challenge.
func (s *security) ask(algorithms string, out *[]byte) error {
	s.algorithm = first(algorithms, chapSHA256, chapMD5)
	if s.algorithm == answerReject {
		return refuse(pdu.AuthFailure, "the target supports none of the initiator's CHAP algorithms (%q); use SHA-256 or MD5", algorithms)
	}
	b := make([]byte, 1+chapHash(s.algorithm).Size())
	_, _ = rand.Read(b) // never fails
	s.id, s.challenge = b[0], b[1:]
	s.server.challenges.Store(string(s.challenge), true)
	*out = pdu.AppendText(*out, "CHAP_A", s.algorithm)
	*out = pdu.AppendText(*out, "CHAP_I", strconv.Itoa(int(s.id)))
	*out = pdu.AppendText(*out, "CHAP_C", pdu.FormatBinary(s.challenge))
	return nil
}

// forget invalidates the challenge.
func (s *security) forget() {
	if s.challenge != nil {
		s.server.challenges.Delete(string(s.challenge))
	}
}

// check verifies the initiator's response, and only then proves the target.
func (s *security) check(chap map[string]string, out *[]byte) error {
	response, err := pdu.ParseBinary(chap["CHAP_R"])
	if err != nil {
		return refuse(pdu.AuthFailure, "the initiator's CHAP response (CHAP_R) is malformed")
	}
	var account *Account
	for i := range s.in {
		a := &s.in[i]
		same := subtle.ConstantTimeCompare(response, chapResponse(s.algorithm, s.id, a.Secret, s.challenge))
		if same&subtle.ConstantTimeCompare([]byte(a.Name), []byte(chap["CHAP_N"])) == 1 {
			account = a
		}
	}
	if account == nil {
		return refuse(pdu.AuthFailure, "wrong CHAP user name or secret")
	}
	s.proven = true
	if chap["CHAP_C"] == "" && chap["CHAP_I"] == "" {
		return nil
	}
	return s.prove(account, chap, out)
}

// prove answers the initiator's challenge. One that this target has sent itself
// is refused, and so is a secret for both directions: else somebody could let the
// target answer its own challenge (RFC 7143 §12.1.3, §9.2.1).
func (s *security) prove(account *Account, chap map[string]string, out *[]byte) error {
	id, err := pdu.ParseNumber(chap["CHAP_I"])
	challenge, cerr := pdu.ParseBinary(chap["CHAP_C"])
	if err != nil || cerr != nil || id > 255 {
		return refuse(pdu.AuthFailure, "the initiator's CHAP challenge is malformed")
	}
	if _, ours := s.server.challenges.Load(string(challenge)); ours {
		return refuse(pdu.AuthFailure, "the initiator reused this gateway's CHAP challenge as its own, which is rejected as a possible reflection attack")
	}
	if s.own == nil {
		return refuse(pdu.AuthFailure, "the initiator requested mutual CHAP, but the target has no outgoing account; bind one with `ashlar target account bind --outgoing`")
	}
	if subtle.ConstantTimeCompare(s.own.Secret, account.Secret) == 1 {
		return refuse(pdu.AuthFailure, "mutual CHAP requires different secrets for the incoming and the outgoing account")
	}
	*out = pdu.AppendText(*out, "CHAP_N", s.own.Name)
	*out = pdu.AppendText(*out, "CHAP_R", pdu.FormatBinary(chapResponse(s.algorithm, byte(id), s.own.Secret, challenge)))
	return nil
}
