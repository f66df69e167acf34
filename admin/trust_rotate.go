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
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rotationPatience is how long RotateTrust waits for a node or process that may only be slow or restarting.
const rotationPatience = 20 * time.Second

// RotateOptions holds the options of [Conn.RotateTrust]. Since 0.16.0.
type RotateOptions struct {
	// Force finishes the rotation although nodes or clients have not renewed their certificates. They lose their access.
	Force bool
	// Progress may be nil.
	Progress StepProgress
}

// Rotation is the result of [Conn.RotateTrust]. Since 0.16.0.
type Rotation struct {
	// Finished reports that the old certificate authority is no longer valid.
	Finished bool `json:"finished"`
	// Authority is the SHA-256 fingerprint of the new certificate authority, in hexadecimal.
	Authority string `json:"authority_sha256"`
	// Pending lists the nodes and clients without a new certificate. If Finished is set, they were cut off.
	Pending []Pending `json:"pending"`
	// StaleSecretFiles has "NODE: ERROR" for each node that cannot write the new secret to its secret file.
	StaleSecretFiles []string `json:"stale_secret_files"`
}

// Pending is a node or client for which a rotation waits. Since 0.16.0.
type Pending struct {
	Key     string `json:"key"`               // the name of its key, or "node:NAME"
	Process string `json:"process,omitempty"` // "NAME at ADDRESS", if it is connected
	Problem string `json:"problem"`
	Next    string `json:"next"` // what to do so that it keeps its access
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
		entry.Key, entry.Process = p.Holder, p.Process
		list = append(list, entry)
	}
	if s.Omitted > 0 {
		list = append(list, Pending{Key: fmt.Sprintf("(%d more)", s.Omitted), Problem: "the list is too long", Next: "resolve the others first"})
	}
	return list
}

func fingerprint(certificate []byte) string { return fmt.Sprintf("%x", sha256.Sum256(certificate)) }

// RotateTrust replaces the certificate authority, the key that signs access grants, and the cluster secret,
// or continues an unfinished rotation. It first retires the secret, within the limits of [Conn.RetireSecret].
// Nodes and running clients renew their certificates without an interruption. Since 0.16.0.
//
// Without Force, RotateTrust fails with [ashlar.Busy] if a node or client has not renewed its certificate.
// The result lists them. The old authority then stays valid, and the masters finish the rotation when the
// last of them has renewed. They also continue if ctx ends.
func (c *Conn) RotateTrust(ctx context.Context, o RotateOptions) (*Rotation, error) {
	t, err := c.Trust(ctx)
	if err != nil {
		return nil, err
	}
	if !t.Rotating {
		if !t.SecretRetired {
			o.Progress.report("retiring the secret", 0, 0)
			if err := c.RetireSecret(ctx, o.Force); errors.Is(err, ashlar.Busy) && len(t.BySecret)+len(t.Uncertified) > 0 && !o.Force {
				// With --force, this command would also cut off absent clients that it has not listed yet.
				return nil, cmderr.Hintf(err, "first run `ashlar trust retire-secret`, which says how to resolve this; then run this command again")
			} else if err != nil {
				return nil, err
			}
		}
		if err := c.wire().Call(ctx, &wire.StartRotation{Authority: t.authority}, nil); err != nil {
			return nil, err
		}
	}
	r, err := c.awaitRotation(ctx, &o)
	if err != nil && r == nil {
		err = cmderr.Hintf(err, "the masters continue the rotation; run `ashlar trust status` to see whether it has finished")
	}
	return r, err
}

var rotationSteps = map[wire.RotationPhase]string{
	wire.RotationNodes:   "giving the nodes new credentials",
	wire.RotationClients: "waiting for the clients to renew their certificates",
}

// awaitRotation waits for the end of the rotation, or until only an administrator can bring that about.
func (c *Conn) awaitRotation(ctx context.Context, o *RotateOptions) (*Rotation, error) {
	cutOff := []Pending{}
	var last wire.RotationState
	for since := time.Now(); ; {
		var s wire.RotationState
		if err := c.wire().Call(ctx, &wire.GetRotation{}, &s); err != nil {
			return nil, err
		}
		r := &Rotation{Authority: fingerprint(s.Newest), Pending: pendingOf(&s), StaleSecretFiles: append([]string{}, s.StaleSecretFiles...)}
		if s.Phase == wire.RotationNone {
			r.Finished, r.Pending = true, cutOff
			return r, nil
		}
		if s.Phase != last.Phase || !bytes.Equal(s.Newest, last.Newest) || !s.Settled {
			since = time.Now()
		}
		last = s
		o.Progress.report(rotationSteps[s.Phase], 0, 0)
		mayCatchUp := slices.ContainsFunc(s.Pending, func(p wire.Pending) bool { return p.Cause == wire.PendingNode || p.Cause == wire.PendingConnection })
		switch {
		case !s.Settled || len(s.Pending) == 0 || mayCatchUp && time.Since(since) < rotationPatience:
		case !o.Force:
			return r, cmderr.Hintf(ashlar.E("rotate", ashlar.Busy, "", errors.New("the old certificate authority is still valid, because some nodes or clients have no new certificate")),
				"the rotation finishes automatically when they have one; to cut them off now, run `ashlar trust rotate --force`")
		default:
			if err := c.wire().Call(ctx, &wire.ForceRotation{Newest: s.Newest, Phase: s.Phase}, nil); err != nil {
				return r, err
			}
			cutOff = r.Pending // the last phase lists the nodes too
		}
		if err := pause(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}
