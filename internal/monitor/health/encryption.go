package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// checkEncryption must run after checkGateways.
func checkEncryption(ctx context.Context, c *admin.Conn, r *Report) (_ []wire.Problem, err error) {
	if r.Encryption, err = c.Encryption(ctx, admin.NodesOf(r.Status, r.Gateways)); err != nil {
		return nil, err
	}
	return encryptionProblems(r.Encryption, r.Disks), nil
}

// lockedAtMasters returns the locked locations of the masters that respond. A master that starts waits
// for its node's disks, so these can be why there is no leader.
func lockedAtMasters(ctx context.Context, c *admin.Conn, masters []MasterWord) []wire.Problem {
	found := parallel.Map(ctx, partTimeout, masters, func(ctx context.Context, m MasterWord) (all []report.StorageLocation) {
		var report wire.EncryptionReport
		if !m.Answers || plumbing.Wire(c).Ask(ctx, m.Addr, &wire.GetEncryption{}, &report) != nil || json.Unmarshal(report.Locations, &all) != nil {
			return nil
		}
		return all
	})
	problems := encryptionProblems(&admin.Encryption{Locations: slices.Concat(found...)}, nil)
	label(problems)
	return problems
}

// encryptionProblems omits the nodes that have not reported, which have their own problems.
func encryptionProblems(e *admin.Encryption, disks []wire.DiskStatus) (out []wire.Problem) {
	for _, l := range e.Locations {
		risk := wire.Problem{Severity: "warning", Subject: ashlar.Printable(l.Node + ":" + l.Path), Node: l.Node, What: l.String()}
		switch {
		case l.State == report.LocationLocked:
			risk.Kind, risk.Next = wire.ProblemEncryptionLocked, "unlock and mount the device, and check its key server; a disk then rejoins automatically"
		case l.State != report.LocationEncrypted && l.Kind != report.LocationNode && e.Required:
			risk.Kind, risk.What = wire.ProblemEncryptionMissing, "the cluster requires encryption at rest, but "+risk.What
			risk.Next = encryptAdvice(l, disks) + "; to allow unencrypted storage: ashlar encryption require off --force"
		default:
			continue
		}
		out = append(out, risk)
	}
	return out
}

// encryptAdvice names a replacement for a disk in service, because a drain needs a spare failure domain.
func encryptAdvice(l report.StorageLocation, disks []wire.DiskStatus) string {
	for _, d := range disks {
		if l.Kind == report.LocationDisk && d.Node == l.Node && d.Path == l.Path && (d.State == "ok" || d.State == "full") {
			return fmt.Sprintf("mount an encrypted disk on %s and run: ashlar disk replace %d DIRECTORY", d.Node, d.ID)
		}
	}
	return "put it on LUKS or stop using it"
}
