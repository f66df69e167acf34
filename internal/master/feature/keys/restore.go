package keys

import (
	"bytes"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Restore describes the cluster into which older metadata is restored.
type Restore struct {
	Cluster ashlar.ClusterID
	Now     int64
	Secret  []byte // of the restoring master
	// Newest is the latest trust record that a node remembers, or the zero value.
	Newest *wire.Trust
}

// ErrWrongSecret means that none of the master's secrets decrypts the metadata's CA.
var ErrWrongSecret = errors.New("this node's cluster secret is not the secret of the metadata")

// RepeatRotations keeps a restore from bringing back a CA that a later rotation has replaced. It returns a
// note for the administrator, or "".
func (r *Restore) RepeatRotations(tx key.Tx) (note string, _ error) {
	s, err := authority.Load(tx)
	if err != nil {
		return "", err
	}
	issuer, err := trust.OpenAuthority(s.Authority, s.EncryptedKey, r.Secret)
	if err != nil {
		return "", ErrWrongSecret
	}
	other, _ := trust.OpenAuthority(s.Other, s.OtherEncryptedKey, r.Secret) // nil if there is none
	current, finished := r.currentAuthority(s, issuer, other)
	switch {
	case bytes.Equal(current, s.Authority):
		if finished && s.Phase == wire.RotationClients {
			s.DiscardOther(tx, r.Now)
			return "", reencrypt(tx, s, issuer.Secrets(r.Secret))
		}
		return "", nil
	case other != nil && s.Phase == wire.RotationNodes && bytes.Equal(current, s.Other):
		bridge, err := issuer.Bridge(other)
		if err != nil {
			return "", err
		}
		if s.Switch(tx, r.Now, bridge); finished {
			s.DiscardOther(tx, r.Now)
		}
		return "", reencrypt(tx, s, other.Secrets(r.Secret))
	}
	return r.replaceAuthority(tx, s, current)
}

// currentAuthority returns the CA that issued certificates before the masters failed, or nil if that is
// unknown. finished says that its predecessor was no longer accepted.
func (r *Restore) currentAuthority(s *authority.State, issuer, other *trust.Authority) (current []byte, finished bool) {
	if r.Newest.Version > s.Version {
		return r.Newest.Authority, r.Newest.Phase != wire.RotationClients
	}
	// No node knows more than the metadata. But a newer secret proves a later rotation.
	secrets := vault.Parse(r.Secret)
	age := func(a *trust.Authority) int {
		return secrets.Index(secrets.Current) - secrets.Index(vault.Parse(a.Secrets(r.Secret)).Current)
	}
	switch {
	case age(issuer) <= 0:
		return s.Authority, false
	case other != nil && age(other) == 0:
		return s.Other, false
	}
	return nil, true
}

// replaceAuthority creates a CA, because the metadata lacks the private key of the current one. If the nodes
// remember that CA, it stays valid until they and the clients have renewed their certificates.
func (r *Restore) replaceAuthority(tx key.Tx, s *authority.State, current []byte) (note string, _ error) {
	next, err := trust.NewAuthority(r.Cluster)
	if err != nil {
		return "", err
	}
	encrypted, err := next.EncryptKey(r.Secret)
	if err != nil {
		return "", err
	}
	s.Authority, s.EncryptedKey, s.Bridges = current, nil, nil
	s.Begin(tx, r.Now, next.Certificate(), encrypted)
	s.Switch(tx, r.Now, nil)
	note = "the metadata is older than the last `ashlar trust rotate`, so the cluster has a new certificate authority; " +
		"give the output of `ashlar trust authority` to HTTPS clients and NFS clients with TLS, and "
	if current != nil {
		return note + "run `ashlar trust rotate` to finish the change", reencrypt(tx, s, r.Secret)
	}
	_, err = s.Finish(tx, r.Now)
	return note + "create all client keys again, except S3 keys", errors.Join(err, reencrypt(tx, s, r.Secret))
}
