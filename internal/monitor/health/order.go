package health

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Groups of kinds that have the same consequences.
var (
	nodeAway     = []string{wire.RiskNodeDown, wire.RiskNodeSilent}
	masterAway   = []string{wire.RiskMasterDown, wire.RiskMasterStopped, wire.RiskMasterStuck, wire.RiskMasterDamaged, wire.RiskMasterWaiting}
	replicasAway = slices.Concat(nodeAway, []string{
		wire.RiskNodeUnreached, wire.RiskDiskFailed, wire.RiskDiskStalled, wire.RiskDiskOffline, wire.RiskDiskRefused,
		wire.RiskMastersBehind, wire.RiskRepairPaused,
	})
)

// causes lists, for each kind of problem that can follow from others, the kinds that can cause it
// directly. A kind without an entry has no cause among the problems.
var causes = map[string][]string{
	wire.RiskNoLeader:          slices.Concat([]string{wire.RiskMastersBehind}, masterAway),
	wire.RiskMasterDown:        nodeAway,
	wire.RiskMasterWaiting:     {wire.RiskEncryptionLocked},
	wire.RiskMasterStopped:     {wire.RiskNodeRoom},
	wire.RiskMastersNoSpare:    masterAway,
	wire.RiskDiskFailed:        {wire.RiskDiskSMART},
	wire.RiskDiskStalled:       {wire.RiskDiskSMART},
	wire.RiskDiskOffline:       {wire.RiskEncryptionLocked, wire.RiskEncryptionMissing},
	wire.RiskDiskSlow:          {wire.RiskDiskSMART},
	wire.RiskDiskDamaged:       {wire.RiskDiskSMART},
	wire.RiskDiskDraining:      {wire.RiskDiskDamaged},
	wire.RiskDiskDrained:       {wire.RiskDiskDamaged},
	wire.RiskBlocksLost:        {wire.RiskDiskDamaged},
	wire.RiskGroupsUnavailable: replicasAway,
	wire.RiskGroupsStalled:     slices.Concat(replicasAway, []string{wire.RiskDiskFull}),
	wire.RiskGroupsReadOnly:    replicasAway,
	wire.RiskGroupsOneCopy:     slices.Concat(replicasAway, []string{wire.RiskDomainShared}),
	wire.RiskGroupsDegraded:    slices.Concat(replicasAway, []string{wire.RiskDomainShared}),
	wire.RiskShardsUnavailable: replicasAway,
	wire.RiskShardsBlocked:     replicasAway,
	wire.RiskShardsDegraded:    replicasAway,
	wire.RiskTierPaused:        slices.Concat(replicasAway, []string{wire.RiskDiskFull}),
	wire.RiskTierRetaining:     replicasAway,
	wire.RiskSchedule:          {wire.RiskGroupsUnavailable, wire.RiskGroupsReadOnly, wire.RiskDiskFull, wire.RiskDiskInodes},
	wire.RiskBackupJobFailed:   {wire.RiskGroupsUnavailable, wire.RiskGroupsReadOnly},
	wire.RiskBackupJobOverdue:  {wire.RiskBackupJobFailed},
	wire.RiskPoolFilling:       {wire.RiskDiskInodes},
	wire.RiskBackupFailed:      slices.Concat(nodeAway, []string{wire.RiskDiskFull}),
	wire.RiskArchiveGap:        slices.Concat(nodeAway, []string{wire.RiskDiskFull}),
	wire.RiskBackupOverdue:     {wire.RiskBackupFailed},
	wire.RiskGatewaySilent:     nodeAway,
	wire.RiskGatewaysNone:      {wire.RiskGatewaySilent},
	wire.RiskGatewaysNoSpare:   {wire.RiskGatewaySilent},
	wire.RiskAddressHomeless:   {wire.RiskGatewayMissing, wire.RiskGatewaysNone, wire.RiskGatewayCheck},
	wire.RiskGatewayCheck:      {wire.RiskSMB, wire.RiskS3},
	wire.RiskS3:                {wire.RiskGatewayMissing},
	wire.RiskS3Lifecycle:       {wire.RiskGroupsUnavailable, wire.RiskGroupsReadOnly},
}

// CausesFirst returns the problems in the order in which people should read them. The argument is
// sorted worst first. The result keeps that order, but moves each cause in front of its first
// consequence.
func CausesFirst(problems []wire.Risk) []wire.Risk {
	byKind := map[string][]int{}
	for i, p := range problems {
		byKind[p.Kind] = append(byKind[p.Kind], i)
	}
	out := make([]wire.Risk, 0, len(problems))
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
	wire.Risk
	Consequences []wire.Risk
}

var (
	// outages are the kinds whose advice also resolves their consequences.
	outages = slices.Concat(nodeAway, []string{wire.RiskDiskFailed, wire.RiskDiskStalled, wire.RiskDiskOffline, wire.RiskDiskRefused})
	// ofNodes follow only from a node's outage. ofStorage also follow from a disk's.
	ofNodes   = []string{wire.RiskMasterDown, wire.RiskMastersNoSpare, wire.RiskGatewaySilent, wire.RiskGatewaysNoSpare}
	ofStorage = []string{wire.RiskGroupsOneCopy, wire.RiskGroupsDegraded, wire.RiskShardsDegraded, wire.RiskTierPaused, wire.RiskTierRetaining}
)

// Incidents returns the problems in the order of [CausesFirst], with missing redundancy listed under the first
// outage that can explain it. Unavailable data is always an incident of its own.
func Incidents(problems []wire.Risk) (out []Incident) {
	for _, p := range CausesFirst(problems) {
		i := slices.IndexFunc(out, func(cause Incident) bool {
			if slices.Contains(ofNodes, p.Kind) {
				return slices.Contains(nodeAway, cause.Kind) && (p.Node == "" || p.Node == cause.Node)
			}
			return slices.Contains(ofStorage, p.Kind) && slices.Contains(outages, cause.Kind)
		})
		if i < 0 {
			out = append(out, Incident{Risk: p})
		} else {
			out[i].Consequences = append(out[i].Consequences, p)
		}
	}
	return out
}
