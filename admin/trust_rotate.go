package admin

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rotationTimeout is how long RotateTrust waits for a node or process that may only be slow or restarting.
const rotationTimeout = 20 * time.Second

// RotateOptions holds the options of [Conn.RotateTrust].
type RotateOptions struct {
	// Force finishes the rotation although nodes or clients have not renewed their certificates. They lose their access.
	// So do the clients that have only the cluster secret.
	Force bool
	// Progress may be nil.
	Progress StepProgress
}

// Rotation is the result of [Conn.RotateTrust].
type Rotation struct {
	// Started is false if nothing was changed, because clients may depend on the cluster secret.
	Started bool `json:"started"`
	// Finished reports that the old certificate authority is no longer valid.
	Finished bool `json:"finished"`
	// Authority is the SHA-256 fingerprint of the newest certificate authority, in hexadecimal.
	Authority string `json:"authority_sha256"`
	// Pending lists the nodes and clients without a new certificate.
	Pending []Pending `json:"pending"`
	// StaleSecretFiles has "NODE: ERROR" for each node that cannot write the new secret to its secret file.
	StaleSecretFiles []string `json:"stale_secret_files"`
}

// Pending is a node or client for which a rotation waits.
type Pending struct {
	Key     string `json:"key"`               // the name of its key, "node:NAME" or "secret"
	Process string `json:"process,omitempty"` // "NAME at ADDRESS", if it is connected
	Problem string `json:"problem"`
	Next    string `json:"next"` // what to do so that it keeps its access
	// CutOff reports that RotateOptions.Force has ended its access. The others have a valid key after a
	// finished rotation, but fail if their files lack its new certificate.
	CutOff bool `json:"cut_off"`
}

var pendingTexts = map[wire.PendingCause]Pending{
	wire.PendingNode:       {Problem: "the node is down, or cannot write its data directory", Next: "start the node, or remove it"},
	wire.PendingAbsent:     {Problem: "no client has used the key since the rotation began", Next: "run `ashlar --cluster KEYFILE status` with each copy of the key; or install a new key, and revoke this one"},
	wire.PendingUnstored:   {Problem: "the client cannot write its key file", Next: "make the file writable, and use it again; or install a new key, and revoke this one"},
	wire.PendingOldRelease: {Problem: "the client is older than 0.16.0", Next: "upgrade the client, and restart it"},
	wire.PendingConnection: {Problem: "the process still uses its old certificate", Next: "check its log, or restart it"},
}

func pendingOf(s *wire.RotationState) []Pending {
	list := []Pending{}
	for _, p := range s.Pending {
		entry := pendingTexts[p.Cause]
		entry.Key, entry.Process = p.Principal, p.Process
		list = append(list, entry)
	}
	if s.Omitted > 0 {
		list = append(list, Pending{Key: fmt.Sprintf("(%d more)", s.Omitted), Problem: "the list is too long", Next: "resolve the others first"})
	}
	return list
}

// leftBehind returns the pending nodes and clients as the end of the rotation leaves them.
func leftBehind(s *wire.RotationState) []Pending {
	list := pendingOf(s)
	for i := range list {
		list[i].CutOff = i >= len(s.Pending) || !s.Pending[i].Survives
	}
	return list
}

// secretUsers returns the nodes and clients that would lose their access with the secret. The masters cannot
// know its absent users, so one entry stands for all of them.
func (t *Trust) secretUsers() (list []Pending) {
	if t.SecretRetired || t.secretUnused {
		return nil
	}
	const giveKey = "give it a key from `ashlar key create`, and restart it"
	for _, name := range t.Uncertified {
		list = append(list, Pending{Key: "node:" + name, Problem: "the node has no certificate", Next: pendingTexts[wire.PendingNode].Next})
	}
	for _, process := range t.BySecret {
		list = append(list, Pending{Key: "secret", Process: process, Problem: "the process authenticates with the cluster secret", Next: giveKey})
	}
	return append(list, Pending{Key: "secret", Problem: "any absent client that has only the cluster secret", Next: "give each such client a key, then run `ashlar trust retire-secret`"})
}

func fingerprint(certificate []byte) string { return fmt.Sprintf("%x", sha256.Sum256(certificate)) }

// RotateTrust replaces the certificate authority, the key that signs access grants, and the cluster secret,
// or continues an unfinished rotation. Nodes and running clients renew their certificates without an
// interruption.
//
// Without Force, RotateTrust fails with [ashlar.Busy] if a node or client has not renewed its certificate.
// The result lists them. The old authority then stays valid, and the masters finish the rotation when the
// last of them has renewed. They also continue if ctx ends.
//
// A rotation needs a retired secret. Without Force, RotateTrust does not start if the cluster still waits for
// [Conn.RetireSecret]. It then also fails with [ashlar.Busy], and the result lists the users of the secret.
func (c *Conn) RotateTrust(ctx context.Context, o RotateOptions) (*Rotation, error) {
	t, err := c.Trust(ctx)
	if err != nil {
		return nil, err
	}
	bySecret := t.secretUsers()
	if len(bySecret) > 0 && !o.Force && !t.Rotating {
		// The hint omits --force, which would also cut off absent keys that are not listed yet.
		return &Rotation{Authority: t.Authority, Pending: bySecret, StaleSecretFiles: []string{}},
			cmderr.Hintf(ashlar.E("rotate", ashlar.Busy, "", errors.New("the cluster secret is not retired, and clients that have only the secret would lose their access")),
				"give these clients keys, run `ashlar trust retire-secret`, and run this command again")
	}
	if t.Rotating {
		bySecret = nil // a restore can continue a rotation while the secret is accepted
	} else if err := c.startRotation(ctx, t, &o); err != nil {
		return nil, err
	}
	r, err := c.awaitRotation(ctx, &o)
	if r == nil {
		return nil, cmderr.Hintf(err, "the masters continue the rotation; run `ashlar trust status` to see whether it has finished")
	}
	for _, p := range bySecret {
		if p.CutOff = true; p.Key == "secret" { // the rotation lists the nodes itself
			r.Pending = append(r.Pending, p)
		}
	}
	return r, err
}

func (c *Conn) startRotation(ctx context.Context, t *Trust, o *RotateOptions) error {
	if !t.SecretRetired {
		o.Progress.report("retiring the secret", 0, 0)
		if err := c.RetireSecret(ctx, o.Force); err != nil {
			return err
		}
	}
	return c.wire().Call(ctx, &wire.StartRotation{Authority: t.authority}, nil)
}

var rotationSteps = map[wire.RotationPhase]string{
	wire.RotationNodes:   "giving the nodes new credentials",
	wire.RotationClients: "waiting for the clients to renew their certificates",
}

var rotationHints = map[wire.RotationPhase]string{
	wire.RotationNodes: "start or remove these nodes, and run this command again to list the absent clients; " +
		"`ashlar trust rotate --force` cuts off these nodes and all absent clients",
	wire.RotationClients: "the rotation finishes automatically when they have one; to cut them off now, run `ashlar trust rotate --force`",
}

// awaitRotation waits for the end of the rotation, or until only an administrator can bring that about.
func (c *Conn) awaitRotation(ctx context.Context, o *RotateOptions) (*Rotation, error) {
	forced := []Pending{}
	var last wire.RotationState
	for since := time.Now(); ; {
		var s wire.RotationState
		if err := c.wire().Call(ctx, &wire.GetRotation{}, &s); err != nil {
			return nil, err
		}
		r := &Rotation{Started: true, Authority: fingerprint(s.Newest), Pending: pendingOf(&s), StaleSecretFiles: append([]string{}, s.StaleSecretFiles...)}
		if s.Phase == wire.RotationNone {
			r.Finished, r.Pending = true, forced
			return r, nil
		}
		if s.Phase != last.Phase || !bytes.Equal(s.Newest, last.Newest) || !s.Settled {
			since = time.Now()
		}
		last = s
		o.Progress.report(rotationSteps[s.Phase], 0, 0)
		switch {
		case !s.Settled || len(s.Pending) == 0 || time.Since(since) < rotationTimeout && c.mayCatchUp(ctx, s.Pending, o.Force):
		case !o.Force:
			return r, cmderr.Hintf(ashlar.E("rotate", ashlar.Busy, "", errors.New("the old certificate authority is still valid, because some nodes or clients have no new certificate")),
				"%s", rotationHints[s.Phase])
		default:
			if err := c.wire().Call(ctx, &wire.ForceRotation{Newest: s.Newest, Phase: s.Phase}, nil); err != nil {
				return r, err
			}
			if s.Phase == wire.RotationClients { // a node that has missed the first phase can return in the second
				forced = leftBehind(&s)
			}
		}
		if !clock.Sleep(ctx, clock.Real, pollInterval) {
			return nil, ctx.Err()
		}
	}
}

// mayCatchUp reports whether a pending node or process may only be slow. Without force, a node that is down
// may also be restarting.
func (c *Conn) mayCatchUp(ctx context.Context, pending []wire.Pending, force bool) bool {
	var nodes []string
	for _, p := range pending {
		if p.Cause == wire.PendingConnection {
			return true
		}
		if p.Cause == wire.PendingNode {
			nodes = append(nodes, p.Principal)
		}
	}
	if len(nodes) == 0 || !force {
		return len(nodes) > 0
	}
	st, err := c.Summary(ctx)
	return err != nil || slices.ContainsFunc(NodesOf(st, c.quickGatewayInfos(ctx)), func(n Node) bool {
		up := n.GatewayAnswers || n.Master != nil && n.Master.Alive || n.Chunkserver != nil && n.Chunkserver.Alive
		return up && slices.Contains(nodes, "node:"+n.Name)
	})
}
