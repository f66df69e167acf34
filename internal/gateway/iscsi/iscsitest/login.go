package iscsitest

import (
	"context"
	"crypto/md5" // CHAP is defined on it
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// Options say how to log in.
type Options struct {
	Initiator string // a name of its own if empty
	ISID      [6]byte
	Target    string // "": a discovery session
	// Offer are the operational keys, each with its value. nil: Offered.
	Offer []pdu.Pair
	// User and Secret are proven to the target if it asks; ProveUser and
	// ProveSecret is what the target must prove, if set.
	User, Secret           string
	ProveUser, ProveSecret string
	Algorithms             string // CHAP_A; "" is "7,5"
}

// Offered is what is offered without Options.Offer.
var Offered = []pdu.Pair{
	{Key: "HeaderDigest", Value: "None"}, {Key: "DataDigest", Value: "None"},
	{Key: "InitialR2T", Value: "No"}, {Key: "ImmediateData", Value: "Yes"},
	{Key: "MaxRecvDataSegmentLength", Value: "262144"}, {Key: "MaxBurstLength", Value: "1048576"},
	{Key: "FirstBurstLength", Value: "262144"}, {Key: "MaxOutstandingR2T", Value: "1"},
	{Key: "DefaultTime2Wait", Value: "0"}, {Key: "DefaultTime2Retain", Value: "0"},
	{Key: "ErrorRecoveryLevel", Value: "0"}, {Key: "MaxConnections", Value: "1"},
}

// LoginError is a refusal by the target.
type LoginError struct {
	Status pdu.Status
	Keys   map[string]string // what came with it
}

func (e *LoginError) Error() string { return fmt.Sprintf("login status %04x", uint16(e.Status)) }

// Dial connects and logs in.
func Dial(ctx context.Context, addr string, o Options) (*Conn, error) {
	c, err := Connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err := c.Login(o); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Join connects and adds the connection to the iSCSI session of c, or takes the
// place of the one that had the same cid.
func (c *Conn) Join(ctx context.Context, addr string, cid uint16) (*Conn, error) {
	n, err := Connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	n.Session, n.CID = c.Session, cid
	if err := n.Login(c.Options); err != nil {
		_ = n.Close()
		return nil, err
	}
	return n, nil
}

// Login takes the connection to the full feature phase.
func (c *Conn) Login(o Options) error {
	if o.Initiator == "" {
		o.Initiator = "iqn.2026-01.com.example:initiator"
	}
	if o.Offer == nil {
		o.Offer = Offered
	}
	if o.Algorithms == "" {
		o.Algorithms = "7,5"
	}
	c.Options = o
	text := pdu.AppendText(nil, "InitiatorName", o.Initiator)
	if o.Target == "" {
		text = pdu.AppendText(text, "SessionType", "Discovery")
	} else {
		text = pdu.AppendText(text, "SessionType", "Normal")
		text = pdu.AppendText(text, "TargetName", o.Target)
	}
	method := "None"
	if o.User != "" {
		method = "CHAP,None"
	}
	text = pdu.AppendText(text, "AuthMethod", method)
	stage, err := c.Round(0, 1, text)
	if err == nil && stage == 0 {
		err = c.authenticate()
	}
	if err != nil {
		return err
	}
	text = nil
	for _, p := range o.Offer {
		text = pdu.AppendText(text, p.Key, p.Value)
	}
	for range 4 {
		if stage, err = c.Round(1, 3, text); err != nil {
			return err
		}
		if stage == 3 {
			c.headerDigest = c.Keys["HeaderDigest"] == "CRC32C"
			c.dataDigest = c.Keys["DataDigest"] == "CRC32C"
			return nil
		}
		text = nil
	}
	return errors.New("the target stays in the operational stage")
}

// Round sends a login request with text that asks to go from one stage to
// another, and returns the stage that the answer leads to. Next equal to stage
// asks to stay.
func (c *Conn) Round(stage, next byte, text []byte) (byte, error) {
	p := &PDU{Data: text}
	p.Header[0] = byte(pdu.LoginRequest) | pdu.Immediate
	p.Header[1] = stage<<2 | next
	if next != stage {
		p.Header[1] |= pdu.Transit
	}
	copy(p.Header[8:], c.ISID[:])
	p.Header[14], p.Header[15] = byte(c.TSIH>>8), byte(c.TSIH)
	p.Header[20], p.Header[21] = byte(c.CID>>8), byte(c.CID)
	p.Set(pdu.CmdSN, c.CmdSN.Load())
	p.Set(pdu.ExpStatSN, c.ExpStatSN)
	if err := c.Send(p); err != nil {
		return 0, err
	}
	a, err := c.Receive()
	if err != nil {
		return 0, err
	}
	if a.Opcode() != pdu.LoginResponse {
		return 0, fmt.Errorf("opcode %#x in a login", a.Opcode())
	}
	pairs, err := pdu.ParseText(a.Data)
	if err != nil {
		return 0, err
	}
	keys := map[string]string{}
	for _, kv := range pairs {
		c.Keys[kv.Key], keys[kv.Key] = kv.Value, kv.Value
	}
	if s := pdu.Status(a.Header[36])<<8 | pdu.Status(a.Header[37]); s != pdu.LoginOK {
		return 0, &LoginError{Status: s, Keys: keys}
	}
	if a.Header[1]&pdu.Transit == 0 {
		return stage, nil
	}
	if next = a.Header[1] & 3; next == 3 {
		c.TSIH = uint16(a.Header[14])<<8 | uint16(a.Header[15])
	}
	return next, nil
}

// ErrTarget is returned when the target did not prove that it knows its secret.
var ErrTarget = errors.New("the target is not who it says")

// authenticate is CHAP from the algorithm on.
func (c *Conn) authenticate() error {
	if _, err := c.Round(0, 0, pdu.AppendText(nil, "CHAP_A", c.Algorithms)); err != nil {
		return err
	}
	id, err := pdu.ParseNumber(c.Keys["CHAP_I"])
	if err != nil {
		return err
	}
	challenge, err := pdu.ParseBinary(c.Keys["CHAP_C"])
	if err != nil {
		return err
	}
	text := pdu.AppendText(nil, "CHAP_N", c.User)
	text = pdu.AppendText(text, "CHAP_R", pdu.FormatBinary(Proof(c.Keys["CHAP_A"], byte(id), c.Secret, challenge)))
	mine := []byte("a challenge of the initiator")
	if c.ProveSecret != "" {
		text = pdu.AppendText(text, "CHAP_I", "77")
		text = pdu.AppendText(text, "CHAP_C", pdu.FormatBinary(mine))
	}
	stage, err := c.Round(0, 1, text)
	if err != nil {
		return err
	}
	if stage != 1 {
		return errors.New("the target stays in the security stage")
	}
	if c.ProveSecret != "" {
		want := pdu.FormatBinary(Proof(c.Keys["CHAP_A"], 77, c.ProveSecret, mine))
		if c.Keys["CHAP_N"] != c.ProveUser || c.Keys["CHAP_R"] != want {
			return ErrTarget
		}
	}
	return nil
}

// Proof is a CHAP response.
func Proof(algorithm string, id byte, secret string, challenge []byte) []byte {
	var h hash.Hash = md5.New()
	if algorithm == "7" {
		h = sha256.New()
	}
	h.Write([]byte{id})
	h.Write([]byte(secret))
	h.Write(challenge)
	return h.Sum(nil)
}
