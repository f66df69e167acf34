package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// In a run with certificates, the administrator revokes a key and a node during the faults.

// withTrustRotation also runs "ashlar trust rotate" during the faults. It needs withCertificates.
const withTrustRotation = "trust-rotation"

const (
	revokedKey  = "revoked"
	revokedNode = "n99"
	storedKey   = "stored" // an S3 key, whose secret the masters store encrypted
	// rotationLead is the longest time from the start of a rotation to the fault that is to interrupt it.
	rotationLead = 60 * time.Millisecond
)

// withdrawal is what a run needs to check that old credentials are refused.
type withdrawal struct {
	old       map[string]*trust.Stored // by description; each must be refused at the end
	authority string                   // the fingerprint of the first CA
	s3Secret  string                   // of storedKey

	attempted bool // the administrator has run the command that rotates
	done      sync.WaitGroup
	err       error // of the administrator's commands, once done
}

// prepareWithdrawal copies the credentials that the run will withdraw, and stores a secret.
func (r *run) prepareWithdrawal() error {
	c, w := r.c, &r.withdrawal
	if !c.conf.has(withCertificates) {
		return nil
	}
	// This machine joins, but never starts.
	spare := &Machine{c: c, name: revokedNode, clock: r.admin.clock}
	if err := spare.insertDisk("/data"); err != nil {
		return err
	}
	if err := spare.join(spare.disks[0].mem); err != nil {
		return fmt.Errorf("join %s: %w", spare.name, err)
	}
	node, err := spare.storedRing()
	master, merr := c.masters()[0].storedRing()
	if err = errors.Join(err, merr); err != nil {
		return err
	}
	w.old = map[string]*trust.Stored{"a revoked key": c.keyRing(revokedKey).Stored(), "a revoked node": node.Stored()}
	if c.conf.has(withTrustRotation) {
		w.old["a key with a certificate from the old CA"] = c.keyRing(adminHost).Stored()
		w.old["a master's disk from before the rotation"] = master.Stored()
	}
	for _, name := range sortedKeys(w.old) {
		if err := r.probe(c.masters()[0], w.old[name]); err != nil {
			return fmt.Errorf("before any fault, the credential of %s does not work: %w", name, err)
		}
	}
	w.old["the retired secret"] = trust.NewKeyRing(c.secret, nil).Stored()
	return r.withAdministrator(func(ctx context.Context, k *sdk.Client) error {
		t, err := k.Admin().Trust(ctx)
		if err != nil {
			return err
		}
		w.authority = t.Authority
		w.s3Secret, err = k.Admin().CreateS3Key(ctx, &admin.S3Key{Name: storedKey, Buckets: []string{admin.AllBuckets}, Configure: true}, "")
		return err
	})
}

// startWithdrawal has the administrator revoke and rotate in the background. The faults must have an origin.
func (r *run) startWithdrawal() {
	c, w := r.c, &r.withdrawal
	if !c.conf.has(withCertificates) {
		return
	}
	d := c.conf.dice(withCertificates)
	rotateAt := d.at()
	// The first phase takes milliseconds if all nodes are up, so most rotations begin just before a fault.
	faults := slices.DeleteFunc(slices.Clone(r.schedule), func(f Fault) bool { return f.final() || !r.hitsServer(f) })
	if len(faults) > 0 && d.IntN(3) > 0 {
		rotateAt = faults[d.IntN(len(faults))].At - d.between(0, rotationLead)
	}
	run := func(at time.Duration, command func(context.Context, *admin.Conn) error) {
		w.done.Go(func() {
			for time.Until(c.origin.Add(at)) > 0 { // the origin moves while a fault waits
				time.Sleep(time.Until(c.origin.Add(at)))
			}
			err := eventually(repairTimeout, func() error {
				return r.withAdministrator(func(ctx context.Context, k *sdk.Client) error { return command(ctx, k.Admin()) })
			})
			w.err = errors.Join(w.err, err)
		})
	}
	revokeAt := d.at()
	if c.conf.has(withTrustRotation) {
		revokeAt = min(revokeAt, rotateAt) // the rotation waits for the unused key until it is revoked
		run(rotateAt, r.rotateTrust)
	}
	run(revokeAt, r.revoke)
}

func (r *run) revoke(ctx context.Context, conn *admin.Conn) error {
	for _, name := range []string{revokedKey, wire.Principal{Kind: wire.PrincipalNode, Name: revokedNode}.String()} {
		_, err := conn.RevokeKey(ctx, name, false)
		if r.c.trace.add("revoke %s: %v", name, err); err != nil {
			return fmt.Errorf("revoke %s: %w", name, err)
		}
	}
	return nil
}

// rotateTrust begins a rotation, unless an earlier attempt has. It never forces one, so no node or client may
// lose its access. If faults outlast the command, the masters must continue without it.
func (r *run) rotateTrust(ctx context.Context, conn *admin.Conn) error {
	if w := &r.withdrawal; w.attempted {
		if t, err := conn.Trust(ctx); err != nil || t.Rotating || t.Authority != w.authority {
			return err
		}
	}
	r.withdrawal.attempted = true
	r.c.trace.add("rotate trust")
	_, err := conn.RotateTrust(ctx, admin.RotateOptions{})
	if r.c.trace.add("rotate trust: %v", err); err != nil {
		return fmt.Errorf("rotate trust: %w", err)
	}
	return nil
}

// endWithdrawal waits for the end of the rotation, while the clients still run.
func (r *run) endWithdrawal() error {
	w := &r.withdrawal
	if w.done.Wait(); w.err != nil || !r.c.conf.has(withTrustRotation) {
		return w.err
	}
	return eventually(repairTimeout, func() error {
		var s wire.RotationState
		if err := r.askLeader(&wire.GetRotation{}, &s); err != nil || s.Phase == wire.RotationNone {
			return err
		}
		return fmt.Errorf("the rotation has not finished %v after the faults: phase %v waits for %+v", repairTimeout, s.Phase, s.Pending)
	})
}

// checkWithdrawal checks that every node refuses the old credentials and accepts a current one, and that a
// stored secret still decrypts.
func (r *run) checkWithdrawal() error {
	c, w := r.c, &r.withdrawal
	if !c.conf.has(withCertificates) {
		return nil
	}
	for _, m := range c.machines {
		if !m.hasRole() {
			continue // a rotation does not wait for a machine that has left the cluster
		}
		// A node learns of a change from the leader, so it may lag.
		if err := eventually(readTimeout, func() error { return r.checkRefusals(m) }); err != nil {
			return err
		}
	}
	return r.withAdministrator(func(ctx context.Context, k *sdk.Client) error {
		keys, _, err := admin.ReadS3Keys(ctx, k.Admin())
		secret, serr := k.Secret(ctx)
		if err = errors.Join(err, serr); err != nil {
			return err
		}
		i := slices.IndexFunc(keys, func(key admin.S3Key) bool { return key.Name == storedKey })
		if i < 0 {
			return fmt.Errorf("the S3 key %s is gone", storedKey)
		}
		if got, err := keys[i].Secret(secret); err != nil || got != w.s3Secret {
			return errors.Join(errors.New("wrong data in the stored secret of an S3 key"), err)
		}
		if _, err := keys[i].Secret(c.secret); err == nil && c.conf.has(withTrustRotation) {
			return errors.New("after the rotation, the old cluster secret still decrypts the secret of an S3 key")
		}
		return nil
	})
}

func (r *run) checkRefusals(m *Machine) error {
	if err := r.probe(m, r.c.keyRing(adminHost).Stored()); err != nil {
		return fmt.Errorf("%s does not accept the administrator's key: %w", m.name, err)
	}
	for _, name := range sortedKeys(r.withdrawal.old) {
		if err := r.probe(m, r.withdrawal.old[name]); !errors.Is(err, ashlar.Auth) {
			return errors.Join(fmt.Errorf("%s does not refuse %s", m.name, name), err)
		}
	}
	return nil
}

// probe connects to a machine with a credential, and sends a request.
func (r *run) probe(m *Machine, s *trust.Stored) error {
	defer setNode(setNode(r.admin.node))
	ring := trust.NewKeyRing(s.Secret, nil)
	if len(s.Credentials) > 0 {
		ring = trust.NewKeyRing(nil, s.Credentials[0])
	}
	client := rpc.NewClient(r.c.identity("probe", ring), rpc.ClientOptions{Clock: r.admin.clock, Dial: r.c.net.Dialer(r.admin.name)})
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	if err := client.Call(ctx, m.addr, &wire.FindLeader{}, &wire.FindLeaderReply{}); !errors.Is(err, ashlar.Unsupported) { // only masters serve it
		return err
	}
	return nil
}
