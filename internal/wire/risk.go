package wire

// Risk is one thing wrong, worst first, with what will happen or what to do.
type Risk struct {
	Severity string `json:"severity"` // "unavailable", "at risk", "degraded", "warning"
	What     string `json:"what"`
	Next     string `json:"next"` // until when, or the command that helps
	// Kind and Subject stay the same while it lasts, whatever its words. Subject is the name of a node,
	// pool, client, schedule or receiver or the number of a disk, as Kind implies, or "" for the cluster.
	Kind    string `json:"kind,omitempty"`
	Subject string `json:"subject,omitempty"`
	// Node is where it is, if at one node.
	Node string `json:"node,omitempty"`
	// Runbook is the page under docs/ that helps. The leader leaves it out.
	Runbook string `json:"runbook,omitempty"`
}

// Kinds of Risk. Metrics, rules and silences name them, so they never change.
const (
	RiskNoLeader          = "no_leader"
	RiskMasterDown        = "master_down"
	RiskMasterStopped     = "master_stopped"
	RiskMasterStuck       = "master_stuck"
	RiskMasterDamaged     = "master_damaged"
	RiskMasterRepaired    = "master_repaired"
	RiskMasterWaiting     = "master_waiting"
	RiskMastersBehind     = "masters_behind"
	RiskMastersNoSpare    = "masters_no_spare"
	RiskMastersCount      = "masters_count"
	RiskNodeDown          = "node_down"
	RiskNodeSilent        = "node_silent"
	RiskNodeUnreached     = "node_unreached"
	RiskNodeRoom          = "node_room"
	RiskClockSkew         = "clock_skew"
	RiskTimeAhead         = "time_ahead"
	RiskDiskFailed        = "disk_failed"
	RiskDiskStalled       = "disk_stalled"
	RiskDiskOffline       = "disk_offline"
	RiskDiskFull          = "disk_full"
	RiskDiskDraining      = "disk_draining"
	RiskDiskDrained       = "disk_drained"
	RiskDiskDamaged       = "disk_damaged"
	RiskBlocksLost        = "blocks_lost"
	RiskGroupsUnavailable = "groups_unavailable"
	RiskGroupsReadOnly    = "groups_read_only"
	RiskGroupsOneCopy     = "groups_one_copy"
	RiskGroupsDegraded    = "groups_degraded"
	RiskPoolEmpty         = "pool_empty"
	RiskRepairPaused      = "repair_paused"
	RiskClientLost        = "client_lost"
	RiskSchedule          = "schedule"
	RiskGatewaySilent     = "gateway_silent"
	RiskGatewaysNone      = "gateways_none"
	RiskGatewaysNoSpare   = "gateways_no_spare"
	RiskGatewayCheck      = "gateway_check"
	RiskAddressHomeless   = "address_homeless"
	RiskSMB               = "smb"
	RiskAlertUndelivered  = "alert_undelivered"
	RiskOther             = "other" // said by a leader of a release without kinds
)
