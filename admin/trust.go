package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// noQuorum is a refusal that force does not override, because only a leader can readmit a node.
const noQuorum = "the remaining masters would have no quorum, so they could not elect a leader or readmit the other masters"

// Trust describes how a cluster authenticates its nodes and clients.
type Trust struct {
	// Authority is the SHA-256 fingerprint of the certificate authority, in hexadecimal.
	Authority string `json:"authority_sha256"`
	// EncryptData reports that file and image data is encrypted on the network.
	EncryptData bool `json:"encrypt_data"`
	// SecretRetired is set if the cluster no longer accepts the cluster secret for authentication.
	SecretRetired bool `json:"secret_retired"`
	// Rotating is set while [Conn.RotateTrust] has not finished, so that two authorities are valid.
	Rotating bool `json:"rotating"`
	// Pending lists the nodes and clients for which the rotation waits.
	Pending []Pending `json:"pending"`
	// Caller is the name of this connection's key, "node:NAME" or "secret".
	Caller string `json:"caller"`
	// Uncertified lists the nodes that have no certificate.
	Uncertified []string `json:"nodes_without_certificate"`
	// BySecret lists the other processes that are connected with the secret, as "NAME at ADDRESS".
	BySecret []string `json:"connected_by_secret"`
	// Nodes lists the names of all nodes.
	Nodes []string `json:"-"`
	// Certificate is the CA certificate in PEM format.
	Certificate []byte `json:"-"`

	version      uint64
	authority    []byte // DER
	secretUnused bool   // see wire.RotationState
	keys         *wire.Keys
	status       *report.Status
}

// Trust returns the state of authentication and encryption.
func (c *Conn) Trust(ctx context.Context) (*Trust, error) {
	var now wire.TrustNow
	err := c.wire().Call(ctx, &wire.WatchTrust{}, &now)
	if err != nil {
		return nil, err
	}
	t := &Trust{
		Authority: fingerprint(now.Trust.Authority), authority: now.Trust.Authority, Certificate: trust.CertificateText(now.Trust.Authority),
		EncryptData: now.Trust.EncryptData, SecretRetired: now.Trust.SecretRetired, BySecret: []string{}, version: now.Trust.Version,
	}
	var rotation wire.RotationState
	if err := c.wire().Call(ctx, &wire.GetRotation{}, &rotation); err != nil {
		return nil, err
	}
	t.Rotating, t.Pending, t.secretUnused = rotation.Phase != wire.RotationNone, pendingOf(&rotation), rotation.SecretUnused
	if t.keys, err = c.listKeys(ctx); err != nil {
		return nil, err
	}
	if t.status, err = c.Summary(ctx); err != nil {
		return nil, err
	}
	gateways, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, n := range NodesOf(t.status, nil) {
		t.Nodes = append(t.Nodes, n.Name)
	}
	for _, g := range gateways {
		if !slices.Contains(t.Nodes, g.Name) {
			t.Nodes = append(t.Nodes, g.Name)
		}
	}
	certified := map[string]bool{}
	for _, k := range t.keys.Keys {
		if k.Principal.Kind == wire.PrincipalNode && k.Revoked == 0 {
			certified[k.Principal.Name] = true
		}
	}
	t.Uncertified = slices.DeleteFunc(append([]string{}, t.Nodes...), func(name string) bool { return certified[name] })
	for _, u := range t.keys.BySecret {
		t.BySecret = append(t.BySecret, u.Name+" at "+u.Addr)
	}
	t.Caller = t.keys.Caller.String()
	return t, nil
}

// SetDataEncryption turns the encryption of file and image data on the network on or off. The data
// is authenticated either way, and all other traffic is always encrypted.
func (c *Conn) SetDataEncryption(ctx context.Context, on bool) error {
	t, err := c.Trust(ctx)
	if err != nil {
		return err
	}
	change := wire.AuthenticateData
	if on {
		change = wire.EncryptData
	}
	return c.wire().Call(ctx, &wire.SetTrust{Version: t.version, Change: change}, nil)
}

// RetireSecret makes the cluster accept only certificates. This cannot be undone. A new cluster does it
// automatically, but only RetireSecret also ends the join tokens from before the cluster had formed.
//
// It fails with [ashlar.Busy] if the caller uses the secret, or if the masters would lose their quorum.
// Unless force is set, it also fails while any node or client still depends on the secret.
func (c *Conn) RetireSecret(ctx context.Context, force bool) error {
	t, err := c.Trust(ctx)
	if err != nil {
		return err
	}
	if err := t.checkRetire(force); err != nil {
		return err
	}
	return c.wire().Call(ctx, &wire.SetTrust{Version: t.version, Change: wire.RetireSecret}, nil)
}

// checkRetire refuses to retire the secret if that would lock out a process.
func (t *Trust) checkRetire(force bool) error {
	busy := func(why string) error { return ashlar.E("retire secret", ashlar.Busy, "", errors.New(why)) }
	for _, u := range t.keys.BySecret {
		// A certified node that uses the secret would be locked out like a node without a certificate.
		if slices.Contains(t.Nodes, u.Name) && !slices.Contains(t.Uncertified, u.Name) {
			t.Uncertified = append(t.Uncertified, u.Name)
		}
	}
	switch {
	case t.keys.Caller.Kind == wire.PrincipalSecret:
		return cmderr.Hintf(busy("this command is itself authenticated with the secret"), "run `ashlar key create ops --admin`, then run this command again with --cluster ops.toml")
	case !t.SecretRetired && !t.quorumWithout(""):
		return cmderr.Hintf(busy(noQuorum), "upgrade and start the masters first; `ashlar trust status` lists the nodes without a certificate")
	case force || t.SecretRetired:
		return nil
	case len(t.Uncertified) > 0:
		return cmderr.NeedsForcef(busy("these nodes have no certificate: "+strings.Join(t.Uncertified, ", ")), "upgrade and start these nodes, or remove them, or else they can no longer connect")
	case len(t.BySecret) > 0:
		return cmderr.NeedsForcef(busy("these clients are still connected with the secret: "+strings.Join(t.BySecret, ", ")), "restart these clients with this release and a key from `ashlar key create`, or else they can no longer connect")
	}
	return nil
}

// quorumWithout reports whether a majority of the voting masters is up and certified, not counting
// the given node.
func (t *Trust) quorumWithout(node string) bool {
	var voters, left int
	for _, m := range t.status.Masters {
		if m.Learner {
			continue
		}
		if voters++; m.Alive && m.Name != node && !slices.Contains(t.Uncertified, m.Name) {
			left++
		}
	}
	return left > voters/2
}

// tokenAttemptTimeout bounds the wait for one master. The first known addresses may belong to
// machines that are gone.
const tokenAttemptTimeout = 2 * time.Second

// JoinToken returns a single-use token for "ashlar install --join", which adds a machine to the
// cluster. The token expires after the duration valid, which is at most 168 hours, or when the
// node that issued it restarts. That is the caller's own node if it responds, and otherwise a master.
// JoinToken works without a leading master.
func (c *Conn) JoinToken(ctx context.Context, valid time.Duration) (string, error) {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	masters := c.wire().Masters()
	if own := c.wire().Node(); own != "" { // without a leader, only its tokens work
		masters = append([]string{own}, slices.DeleteFunc(masters, func(addr string) bool { return addr == own })...)
	}
	if len(masters) == 0 {
		return "", ashlar.E("token", ashlar.Invalid, "", errors.New("no master address is configured"))
	}
	for i := 0; ; i++ {
		var t wire.Token
		attempt, cancel := context.WithTimeout(ctx, tokenAttemptTimeout)
		err := c.wire().Ask(attempt, masters[i%len(masters)], &wire.MakeToken{Valid: int64(valid)}, &t)
		cancel()
		if err == nil {
			return trust.FormatToken(&t)
		}
		if !ashlar.KindOf(err).Retryable() {
			return "", err
		}
		if !clock.Sleep(ctx, clock.Real, pollInterval) {
			err = fmt.Errorf("cannot get a join token from any master (tried %s); the last error was: %w", strings.Join(masters, ", "), err)
			return "", cmderr.Hintf(err, "only a running master can create a join token; if you have just installed this node, start it first")
		}
	}
}
