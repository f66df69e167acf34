package metrics

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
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

	clusterHealth   = ofCluster.gauge("ashlar_health", "1 for the cluster's current health state, 0 for the other states"+oneOf(healthStates), "state")
	problem         = ofCluster.gauge("ashlar_problem", "Present while ashlar status reports the problem. The runbook label is the path of a page in the manual.", "kind", "severity", "subject", "runbook")
	partial         = ofCluster.gauge("ashlar_report_partial", "1 if part of the cluster's state could not be read, so that some series are missing from this scrape.")
	masterUp        = ofCluster.gauge("ashlar_master_up", "1 if the master responds.", "node")
	masterLeader    = ofCluster.gauge("ashlar_master_leader", "1 if the master is the leader.", "node")
	masterLag       = ofCluster.gauge("ashlar_master_lag_entries", "Number of committed Raft log entries that the master has not acknowledged yet.", "node")
	masterTerm      = ofCluster.gauge("ashlar_master_term", "The leader's Raft term, which increases with each election.")
	backupTime      = ofCluster.gauge("ashlar_metadata_backup_timestamp_seconds", "Time of the newest verified metadata backup. Absent if there is none.")
	backupSize      = ofCluster.gauge("ashlar_metadata_backup_bytes", "Size of the newest verified metadata backup.")
	backupCopies    = ofCluster.gauge("ashlar_metadata_backup_copies", "Number of verified copies that were stored of the newest metadata backup.")
	backupFailed    = ofCluster.gauge("ashlar_metadata_backup_failed", "1 if the last metadata backup failed, completely or in part.")
	archiveCopies   = ofCluster.gauge("ashlar_metadata_archive_copies", "Number of disks that have all metadata changes since the newest backup.")
	archiveLag      = ofCluster.gauge("ashlar_metadata_archive_lag_entries", "Number of Raft log entries that a metadata restore would lose. Absent while the log archive is off.")
	archiveSize     = ofCluster.gauge("ashlar_metadata_archive_bytes", "Size of the largest copy of the log archive.")
	nodeUp          = ofCluster.gauge("ashlar_node_up", "1 if the chunkserver is up, 0 if it is silent or down.", "node")
	nodeRelease     = ofCluster.gauge("ashlar_node_release", "1 for the last known release of the node.", "node", "release")
	upgradeFinished = ofCluster.gauge("ashlar_upgrade_finished", "1 if the cluster uses all formats of the leader's release.")
	clientReleases  = ofCluster.gauge("ashlar_client_releases", "Number of client sessions with each release.", "release")
	nodeRoundTrip   = ofCluster.gauge("ashlar_node_round_trip_seconds", "Typical network round-trip time between the chunkserver and other nodes.", "node")
	disks           = ofCluster.gauge("ashlar_disks", "Number of the node's disks in each state"+oneOf(diskStates), "node", "state")
	diskUp          = ofCluster.gauge("ashlar_disk_up", "1 if the disk's state is ok, full, draining or drained.", "node", "disk", "path")
	diskLatency     = ofCluster.gauge("ashlar_disk_latency_seconds", "Duration of a small synced write on the disk, or of reads if they are very slow.", "node", "disk", "path")
	driveFailing    = ofCluster.gauge("ashlar_drive_smart_failing", "1 if SMART predicts the failure of the drive. Missing if the SMART state is unknown.", "node", "disk", "device", "serial")
	diskCapacity    = ofCluster.gauge("ashlar_disk_capacity_bytes", "Size of the disk's file system.", "node", "disk", "path")
	diskFree        = ofCluster.gauge("ashlar_disk_free_bytes", "Free space on the disk, excluding the reserve.", "node", "disk", "path")
	diskInodes      = ofCluster.gauge("ashlar_disk_inodes", "Number of inodes of the disk's file system, excluding the reserve. Absent if there is no limit.", "node", "disk", "path")
	diskFreeInodes  = ofCluster.gauge("ashlar_disk_free_inodes", "Number of free inodes on the disk, excluding the reserve. Absent if there is no limit.", "node", "disk", "path")
	diskCatalogLeft = ofCluster.gauge("ashlar_disk_catalog_rebuild_chunks", "Number of chunks that the rebuild of the disk's catalog has found and not read yet. 0 if the catalog is complete.", "node", "disk", "path")
	diskDamaged     = ofCluster.counter("ashlar_disk_damaged_blocks_total", "Number of damaged blocks found on the disk.", "node", "disk", "path")
	diskRepaired    = ofCluster.counter("ashlar_disk_repaired_blocks_total", "Number of damaged blocks on the disk that were repaired, overwritten or deleted.", "node", "disk", "path")
	diskScrubbed    = ofCluster.gauge("ashlar_disk_last_scrub_timestamp_seconds", "Time since which all data on the disk has been scrubbed. A copied replica has its placement group's time. Absent until the first complete scrub.", "node", "disk", "path")
	diskOverdue     = ofCluster.gauge("ashlar_disk_scrub_overdue", "1 if the scrub of the disk is overdue.", "node", "disk", "path")
	poolCapacity    = ofCluster.gauge("ashlar_pool_capacity_bytes", "Raw capacity of the disks that have the pool's labels and are in the state ok or full. Pools may share disks.", "pool")
	poolFree        = ofCluster.gauge("ashlar_pool_free_bytes", "Raw free space on the pool's disks. For the usable space, see ashlar_pool_usable_free_bytes.", "pool")
	poolUsable      = ofCluster.gauge("ashlar_pool_usable_bytes", "Amount of user data that the pool can store, after replication, the failure domain rule and reserves. Pools may share disks.", "pool")
	poolUsableFree  = ofCluster.gauge("ashlar_pool_usable_free_bytes", "Amount of user data that can still be written to the pool. df also counts the trash as free.", "pool")
	poolFullIn      = ofCluster.gauge("ashlar_pool_full_in_seconds", "Estimated time until the pool is full. Absent if the pool does not grow, or if the history is too short.", "pool")
	poolReplicas    = ofCluster.gauge("ashlar_pool_replicas", "The pool's replica count.", "pool")
	groups          = ofCluster.gauge("ashlar_groups", "Number of the pool's placement groups in each state"+oneOf(groupStates), "pool", "state")
	repairPending   = ofCluster.gauge("ashlar_repair_pending_bytes", "Estimated amount of data that running repairs still have to copy, including shards.", "pool")
	repairRemaining = ofCluster.gauge("ashlar_repair_remaining_seconds", "Estimated time until repair finishes, or 0 if there is no estimate.", "pool")
	volumeUsed      = ofCluster.gauge("ashlar_volume_used_bytes", "Total size of the files in the volume.", "volume", "pool")
	volumeInodes    = ofCluster.gauge("ashlar_volume_inodes", "Number of files and directories in the volume.", "volume", "pool")
	volumeSnapshots = ofCluster.gauge("ashlar_volume_snapshots", "Number of snapshots of the volume.", "volume", "pool")
	trashEntries    = ofCluster.gauge("ashlar_trash_entries", "Number of deleted files and directories in the volume's trash.", "volume", "pool")
	trashBytes      = ofCluster.gauge("ashlar_trash_bytes", "Total size of the files in the volume's trash.", "volume", "pool")
	trashRetention  = ofCluster.gauge("ashlar_trash_retention_seconds", "How long the volume's trash keeps deleted files, or 0 if it is off.", "volume", "pool")
	trashImages     = ofCluster.gauge("ashlar_trash_images_size_bytes", "Provisioned size of the pool's deleted images and their snapshots in the trash.", "pool")
	trashVolumes    = ofCluster.gauge("ashlar_trash_volumes_bytes", "Total size of the files in the pool's deleted volumes in the trash.", "pool")
	quotaBytes      = ofCluster.gauge("ashlar_quota_used_bytes", "Total size of the files in a directory that has a quota.", "volume", "path")
	quotaBytesMax   = ofCluster.gauge("ashlar_quota_limit_bytes", "The quota's size limit. Absent if the quota has none.", "volume", "path")
	quotaInodes     = ofCluster.gauge("ashlar_quota_used_inodes", "Number of files and directories in a directory that has a quota.", "volume", "path")
	quotaInodesMax  = ofCluster.gauge("ashlar_quota_limit_inodes", "The quota's limit on files and directories. Absent if the quota has none.", "volume", "path")
	ownerBytes      = ofCluster.gauge("ashlar_owner_quota_used_bytes", "Total file size of a user or group that has a limit.", "volume", "type", "id")
	ownerBytesMax   = ofCluster.gauge("ashlar_owner_quota_limit_bytes", "The owner's size limit, if any.", "volume", "type", "id")
	ownerInodes     = ofCluster.gauge("ashlar_owner_quota_used_inodes", "Inodes of a user or group that has a limit.", "volume", "type", "id")
	ownerInodesMax  = ofCluster.gauge("ashlar_owner_quota_limit_inodes", "The owner's inode limit, if any.", "volume", "type", "id")
	images          = ofCluster.gauge("ashlar_images", "Number of images in the pool.", "pool")
	imagesSize      = ofCluster.gauge("ashlar_images_size_bytes", "Provisioned size of the pool's images and their snapshots. This is not the space that they use on disk.", "pool")
	sessions        = ofCluster.gauge("ashlar_sessions", "Number of client sessions of mounts, gateways and other programs.")
	gatewayState    = ofCluster.gauge("ashlar_gateway_state", "1 for the gateway's current state, 0 for the other states"+oneOf(gatewayStates), "node", "state")
	gatewaySessions = ofCluster.gauge("ashlar_gateway_iscsi_sessions", "Number of iSCSI sessions on the gateway.", "node")
	gatewayImages   = ofCluster.gauge("ashlar_gateway_images", "Number of images that the gateway owns.", "node")
	gatewaySMB      = ofCluster.gauge("ashlar_gateway_smb_up", "1 if the gateway serves SMB, 0 if it should but does not.", "node")
	gatewayS3       = ofCluster.gauge("ashlar_gateway_s3_up", "1 if the gateway serves S3, 0 if it should but cannot serve all its ports.", "node")
	buckets         = ofCluster.gauge("ashlar_buckets", "Number of S3 buckets in the volume.", "volume")
	bucketVersions  = ofCluster.gauge("ashlar_bucket_versions", "Number of old versions and delete markers in the bucket.", "bucket")
	bucketUploads   = ofCluster.gauge("ashlar_bucket_uploads", "Number of unfinished multipart uploads in the bucket.", "bucket")
	addressHeld     = ofCluster.gauge("ashlar_address_held", "1 for the gateway that holds the floating address.", "address", "node")
	addressHomeless = ofCluster.gauge("ashlar_address_homeless", "1 if no gateway holds the floating address.", "address")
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
	s.releases(r.Status)
	s.metadataBackup(r.MetadataBackup)
	s.backupJobs(r.BackupJobs)
	s.pools(r.Status)
	s.tiers(r.Tiers)
	s.gateways(r)
	s.s3(r)
	s.encryption(r.Encryption)
	s.flag(partial, c.quotas(ctx, s, r.Volumes) != nil || r.Partial)
	return nil
}

func (s *scrape) releases(st *wire.Status) {
	if st.Upgrade == nil {
		return
	}
	s.flag(upgradeFinished, st.Upgrade.Finished)
	for node, release := range st.Upgrade.Releases {
		s.add(nodeRelease, 1, node, release)
	}
	counts := map[string]uint64{}
	for _, session := range st.Sessions {
		counts[cmp.Or(session.Release, "unknown")]++
	}
	for release, n := range counts {
		s.count(clientReleases, n, release)
	}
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
		if n.RoundTrip > 0 {
			s.add(nodeRoundTrip, n.RoundTrip, n.Name)
		}
	}
	for _, d := range st.Disks {
		labels := []string{d.Node, strconv.Itoa(int(d.ID)), d.Path}
		s.state(disks, diskStates, d.State, d.Node)
		s.flag(diskUp, inUse(&d) || d.State == "draining" || d.State == "drained", labels...)
		if d.Latency > 0 {
			s.add(diskLatency, d.Latency, labels...)
		}
		s.flag(diskOverdue, d.ScrubOverdue, labels...)
		if !d.LastScrub.IsZero() {
			s.count(diskScrubbed, uint64(d.LastScrub.Unix()), labels...)
		}
		for _, drive := range d.Drives {
			if drive.SMART != "" {
				s.flag(driveFailing, drive.SMART == report.SMARTFailing, d.Node, labels[1], drive.Device, drive.Serial)
			}
		}
		if d.Age >= 0 {
			s.count(diskCapacity, d.Total, labels...)
			s.count(diskFree, d.Free, labels...)
			s.count(diskCatalogLeft, d.CatalogRebuild.Chunks, labels...)
			s.count(diskDamaged, d.Damaged, labels...)
			s.count(diskRepaired, d.Repaired, labels...)
		}
		if d.Inodes > 0 {
			s.count(diskInodes, d.Inodes, labels...)
			s.count(diskFreeInodes, d.FreeInodes, labels...)
		}
	}
}

func (s *scrape) metadataBackup(b *report.MetadataBackupStatus) {
	if b == nil {
		return
	}
	s.flag(backupFailed, b.Error != "")
	s.count(backupSize, b.Bytes)
	s.add(backupCopies, float64(b.Copies))
	if a := b.Archive; a != nil {
		s.add(archiveCopies, float64(len(a.Disks)))
		if s.count(archiveSize, a.Bytes); a.State != report.ArchiveOff {
			s.count(archiveLag, a.Lag)
		}
	}
	if b.Last != "" {
		s.add(backupTime, float64(b.LastTime.Unix()))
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
		if c := p.Capacity; c != nil {
			s.count(poolUsable, c.Total, p.Name)
			s.count(poolUsableFree, c.Free, p.Name)
			if c.FullIn > 0 {
				s.add(poolFullIn, c.FullIn, p.Name)
			}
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
		s.add(volumeSnapshots, float64(v.Snapshots), v.Name, v.Pool)
		s.count(trashEntries, v.Trash.Entries, v.Name, v.Pool)
		s.count(trashBytes, v.Trash.Bytes, v.Name, v.Pool)
		s.add(trashRetention, v.Trash.Retention, v.Name, v.Pool)
	}
	for _, p := range st.Pools {
		s.add(trashVolumes, 0, p.Name)
	}
	for _, v := range st.DeletedVolumes {
		s.add(trashVolumes, float64(v.Bytes), v.Pool)
	}
	for _, i := range st.Images {
		s.add(images, float64(i.Count), i.Pool)
		s.count(imagesSize, i.Bytes, i.Pool)
		s.count(trashImages, i.Trash.Bytes, i.Pool)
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

func (s *scrape) s3(r *health.Report) {
	for _, g := range r.Gateways {
		if report := r.S3[g.Name]; len(report.Endpoints) > 0 || report.Problem != "" {
			s.flag(gatewayS3, g.Answers && report.Problem == "", g.Name)
		}
	}
	for i := range r.Buckets {
		b := &r.Buckets[i]
		s.add(buckets, 1, b.Volume)
		s.count(bucketVersions, b.Versions, b.Name)
		s.count(bucketUploads, b.Uploads, b.Name)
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
	for n := range volumes {
		if err := c.ownerQuotas(ctx, s, &volumes[n]); err != nil {
			return err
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
