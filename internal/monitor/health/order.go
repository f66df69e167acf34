package health

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Groups of kinds that have the same consequences.
var (
	nodeAway     = []string{wire.ProblemNodeDown, wire.ProblemNodeSilent}
	masterAway   = []string{wire.ProblemMasterDown, wire.ProblemMasterStopped, wire.ProblemMasterStuck, wire.ProblemMasterDamaged, wire.ProblemMasterWaiting}
	replicasAway = slices.Concat(nodeAway, []string{
		wire.ProblemNodeUnreached, wire.ProblemDiskFailed, wire.ProblemDiskStalled, wire.ProblemDiskOffline, wire.ProblemDiskRefused,
		wire.ProblemMastersBehind, wire.ProblemRepairPaused,
	})
)

// causes lists, for each kind of problem that can follow from others, the kinds that can cause it
// directly. A kind without an entry has no cause among the problems.
var causes = map[string][]string{
	wire.ProblemNoLeader:          slices.Concat([]string{wire.ProblemMastersBehind}, masterAway),
	wire.ProblemMasterDown:        nodeAway,
	wire.ProblemMasterWaiting:     {wire.ProblemEncryptionLocked},
	wire.ProblemMasterStopped:     {wire.ProblemNodeSpace},
	wire.ProblemMastersNoSpare:    masterAway,
	wire.ProblemDiskFailed:        {wire.ProblemDiskSMART},
	wire.ProblemDiskStalled:       {wire.ProblemDiskSMART},
	wire.ProblemDiskOffline:       {wire.ProblemEncryptionLocked, wire.ProblemEncryptionMissing},
	wire.ProblemDiskSlow:          {wire.ProblemDiskSMART},
	wire.ProblemDiskDamaged:       {wire.ProblemDiskSMART},
	wire.ProblemDiskDraining:      {wire.ProblemDiskDamaged},
	wire.ProblemDiskDrained:       {wire.ProblemDiskDamaged},
	wire.ProblemBlocksLost:        {wire.ProblemDiskDamaged},
	wire.ProblemGroupsUnavailable: replicasAway,
	wire.ProblemGroupsStalled:     slices.Concat(replicasAway, []string{wire.ProblemDiskFull}),
	wire.ProblemGroupsReadOnly:    replicasAway,
	wire.ProblemGroupsOneCopy:     slices.Concat(replicasAway, []string{wire.ProblemDomainShared}),
	wire.ProblemGroupsDegraded:    slices.Concat(replicasAway, []string{wire.ProblemDomainShared}),
	wire.ProblemShardsUnavailable: replicasAway,
	wire.ProblemShardsBlocked:     replicasAway,
	wire.ProblemShardsDegraded:    replicasAway,
	wire.ProblemTierPaused:        slices.Concat(replicasAway, []string{wire.ProblemDiskFull}),
	wire.ProblemTierRetaining:     replicasAway,
	wire.ProblemSchedule:          {wire.ProblemGroupsUnavailable, wire.ProblemGroupsReadOnly, wire.ProblemDiskFull, wire.ProblemDiskInodes},
	wire.ProblemBackupJobFailed:   {wire.ProblemGroupsUnavailable, wire.ProblemGroupsReadOnly},
	wire.ProblemBackupJobOverdue:  {wire.ProblemBackupJobFailed},
	wire.ProblemPoolFilling:       {wire.ProblemDiskInodes},
	wire.ProblemBackupFailed:      slices.Concat(nodeAway, []string{wire.ProblemDiskFull}),
	wire.ProblemArchiveGap:        slices.Concat(nodeAway, []string{wire.ProblemDiskFull}),
	wire.ProblemBackupOverdue:     {wire.ProblemBackupFailed},
	wire.ProblemGatewaySilent:     nodeAway,
	wire.ProblemGatewaysNone:      {wire.ProblemGatewaySilent},
	wire.ProblemGatewaysNoSpare:   {wire.ProblemGatewaySilent},
	wire.ProblemAddressHomeless:   {wire.ProblemGatewayMissing, wire.ProblemGatewaysNone, wire.ProblemGatewayCheck},
	wire.ProblemGatewayCheck:      {wire.ProblemSMB, wire.ProblemS3},
	wire.ProblemS3:                {wire.ProblemGatewayMissing},
	wire.ProblemS3Lifecycle:       {wire.ProblemGroupsUnavailable, wire.ProblemGroupsReadOnly},
}

// CausesFirst returns the problems in the order in which people should read them. The argument is
// sorted worst first. The result keeps that order, but moves each cause in front of its first
// consequence.
func CausesFirst(problems []wire.Problem) []wire.Problem {
	byKind := map[string][]int{}
	for i, p := range problems {
		byKind[p.Kind] = append(byKind[p.Kind], i)
	}
	out := make([]wire.Problem, 0, len(problems))
	listed, explained := make([]bool, len(problems)), map[string]bool{}
	list := func(i int) {
		if !listed[i] {
			listed[i], out = true, append(out, problems[i])
		}
	}
	var listCauses func(kind string)
	listCauses = func(kind string) {
		if explained[kind] {
			return
		}
		explained[kind] = true
		for _, cause := range causes[kind] {
			if len(byKind[cause]) > 0 {
				listCauses(cause)
			}
			for _, i := range byKind[cause] {
				list(i)
			}
		}
	}
	for i, p := range problems {
		listCauses(p.Kind)
		list(i)
	}
	return out
}

// Incident is a problem with the problems that end when it is resolved.
type Incident struct {
	wire.Problem
	Consequences []wire.Problem
}

var (
	// outages are the kinds whose advice also resolves their consequences.
	outages = slices.Concat(nodeAway, []string{wire.ProblemDiskFailed, wire.ProblemDiskStalled, wire.ProblemDiskOffline, wire.ProblemDiskRefused})
	// ofNodes follow only from a node's outage. ofStorage also follow from a disk's.
	ofNodes   = []string{wire.ProblemMasterDown, wire.ProblemMastersNoSpare, wire.ProblemGatewaySilent, wire.ProblemGatewaysNoSpare}
	ofStorage = []string{wire.ProblemGroupsOneCopy, wire.ProblemGroupsDegraded, wire.ProblemShardsDegraded, wire.ProblemTierPaused, wire.ProblemTierRetaining}
)

// Incidents returns the problems in the order of [CausesFirst], with missing redundancy listed under the first
// outage that can explain it. Unavailable data is always an incident of its own.
func Incidents(problems []wire.Problem) (out []Incident) {
	for _, p := range CausesFirst(problems) {
		i := slices.IndexFunc(out, func(cause Incident) bool {
			if slices.Contains(ofNodes, p.Kind) {
				return slices.Contains(nodeAway, cause.Kind) && (p.Node == "" || p.Node == cause.Node)
			}
			return slices.Contains(ofStorage, p.Kind) && slices.Contains(outages, cause.Kind)
		})
		if i < 0 {
			out = append(out, Incident{Problem: p})
		} else {
			out[i].Consequences = append(out[i].Consequences, p)
		}
	}
	return out
}
