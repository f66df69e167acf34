package metrics

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// leaderPatience outlasts an election.
	leaderPatience = 3 * time.Second
	// quotasTimeout is how long the quotas of all volumes may take.
	quotasTimeout = 2 * time.Second
)

var (
	healthStates  = []string{"ok", "degraded", "at_risk", "unavailable", "unknown"}
	groupStates   = []string{"ok", "moving", "degraded", "at_risk", "read_only", "unavailable"}
	diskStates    = []string{"ok", "full", "draining", "drained", "silent", "offline", "stalled", "failed"}
	gatewayStates = []string{"serves", "drained", "silent", "stopped"}
)

func oneOf(states []string) string { return ": " + strings.Join(states, ", ") + "." }

var (
	ofCluster catalogue

	clusterHealth   = ofCluster.gauge("ashlar_health", "1 for the health that status shows, 0 for the others"+oneOf(healthStates), "state")
	problem         = ofCluster.gauge("ashlar_problem", "There while status shows the problem. The runbook is a page of the manual.", "kind", "severity", "subject", "runbook")
	partial         = ofCluster.gauge("ashlar_report_partial", "1 if something could not be read, so that series are missing.")
	masterUp        = ofCluster.gauge("ashlar_master_up", "1 if a master answers.", "node")
	masterLeader    = ofCluster.gauge("ashlar_master_leader", "1 if it leads.", "node")
	masterLag       = ofCluster.gauge("ashlar_master_lag_entries", "Committed log entries that it is not known to have.", "node")
	masterTerm      = ofCluster.gauge("ashlar_master_term", "The leader's term, which rises with each election.")
	nodeUp          = ofCluster.gauge("ashlar_node_up", "1 if a chunkserver is neither silent nor down.", "node")
	disks           = ofCluster.gauge("ashlar_disks", "A node's disks by state"+oneOf(diskStates), "node", "state")
	diskUp          = ofCluster.gauge("ashlar_disk_up", "1 if a disk is ok, full, draining or drained.", "node", "disk", "path")
	diskCapacity    = ofCluster.gauge("ashlar_disk_capacity_bytes", "Size of its file system.", "node", "disk", "path")
	diskFree        = ofCluster.gauge("ashlar_disk_free_bytes", "What is free there, less the reserve.", "node", "disk", "path")
	diskDamaged     = ofCluster.counter("ashlar_disk_damaged_blocks_total", "Blocks found damaged.", "node", "disk", "path")
	diskRepaired    = ofCluster.counter("ashlar_disk_repaired_blocks_total", "Blocks mended from other copies.", "node", "disk", "path")
	poolCapacity    = ofCluster.gauge("ashlar_pool_capacity_bytes", "Size of the disks that are ok or full and have a pool's labels. Pools may share disks.", "pool")
	poolFree        = ofCluster.gauge("ashlar_pool_free_bytes", "What is free on those, for all copies together.", "pool")
	poolReplicas    = ofCluster.gauge("ashlar_pool_replicas", "Copies that a pool keeps.", "pool")
	groups          = ofCluster.gauge("ashlar_groups", "Placement groups by state"+oneOf(groupStates), "pool", "state")
	repairPending   = ofCluster.gauge("ashlar_repair_pending_bytes", "An estimate of what is still to be copied.", "pool")
	repairRemaining = ofCluster.gauge("ashlar_repair_remaining_seconds", "An estimate of how long that takes, 0 if there is none.", "pool")
	volumeUsed      = ofCluster.gauge("ashlar_volume_used_bytes", "Size of a volume's files.", "volume", "pool")
	volumeInodes    = ofCluster.gauge("ashlar_volume_inodes", "Its files and directories.", "volume", "pool")
	quotaBytes      = ofCluster.gauge("ashlar_quota_used_bytes", "Size of the files under a quota.", "volume", "path")
	quotaBytesMax   = ofCluster.gauge("ashlar_quota_limit_bytes", "The limit of that, if there is one.", "volume", "path")
	quotaInodes     = ofCluster.gauge("ashlar_quota_used_inodes", "Files and directories under a quota.", "volume", "path")
	quotaInodesMax  = ofCluster.gauge("ashlar_quota_limit_inodes", "The limit of those, if there is one.", "volume", "path")
	images          = ofCluster.gauge("ashlar_images", "Images in a pool.", "pool")
	imagesSize      = ofCluster.gauge("ashlar_images_size_bytes", "Their size with that of their snapshots, not what they take.", "pool")
	sessions        = ofCluster.gauge("ashlar_sessions", "Sessions of mounts, gateways and programs.")
	gatewayState    = ofCluster.gauge("ashlar_gateway_state", "1 for a gateway's state, 0 for the others"+oneOf(gatewayStates), "node", "state")
	gatewaySessions = ofCluster.gauge("ashlar_gateway_iscsi_sessions", "Initiators that are logged in there.", "node")
	gatewayImages   = ofCluster.gauge("ashlar_gateway_images", "Images that it has.", "node")
	gatewaySMB      = ofCluster.gauge("ashlar_gateway_smb_up", "1 if a gateway that is to serve SMB does.", "node")
	addressHeld     = ofCluster.gauge("ashlar_address_held", "1 for the gateway that has a floating address.", "address", "node")
	addressHomeless = ofCluster.gauge("ashlar_address_homeless", "1 if none has it.", "address")
)

func (c *Config) cluster(ctx context.Context, s *scrape) error {
	r, err := c.Look(ctx, leaderPatience)
	if err != nil {
		return err
	}
	s.state(clusterHealth, healthStates, r.Health)
	for _, p := range r.Problems {
		s.add(problem, 1, p.Kind, word(p.Severity), p.Subject, p.Runbook)
	}
	if r.Leaderless != nil {
		s.flag(partial, true)
		return nil
	}
	s.nodes(r.Status)
	s.pools(r.Status)
	s.gateways(r)
	s.flag(partial, c.quotas(ctx, s, r.Volumes) != nil || r.Partial)
	return nil
}

func (s *scrape) nodes(st *wire.Status) {
	s.count(masterTerm, st.Term)
	s.add(sessions, float64(len(st.Sessions)))
	for _, m := range st.Masters {
		s.flag(masterUp, m.Alive, m.Name)
		s.flag(masterLeader, m.Leader, m.Name)
		s.count(masterLag, st.Committed-min(m.Match, st.Committed), m.Name)
	}
	for _, n := range st.Nodes {
		s.flag(nodeUp, n.State == "up", n.Name)
	}
	for _, d := range st.Disks {
		labels := []string{d.Node, strconv.Itoa(int(d.ID)), d.Path}
		s.state(disks, diskStates, d.State, d.Node)
		s.flag(diskUp, inUse(&d) || d.State == "draining" || d.State == "drained", labels...)
		if d.Age >= 0 {
			s.count(diskCapacity, d.Total, labels...)
			s.count(diskFree, d.Free, labels...)
			s.count(diskDamaged, d.Damaged, labels...)
			s.count(diskRepaired, d.Repaired, labels...)
		}
	}
}

func inUse(d *wire.DiskStatus) bool { return d.State == "ok" || d.State == "full" }

func (s *scrape) pools(st *wire.Status) {
	for _, p := range st.Pools {
		var total, free uint64
		for _, d := range st.Disks {
			if inUse(&d) && !slices.ContainsFunc(p.Labels, func(l string) bool { return !slices.Contains(d.Labels, l) }) {
				total, free = total+d.Total, free+d.Free
			}
		}
		if total > 0 { // a new leader has no figures yet, and the pool is not full for that
			s.count(poolCapacity, total, p.Name)
			s.count(poolFree, free, p.Name)
		}
		s.add(poolReplicas, float64(p.Replicas), p.Name)
		s.count(repairPending, p.Repair.Left, p.Name)
		s.add(repairRemaining, p.Repair.Time, p.Name)
		for _, state := range groupStates {
			s.add(groups, 0, p.Name, state)
		}
	}
	for _, g := range st.Groups {
		s.add(groups, 1, g.Pool, word(g.State))
	}
	for _, v := range st.Volumes {
		s.count(volumeUsed, v.Bytes, v.Name, v.Pool)
		s.count(volumeInodes, v.Inodes, v.Name, v.Pool)
	}
	for _, i := range st.Images {
		s.add(images, float64(i.Count), i.Pool)
		s.count(imagesSize, i.Bytes, i.Pool)
	}
}

func (s *scrape) gateways(r *health.Report) {
	for _, g := range r.Gateways {
		s.state(gatewayState, gatewayStates, g.State(), g.Name)
		s.add(gatewaySessions, float64(len(g.Sessions)), g.Name)
		s.add(gatewayImages, float64(len(g.Images)), g.Name)
	}
	if r.SMB != nil {
		for _, g := range r.SMB.Gateways {
			s.flag(gatewaySMB, g.State == smb.Serves || g.State == smb.Behind, g.Name)
		}
	}
	if r.Addresses != nil {
		for _, a := range r.Addresses.List {
			addr := a.Net.Addr()
			owner := r.Addresses.Owner(addr)
			s.flag(addressHomeless, owner == "", addr.String())
			if owner != "" {
				s.add(addressHeld, 1, addr.String(), owner)
			}
		}
	}
}

func (c *Config) quotas(ctx context.Context, s *scrape, volumes []wire.VolumeStatus) error {
	ctx, cancel := context.WithTimeout(ctx, quotasTimeout)
	defer cancel()
	for _, v := range volumes {
		for m := (&wire.GetQuotas{Inode: ashlar.Inode(v.Root), All: true}); ; {
			var r wire.QuotasReply
			if err := c.Leader(ctx, m, &r); err != nil {
				return err
			}
			for _, q := range r.List {
				s.quota(v.Name, q)
			}
			if m.After = r.Next; r.Next == 0 {
				break
			}
		}
	}
	return nil
}

func (s *scrape) quota(volume string, q wire.Quota) {
	s.count(quotaBytes, q.Bytes, volume, q.Path)
	s.count(quotaInodes, q.Inodes, volume, q.Path)
	if q.BytesLimit > 0 {
		s.count(quotaBytesMax, q.BytesLimit, volume, q.Path)
	}
	if q.InodesLimit > 0 {
		s.count(quotaInodesMax, q.InodesLimit, volume, q.Path)
	}
}
