// Package upgradecheck checks that a running cluster of release 0.15.0 is ready for its upgrade. It is the
// only client of such nodes, and it only reads.
package upgradecheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/release"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// ManualURL is the page that describes the upgrade.
const ManualURL = health.DocsURL + "operations/upgrade.md"

// stepTimeout limits each step of the check, including a leader election.
const stepTimeout = 15 * time.Second

// Result says whether a cluster is ready for its upgrade.
type Result struct {
	Ready    bool      `json:"ready"`
	Findings []Finding `json:"findings"`
	Notice   string    `json:"notice"`
}

// Finding is a health problem, or has one of the kinds below.
type Finding struct {
	Blocking bool   `json:"blocking"`
	Kind     string `json:"kind"`
	Subject  string `json:"subject,omitempty"`
	What     string `json:"what"`
	Next     string `json:"next"`
}

func (f Finding) blocks() bool { return f.Blocking }

const (
	findingNotRedundant = "not_redundant"
	findingClient       = "client_outdated"
	findingTransfer     = "transfer_unfinished"
)

// Dial opens a session that can also read the metadata of an earlier release.
func Dial(ctx context.Context, conf client.Config) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return client.DialConfig(ctx, plumbing.AcceptOutdated(conf))
}

// Run checks a cluster through a client from [Dial]. The status compares the nodes with this release.
// The result is nil if the leader is already upgraded.
func Run(ctx context.Context, c *client.Client) (*report.Status, *Result, error) {
	st, err := c.Admin().Summary(ctx)
	if err != nil && !errors.Is(err, ashlar.Unsupported) {
		return nil, nil, err
	}
	if err != nil || st.Upgrade == nil || olderThan(st.Upgrade.Releases[st.Leader], wire.MinPeerCapability) {
		return nil, nil, cmderr.Hintf(fmt.Errorf("cannot check the cluster: its leader runs a release before %s", wire.MinPeerCapability.Since()),
			"follow the steps for such releases in %s", ManualURL)
	}
	st.Sessions = slices.DeleteFunc(st.Sessions, func(s report.SessionState) bool { return s.ID == uint64(c.Session()) })
	u := st.Upgrade
	upgraded := func(node string) bool { return !olderThan(u.Releases[node], wire.BaseCapability) }
	if upgraded(st.Leader) {
		return st, nil, nil
	}
	u.Finished, u.Outdated = false, slices.DeleteFunc(slices.SortedFunc(maps.Keys(u.Releases), config.CompareNames), upgraded)

	if st.Scrub == nil { // The leader has also omitted the problems.
		return nil, nil, cmderr.Hintf(errors.New("cannot check the cluster: your key is not an administrator key"),
			"use the cluster secret, or run the command as root on a node")
	}
	problems, err := health.BeforeUpgrade(ctx, c.Admin(), st)
	if err != nil {
		return nil, nil, err
	}
	transfers, err := unfinishedTransfers(ctx, c, st.Volumes)
	if err != nil {
		return nil, nil, err
	}
	return st, newResult(slices.Concat(healthFindings(st, problems), outdatedClients(st), transfers)), nil
}

func newResult(findings []Finding) *Result {
	return &Result{
		Ready:    !slices.ContainsFunc(findings, Finding.blocks),
		Findings: append([]Finding{}, findings...),
		Notice:   fmt.Sprintf("the upgrade to %s is irreversible, and restarts all nodes together; clients wait meanwhile", release.Number()),
	}
}

// healthFindings converts problems. Those that make `ashlar status --wait` wait are blocking, and so are missing sources.
func healthFindings(st *report.Status, problems []report.Problem) (findings []Finding) {
	for _, p := range problems {
		configured := p.Kind == wire.ProblemPoolOneReplica || p.Kind == wire.ProblemMastersShareRack
		blocking := p.Severity != "warning" && !configured || p.Kind == wire.ProblemSourceMissing
		findings = append(findings, Finding{blocking, p.Kind, p.Subject, p.What, p.Next})
	}
	if !st.Redundant && !slices.ContainsFunc(findings, Finding.blocks) {
		findings = append(findings, Finding{true, findingNotRedundant, "", "some data does not have all its replicas yet", "run `ashlar status --wait`"})
	}
	return findings
}

// outdatedClients returns a finding for each client that the upgraded nodes may refuse.
func outdatedClients(st *report.Status) (findings []Finding) {
	oldest := wire.MinPeerCapability.Since()
	for _, s := range st.Sessions {
		// The services of a node have the name "SERVICE NODE", and restart with it.
		if i := strings.LastIndexByte(s.Name, ' '); i >= 0 && st.Upgrade.Releases[s.Name[i+1:]] != "" {
			continue
		}
		switch {
		case s.Release == "":
			findings = append(findings, Finding{
				true, findingClient, s.Name, fmt.Sprintf("the release of client %s is unknown, because it has not connected to the new leader yet", s.Name),
				"wait until it connects or its session expires",
			})
		case olderThan(s.Release, wire.MinPeerCapability):
			findings = append(findings, Finding{
				true, findingClient, s.Name, fmt.Sprintf("client %s runs release %s, which the upgraded nodes refuse", s.Name, s.Release),
				fmt.Sprintf("unmount or stop the client, or restart it with release %s", oldest),
			})
		}
	}
	return findings
}

// olderThan reports whether a release in a status lacks a capability. Words such as "before 0.12.0" count as older.
func olderThan(number string, c wire.Capability) bool {
	parse := func(number string) []int {
		parts := make([]int, 3)
		_, _ = fmt.Sscanf(number, "%d.%d.%d", &parts[0], &parts[1], &parts[2]) // Words leave zeros.
		return parts
	}
	return slices.Compare(parse(number), parse(c.Since())) < 0
}

// unfinishedTransfers returns a finding for each volume and image that has only a part of a stream or backup.
func unfinishedTransfers(ctx context.Context, c *client.Client, volumes []report.VolumeStatus) (findings []Finding, _ error) {
	add := func(kind, name, abandon string) {
		findings = append(findings, Finding{
			true, findingTransfer, name, fmt.Sprintf("%s %s has an unfinished transfer or restore", kind, name),
			"let its `ashlar receive`, `ashlar backup restore` or `ashlar backup restore-site` finish, or repeat that command; to abandon it, " + abandon,
		})
	}
	for _, v := range volumes {
		call, cancel := context.WithTimeout(ctx, stepTimeout)
		err := stream.CheckNoTransfer(call, c, "check", v.Name)
		cancel()
		if errors.Is(err, ashlar.Busy) {
			add("volume", v.Name, "roll the volume back to its last received snapshot, or delete it")
		} else if err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	images, err := c.Images(ctx, "")
	for _, image := range images {
		if strings.HasSuffix(image.Name, client.ImageIncoming) {
			add("image", image.Path(), "rename or delete that image")
		}
	}
	return findings, err
}
