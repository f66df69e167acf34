// Package health is the one source of what is wrong with a cluster: what its leader says, what
// gateways and their services lack, and what masters say when they have no leader. The command
// status, the console, metrics and alerts show it, each in its way.
package health

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// partTimeout is how long each part of a report is waited for that is not the leader's status.
const partTimeout = time.Second

// Report is the state of a cluster, with all its problems in Status.Problems, worst first.
// As JSON it is what "ashlar status -json" prints.
type Report struct {
	*wire.Status
	Gateways  []admin.GatewayInfo        `json:"gateways,omitempty"`
	Addresses *address.View              `json:"-"`                 // nil if there are none
	SMB       *smb.Status                `json:"-"`                 // nil if it is not known
	Buckets   []admin.BucketInfo         `json:"buckets,omitempty"` // without their CORS and lifecycle rules
	S3        map[string]state.S3Gateway `json:"-"`                 // by gateway
	Schedules []schedule.Info            `json:"-"`
	// BackupJobs are the backups of volumes and images. Status has those of the metadata.
	BackupJobs []job.Status `json:"-"`
	// Encryption is nil if it is not known.
	Encryption *admin.Encryption `json:"-"`
	// Leaderless is set if no leader answered: Status has Health, Problems and Masters only.
	Leaderless *Leaderless `json:"-"`
	// Partial: something could not be read, so a problem that is missing may not be over.
	Partial bool `json:"-"`
}

// Look returns a report. If no leader responds within timeout, the report is that of WithoutLeader.
func Look(ctx context.Context, c *admin.Conn, timeout time.Duration) (*Report, error) {
	call, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	st, err := c.Status(call)
	if err != nil {
		if ctx.Err() == nil && (call.Err() != nil || ashlar.KindOf(err).Retryable()) {
			return WithoutLeader(ctx, c, nil), nil
		}
		return nil, err
	}
	return Complete(ctx, c, st), nil
}

// check fills in one part of a report, and returns the problems of that part.
type check func(context.Context, *admin.Conn, *Report) ([]wire.Problem, error)

// Complete adds the state of gateways, schedules and alerts to a leader's status, as far as they respond.
func Complete(ctx context.Context, c *admin.Conn, st *wire.Status) *Report {
	r := &Report{Status: st}
	adviseRemoval(st)
	for _, part := range []check{checkSchedules, checkBackupJobs, checkGateways, checkUnserved, checkSources, checkPublished, checkAddresses, checkSMB, checkS3, checkKeys, checkEncryption, checkAlerts} {
		ctx, cancel := context.WithTimeout(ctx, partTimeout)
		problems, err := part(ctx, c, r)
		cancel()
		r.Problems = append(r.Problems, problems...)
		r.Partial = r.Partial || err != nil && ashlar.KindOf(err) != ashlar.Corrupt // which would never end
	}
	label(r.Problems)
	return r
}

// Gateways describes the gateways as far as they answer.
func Gateways(ctx context.Context, c *admin.Conn) []admin.GatewayInfo {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	all, _ := c.GatewayInfos(ctx) // who does not answer is shown as silent
	return all
}

func checkSchedules(ctx context.Context, c *admin.Conn, r *Report) (_ []wire.Problem, err error) {
	r.Schedules, err = schedule.List(ctx, c)
	if errors.Is(err, ashlar.Corrupt) {
		names, err := schedule.Corrupt(ctx, c)
		return corruptScheduleProblems(names), err
	}
	return scheduleProblems(r.Schedules), err
}

func checkGateways(ctx context.Context, c *admin.Conn, r *Report) (_ []wire.Problem, err error) {
	if r.Gateways, err = c.GatewayInfos(ctx); r.Gateways == nil {
		return nil, err
	}
	return gatewayProblems(r.Gateways), nil // an error is of one that is shown as silent
}

func checkAddresses(ctx context.Context, c *admin.Conn, r *Report) ([]wire.Problem, error) {
	all, err := address.ReadTable(ctx, c)
	if err != nil || len(all.List) == 0 {
		return nil, err
	}
	r.Addresses = address.ViewOf(all, r.Gateways)
	return addressProblems(r.Addresses), nil
}

func checkSMB(ctx context.Context, c *admin.Conn, r *Report) ([]wire.Problem, error) {
	st, err := smb.ReadStatus(ctx, c, r.Gateways)
	if err != nil {
		return nil, err
	}
	r.SMB = st
	return smbProblems(st), nil
}
