package main

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

const (
	integration = "-tags=integration"
	chaos       = "go run ./test/chaos -bin=$ASHLAR_BIN"
	// fewerCollections saves CPU time in the compiler, the linker, and tests with small heaps.
	fewerCollections = "GOGC=400"
)

var (
	systemPackages = []string{"scripts/deps.sh"}
	peerSystems    = []string{"scripts/deps.sh peers"}
	s3Peers        = []string{"scripts/deps.sh s3-peers"}
	guestImage     = []string{"scripts/deps.sh guests", "scripts/guest.sh"}
	newerGuest     = []string{"scripts/deps.sh guests", "scripts/guest.sh", "scripts/guest.sh newer"}
	newerSamba     = []string{"scripts/deps.sh", "scripts/samba.sh"}
)

// mountedTests are the end-to-end tests that only `make test` runs.
const mountedTests = "^Test(CoherenceOutlivesLeaderAndMount|LocksOutliveTheLeaderAndNotTheirMount)$"

// clusterScripts is the test that runs the command scripts against real clusters.
const clusterScripts = "^TestScriptsWithACluster$"

// siteRestoreTest is the test of package protocols that CI does not run.
const siteRestoreTest = "IsRestoredFromItsBackup"

// initiatorTests are the tests of iSCSI in virtual machines.
const initiatorTests = "Initiator|Multipath|SCSI"

// csiTests are the tests of the CSI driver in virtual machines.
const csiTests = "^TestCSI"

// kubeletTest is the test of package kubernetes that has real nodes.
const kubeletTest = "^TestKubelet$"

// quickStages are the stages of `make test`.
var quickStages = []stage{
	{
		name: "unit", subject: "all packages and the repository's rules", budget: 8 * time.Minute,
		// One extra package uses the time in which others wait.
		packages: "./...", flags: fmt.Sprintf("-short -parallel=4 -p=%d -skip=%s", runtime.GOMAXPROCS(0)+1, clusterScripts), env: fewerCollections,
	},
	{
		name: "mounted", subject: "a mounted volume while nodes are killed", budget: 3 * time.Minute,
		packages: "./test/integration/e2e", flags: integration + " -short -run=^TestFilesSurviveWhateverIsKilled$|" + mountedTests,
		unavailable: cannotMount, noRepeat: true,
	},
}

// ciStages are the stages that .ci/run runs after `make test`.
var ciStages = []stage{
	// The simulation has its own Go runtime, so its first run compiles every package again.
	{
		name: "sim", subject: "8 simulated clusters under faults, one of them twice", budget: 5 * time.Minute,
		flags: "-from=61023 -runs=8 -shorten=false", // Together these seeds draw every feature, and all faults but one.
	},
	{
		name: "group", subject: "new seeds of the simulation of one placement group", budget: 2 * time.Minute,
		packages: "./test/groupsim", flags: "-run=TestRandomSchedules -from=0", short: "-for=1m", long: "-seeds=100000", noRepeat: true,
	},
	{
		name: "released", subject: "a stored cluster of each release, and the upgrade from the latest release", budget: 7 * time.Minute,
		packages: "./test/released", flags: integration + " -short -parallel=4", setup: systemPackages,
	},
	{
		name: "commands", subject: "the command scripts that need a cluster", budget: 4 * time.Minute,
		packages: "./internal/cli", flags: "-short -parallel=4 -run=" + clusterScripts, env: fewerCollections,
	},
	{
		name: "protocols", subject: "writes through FUSE, NFS, SMB, S3, iSCSI and NBD while the leader is killed", budget: 3 * time.Minute,
		packages: "./test/integration/protocols", flags: integration + " -skip=" + siteRestoreTest, setup: systemPackages,
	},
}

// fullStages are the first stages of `make test-full`. Stages that mostly wait alternate with stages
// that keep a processor busy.
var fullStages = []stage{
	{
		name: "e2e", subject: "mounts, images and gateways while nodes are killed", budget: 8 * time.Minute,
		packages: "./test/integration/e2e", flags: integration + " -skip=" + mountedTests, setup: systemPackages,
		areas: map[string]string{"files": "", "iscsi": "Gateway|Target", "nfs": "NFS|Export"},
	},
	{
		name: "initiator", subject: "the conformance suite of libiscsi against two gateways", budget: 4 * time.Minute,
		packages: "./test/integration/initiator", flags: integration + " -parallel=4", setup: systemPackages,
		areas: map[string]string{"iscsi": ""},
	},
	{
		name: "trust", subject: "keys, tokens and encryption", budget: 3 * time.Minute,
		packages: "./test/integration/trust", flags: integration, setup: systemPackages,
	},
	{
		name: "released-all", subject: "all stored clusters, also those that are not at rest, the upgrade and its check", budget: 15 * time.Minute,
		packages: "./test/released ./internal/chunkserver/oldstore ./internal/chunkserver/importer", flags: integration + " -parallel=4", setup: systemPackages,
	},
	{
		name: "damage", subject: "damage to each structure of each kind of file on one node", budget: 3 * time.Minute,
		packages: "./test/damage", flags: integration, long: "-all", noRepeat: true,
	},
	{
		name: "console", subject: "the console in Chromium, metrics and alerts", budget: 12 * time.Minute,
		packages: "./test/integration/console", flags: integration, setup: systemPackages,
	},
	{
		name: "proxmox", subject: "the Proxmox VE plugin with QEMU, against stand-ins for Proxmox's modules", budget: 4 * time.Minute,
		packages: "./test/integration/proxmox", flags: integration, setup: []string{"scripts/deps.sh guests"},
	},
	{
		name: "posix", subject: "every file system call, compared with the local file system", budget: 2 * time.Minute,
		packages: "./test/integration/posix", flags: integration, longEnv: "ASHLAR_POSIX_ENTRIES=1000000",
		setup: systemPackages, noRepeat: true, areas: map[string]string{"files": ""},
	},
	{
		name: "applications", subject: "git, SQLite and others while nodes are killed, and PostgreSQL from snapshots", budget: 2 * time.Minute,
		packages: "./test/integration/applications", flags: integration + " -parallel=4", longEnv: "ASHLAR_APPLICATIONS=all",
		setup: []string{"scripts/deps.sh applications"}, noRepeat: true, areas: map[string]string{"files": ""},
	},
	{
		name: "operations", subject: "administrators' procedures and the advice of status, on separate machines", budget: 8 * time.Minute,
		packages: "./test/integration/operations", flags: integration + " -parallel=3", longEnv: "ASHLAR_TRASH_LONG=1", setup: systemPackages,
	},
	{
		name: "exhaustive", subject: "all cases of the package tests of which make test runs a sample", budget: 7 * time.Minute,
		packages: "./...", flags: "-parallel=4 -skip=^TestScriptsWith", env: fewerCollections,
	},
	{
		name: "portable", subject: "the client's code for macOS and Windows, on Linux", budget: time.Minute,
		packages: "./internal/sys/vfs ./internal/sys/socket ./internal/transport/... ./internal/config", flags: "-tags=portable",
	},
	{
		name: "scale", subject: "the memory and checkpoints of a large metadata store", budget: 2 * time.Minute,
		packages: "./test/bench/scale", flags: integration,
	},
	{
		name: "determinism", subject: "each of 10 simulation seeds gives the same run twice", budget: 8 * time.Minute,
		flags: "-same",
	},
	{
		name: "hard-disks", subject: "the cost of long jobs, rebuilds and rebalancing on modelled hard disks", budget: 2 * time.Minute,
		short: "-scale small", long: "-scale large -jobs 1",
	},
	{
		name: "vulnerabilities", subject: "known vulnerabilities of the dependencies", budget: 3 * time.Minute,
		program: "scripts/vulnerabilities.sh",
	},
	{
		name: "packages", subject: "the deb and rpm packages, the container image and go install on empty machines", budget: 12 * time.Minute,
		program: "scripts/packages.sh", setup: []string{"scripts/deps.sh packages", "make dist"},
	},
	raceStage("client", ". ./report ./admin/... ./client/... ./internal/volume/..."),
	raceStage("chunkserver", "./internal/chunkserver/..."),
	raceStage("master", "./internal/master/..."),
	raceStage("gateway", "./internal/gateway/..."),
	raceStage("other", "./internal/backup/... ./internal/cli/... ./internal/config/... ./internal/monitor/... ./internal/node/... ./internal/plumbing/... "+
		"./internal/schedule/... ./internal/siteconfig/... ./internal/state/... ./internal/sys/... ./internal/tools/... ./internal/transport/... ./internal/wire/... ./test/..."),
	{
		name: "address", subject: "floating addresses on hosts that are network namespaces", budget: 3 * time.Minute,
		packages: "./test/integration/address", flags: integration, setup: systemPackages, exclusive: true,
	},
	{
		name: "smb", subject: "Samba and CTDB on three gateways, and an update of Samba", budget: 4 * time.Minute,
		packages: "./test/integration/smb", flags: integration + " -short -skip=NodeNumbers", setup: newerSamba, exclusive: true,
	},
	{
		name: "site-restore", subject: "a site that uses every protocol is destroyed and restored", budget: 4 * time.Minute,
		packages: "./test/integration/protocols", flags: integration + " -run=" + siteRestoreTest, setup: systemPackages, exclusive: true,
	},
	{
		name: "smb-debian13", subject: "the Samba of Debian 13 on three gateways", budget: 3 * time.Minute,
		packages: "./test/integration/smb", flags: integration + " -samba=debian13",
		short: "-short -skip=SambaIsUpdated", long: "-parallel=6 -skip=Speed|HundredThousand|Smbtorture",
		setup: append([]string{"scripts/deps.sh domain"}, newerSamba...), exclusive: true, areas: map[string]string{"smb": ""},
	},
	{
		name: "s3", subject: "real S3 clients while gateways are killed, and objects as files", budget: 4 * time.Minute,
		packages: "./test/integration/s3", flags: integration, setup: []string{"scripts/deps.sh s3"}, exclusive: true,
	},
	{
		name: "kubernetes", subject: "the CSI driver's chart and image, with a real control plane and sidecars", budget: 10 * time.Minute,
		packages: "./test/integration/kubernetes", flags: integration + " -skip=" + kubeletTest, setup: []string{"scripts/deps.sh kubernetes", "scripts/csi-tools.sh"},
		exclusive: true, noRepeat: true,
	},
	{
		name: "kubelet", subject: "pods with both kinds of claims, on a real kubelet and containerd in virtual machines", budget: 15 * time.Minute,
		packages: "./test/integration/kubernetes", flags: integration + " -run=" + kubeletTest, exclusive: true, noRepeat: true,
		setup: []string{"scripts/deps.sh kubernetes", "scripts/csi-tools.sh", "scripts/deps.sh guests", "scripts/guest.sh kubernetes"},
		areas: map[string]string{"guests": "", "kubernetes": ""},
	},
	{
		name: "faults", subject: "real processes under fixed faults of processes, networks, disks and clocks", budget: 5 * time.Minute,
		packages: "./test/chaos ./test/bench/stall ./test/harness/device", flags: integration + " -p=1", setup: systemPackages,
		exclusive: true, noRepeat: true, areas: map[string]string{"iscsi": "ThroughAllGateways", "nfs": "NFS"},
	},
	{
		name: "migration", subject: "live migration, fencing and restarts of attached images under QEMU", budget: 5 * time.Minute,
		packages: "./test/integration/migration", flags: integration, setup: []string{"scripts/deps.sh migration"}, exclusive: true,
	},
	{
		name: "libvirt", subject: "the libvirt tutorial with real libvirt, systemd and AppArmor, and the order of a hypervisor's units", budget: 15 * time.Minute,
		packages: "./test/integration/libvirt", flags: integration, exclusive: true,
		setup: []string{"scripts/deps.sh migration", "scripts/deps.sh guests", "scripts/guest.sh", "scripts/libvirt.sh"},
	},
	{
		name: "guests-iscsi", subject: "Linux as an iSCSI initiator, in virtual machines", budget: 8 * time.Minute,
		packages: "./test/integration/guests", flags: integration + " -run=" + initiatorTests, setup: guestImage, exclusive: true,
		areas: map[string]string{"guests": "", "iscsi": ""},
	},
	{
		name: "guests-csi", subject: "the CSI driver under csi-sanity, and its fencing, in virtual machines", budget: 15 * time.Minute,
		packages: "./test/integration/guests", flags: integration + " -run=" + csiTests, setup: append([]string{"scripts/csi-tools.sh"}, guestImage...), exclusive: true,
		areas: map[string]string{"guests": "", "kubernetes": ""},
	},
	{
		name: "guests-knfsd", subject: "the behavior of NFS, compared with knfsd in a virtual machine", budget: 10 * time.Minute,
		packages: "./test/integration/guests", flags: integration + " -run=LikeKnfsd", setup: guestImage, exclusive: true,
		areas: map[string]string{"guests": "", "nfs": ""},
	},
	{
		name: "guests", subject: "Linux as an NFS client, and the remaining tests in virtual machines", budget: 12 * time.Minute,
		packages: "./test/integration/guests", flags: integration + " -skip=LikeKnfsd|" + initiatorTests + "|" + csiTests, setup: guestImage, exclusive: true,
		areas: map[string]string{"nfs": ""},
	},
	{
		name: "tutorials", subject: "the commands of the tutorials, on three empty hosts and a client", budget: 12 * time.Minute,
		packages: "./test/integration/tutorials", flags: integration, setup: append([]string{"scripts/deps.sh tutorials"}, guestImage...), exclusive: true,
		areas: map[string]string{"files": "PostgreSQL", "iscsi": "ISCSI", "nfs": "NFS", "s3": "S3", "smb": "SMB"},
	},
}

// longStages are the suites whose full size takes up to several hours.
var longStages = []stage{
	{
		name: "new-seeds", subject: "simulated clusters with seeds that have not run before", budget: 5 * time.Minute,
		// A seed takes several seconds, so the next run starts after the last seed of this run.
		flags: fmt.Sprintf("-from=%d -totals=$ASHLAR_CACHE/results/simulation.json", time.Now().Unix()),
		short: "-for=4m -shorten=false", long: "-for=2h",
	},
	{
		name: "soak", subject: "all kinds of file operations through two mounts, without a leak", budget: 2 * time.Minute,
		program: "go run ./test/soak -bin=$ASHLAR_BIN", short: "-for=1m", long: "-for=1h", setup: systemPackages,
	},
	{
		name: "crash", subject: "a power loss before every step of the chunk store, the log and the metadata store", budget: 5 * time.Minute,
		packages: "./internal/chunkserver/chunkstore ./internal/master/kv ./internal/master/consensus/... ./internal/master ./internal/chunkserver",
		flags:    "-run=NeverBegunTwice|OldOrNew|Power|Torn", env: "ASHLAR_CRASH_SEEDS=5", longEnv: "ASHLAR_CRASH_SEEDS=50", noRepeat: true,
	},
	{
		name: "store-crash", subject: "the versioned store against its model, with crashes, damage and real power losses", budget: 10 * time.Minute,
		packages: "./internal/chunkserver/store", env: "ASHLAR_CRASH_SEEDS=4", longEnv: "ASHLAR_CRASH_SEEDS=40", setup: systemPackages, noRepeat: true,
	},
	{
		name: "group-rules", subject: "each broken rule of the replication fails a seed, and single failures have no effect", budget: 6 * time.Minute,
		packages: "./test/groupsim", flags: "-run=BrokenRule|SingleFailure|CleanUpgrade -mutants -seeds=2000", noRepeat: true,
	},
	{
		name: "group-upgrade", subject: "new seeds for one placement group that begin with the old store, and import its disks", budget: 4 * time.Minute,
		packages: "./test/groupsim", flags: "-run=TestRandomUpgrades -from=0", short: "-for=3m", long: "-seeds=50000", noRepeat: true,
	},
	{
		name: "takeover", subject: "all takeovers of two and three replicas after a few operations and faults", budget: 3 * time.Minute,
		packages: "./test/model/takeover", short: "-faults=2", long: "-faults=3", noRepeat: true,
	},
	{
		name: "backup-peers", subject: "backups to Ashlar's S3, to SeaweedFS, and from the console to MinIO with a private CA", budget: 3 * time.Minute,
		packages: "./test/integration/s3 ./test/integration/console", flags: integration + " -run=TestBackupsIn -peers", setup: s3Peers,
	},
	{
		name: "backup-scale", subject: "an incremental backup among many files, and streams of random snapshots", budget: 2 * time.Minute,
		packages: "./test/integration/e2e", flags: integration + " -run=IncrementalBackupCosts|EveryReceived", setup: systemPackages,
		short: "-backup-files=5000 -stream-rounds=10", long: "-backup-files=1000000 -stream-rounds=100", noRepeat: true,
	},
	{
		name: "fuzz", subject: "every fuzz target", budget: 15 * time.Minute,
		program: "scripts/fuzz.sh", short: "1s", long: "1m", env: fewerCollections,
	},
	{
		name: "placement-sites", subject: "placement at 144 and 1,000 disks, with random growth and losses", budget: 3 * time.Minute,
		packages: "./internal/master/meta/placement", flags: "-run=LargeSites|RebalancingEnds", short: "-site-seeds=1", long: "-site-seeds=8",
	},
	{
		name: "catalog-scale", subject: "the time and memory to open the catalog of a large disk", budget: time.Minute,
		packages: "./internal/chunkserver/chunkstore", flags: "-run=LargeDiskOpens", short: "-rows=2000000", long: "-rows=50000000",
	},
	{
		name: "master-join", subject: "a master joins under load, with a slow checkpoint", budget: time.Minute,
		packages: "./internal/master/consensus", flags: "-run=TestAMemberJoinsUnderLoad", long: "-full-join",
	},
	{
		name: "chaos", subject: "real processes under random faults", budget: 2 * time.Minute,
		program: chaos, short: "-short -rounds=2", long: "-for=40m", setup: systemPackages, exclusive: true,
	},
	{
		name: "chaos-disks", subject: "nodes on ext4, XFS and btrfs disks that fail, hang and lose power", budget: 3 * time.Minute,
		program: chaos, flags: "-disks -short", short: "-rounds=1", long: "-clusters=4 -for=40m", setup: systemPackages, exclusive: true,
	},
	{
		name: "chaos-iscsi", subject: "random faults while initiators use one image through three gateways", budget: 2 * time.Minute,
		program: chaos, flags: "-iscsi", short: "-short -rounds=2", long: "-for=40m", setup: systemPackages, exclusive: true,
		areas: map[string]string{"iscsi": ""},
	},
	{
		name: "chaos-nfs", subject: "random faults while NFS clients use floating addresses", budget: 2 * time.Minute,
		program: chaos, flags: "-nfs", short: "-short -rounds=2", long: "-silent -for=40m", setup: systemPackages, exclusive: true,
		areas: map[string]string{"nfs": ""},
	},
	{
		name: "guests-long", subject: "virtual machines with cluster file systems, systemd and NFS over TLS, under every fault", budget: 8 * time.Minute,
		packages: "./test/integration/guests", flags: integration, env: "ASHLAR_GUESTS_LONG=1", setup: newerGuest, exclusive: true,
		short: "-run=ShareOCFS2|SystemdHasANode|UsesTLS", long: "-run=Two|FloatingPortal|Systemd|ProgramsOverNFS|Newer",
	},
	{
		name: "guests-nfs3", subject: "system calls and programs over NFS 3, in virtual machines", budget: 3 * time.Minute,
		packages: "./test/integration/guests", flags: integration + " -vers=3", setup: guestImage, exclusive: true,
		short: "-run=CallsOverNFS", long: "-run=OverNFS", longEnv: "ASHLAR_GUESTS_LONG=1", areas: map[string]string{"nfs": ""},
	},
	{
		name: "nfstest", subject: "NetApp's NFS test suite, from a virtual machine", budget: 3 * time.Minute,
		packages: "./test/integration/guests", flags: integration, env: "ASHLAR_GUESTS_LONG=1", setup: newerGuest, exclusive: true,
		short: "-run=TestNFStest/(posix-by-4.2|fcmp)", long: "-run=TestNFStest", areas: map[string]string{"nfs": ""},
	},
	{
		name: "smb-long", subject: "SMB gateway failures, Active Directory and smbtorture", budget: 5 * time.Minute,
		packages: "./test/integration/smb", flags: integration + " -parallel=6", setup: append([]string{"scripts/deps.sh domain"}, newerSamba...), exclusive: true,
		short: "-run=ACopy/power|ACopy/drained|Domain|PreviousVersions", long: "-skip=Speed|HundredThousand", areas: map[string]string{"smb": ""},
	},
	{
		name: "smb-backports", subject: "the Samba of Debian 13's backports on three gateways", budget: 3 * time.Minute,
		packages: "./test/integration/smb", flags: integration + " -samba=backports",
		short: "-short -run=AllHeads", long: "-parallel=6 -skip=Speed|HundredThousand|Smbtorture",
		setup: []string{"scripts/deps.sh domain", "scripts/samba.sh backports"}, exclusive: true, areas: map[string]string{"smb": ""},
	},
}

// benchmarkStages measure performance at their full size. Their short forms show only that they work.
// A stage whose name starts with "bench" has the flag -before.
var benchmarkStages = []stage{
	{
		name: "bench", subject: "a mount, compared with MooseFS, GlusterFS and the previous commit", budget: 5 * time.Minute,
		program: "go run ./test/bench/files -bin=$ASHLAR_BIN", setup: peerSystems, exclusive: true,
		short: "-before=none -reps=1 -size=33554432 -files=200 -small=200 -tree=50 -time=200ms",
	},
	{
		name: "bench-store", subject: "the versioned store, compared with chunkstore", budget: 5 * time.Minute,
		program: "go run ./test/bench/store", setup: systemPackages, exclusive: true, short: "-reps=1 -mib=128 -time=200ms",
	},
	{
		// The setup leaves Ceph out, so that no workflow depends on it. `scripts/deps.sh ceph` installs it.
		name: "bench-images", subject: "images, compared with Ceph if it is installed, and during a scrub and a rebuild", budget: 5 * time.Minute,
		program: "go run ./test/bench/images -bin=$ASHLAR_BIN", setup: peerSystems, exclusive: true,
		short: "-before=none -reps=1 -mib=16 -wide-gib=1 -snapshots=2 -time=200ms",
	},
	{
		name: "bench-tier", subject: "erasure-coded images, compared with replicated ones, and with Ceph if it is installed", budget: 5 * time.Minute,
		program: "go run ./test/bench/images -tier -bin=$ASHLAR_BIN", setup: peerSystems, exclusive: true,
		short: "-before=none -reps=1 -mib=16 -time=200ms",
	},
	{
		name: "bench-iscsi", subject: "iSCSI, compared with tgt", budget: 3 * time.Minute,
		program: "go run ./test/bench/iscsi -bin=$ASHLAR_BIN", setup: peerSystems, exclusive: true,
		short: "-before=none -reps=1 -size=67108864 -time=200ms -takeovers=1",
	},
	{
		name: "bench-nfs", subject: "NFS, compared with Ganesha and knfsd", budget: 2 * time.Minute,
		program: "go run ./test/bench/nfs -bin=$ASHLAR_BIN", setup: peerSystems, exclusive: true,
		short: "-before=none -reps=1 -mib=16 -files=128 -clients=20 -holds=10",
	},
	{
		name: "bench-s3", subject: "S3, compared with MinIO, SeaweedFS and a mount", budget: 2 * time.Minute,
		program: "go run ./test/bench/s3 -bin=$ASHLAR_BIN", setup: s3Peers, exclusive: true,
		short: "-before=none -reps=1 -phases=large,small -mib=64 -small=200",
	},
	{
		name: "bench-backup", subject: "backups and restores, compared with restic", budget: 2 * time.Minute,
		program: "go run ./test/bench/backup -bin=$ASHLAR_BIN", setup: peerSystems, exclusive: true,
		short: "-before=none -reps=1 -increments=2 -files=1000 -mib=64",
	},
	{
		name: "bench-smb", subject: "SMB, compared with Samba on a local disk, and its failover times", budget: 2 * time.Minute,
		packages: "./test/integration/smb", flags: integration, setup: systemPackages, exclusive: true,
		short: "-run=SpeedOfSmall -before=none -reps=1 -files=50", long: "-run=Speed|HundredThousand|ACopy/power|ACopy/moved|ACopy/drained",
	},
	{
		name: "knfsd-speed", subject: "NFS, compared with knfsd in a virtual machine", budget: 6 * time.Minute,
		program: "go test ./test/integration/guests", flags: integration + " -v -run=^$ -bench=Knfsd -benchtime=1x", setup: guestImage, exclusive: true,
	},
	{
		name: "scale-speed", subject: "metadata operations with 10 million inodes and 64 clients", budget: 4 * time.Minute,
		program: "go run ./test/bench/scale -bin=$ASHLAR_BIN", exclusive: true,
		short: "-run=restart,snapshot,usage,commit,serial,creates,nodes -files=20000 -creates=5000 -commits=200 -rounds=1",
	},
	{
		name: "scale-metadata", subject: "a master on a generated store of 100 million inodes", budget: 2 * time.Minute,
		program: "go run ./test/bench/scale -run=inodes", short: "-inodes=500000", long: "-inodes=100000000", exclusive: true,
	},
	{
		name: "stall", subject: "failover times on a mount when a node is killed, paused or unreachable", budget: 4 * time.Minute,
		program: "go run ./test/bench/stall -bin=$ASHLAR_BIN", short: "-runs=1 -away=5s -fill=64", setup: systemPackages, exclusive: true,
	},
	{
		name: "stall-nfs", subject: "failover times for a Linux NFS client that holds a lock", budget: 3 * time.Minute,
		packages: "./test/integration/guests", flags: integration + " -run=StallsOfNFS", short: "-short -moves=8", long: "-moves=200", setup: guestImage, exclusive: true,
	},
}

// raceStage returns a stage that runs some packages under the race detector. One stage for all packages
// would take too long.
func raceStage(part, packages string) stage {
	return stage{
		name: "race-" + part, subject: "a part of the package tests under the race detector", budget: 12 * time.Minute,
		packages: packages, flags: "-race -parallel=4", short: "-short -skip=^TestScriptsWith|^TestMemoryDoesNotGrow", env: "CGO_ENABLED=1 " + fewerCollections,
		exclusive: true, areas: map[string]string{"race": ""},
	}
}

// cannotMount returns why the tests cannot mount a volume here, or "" if they can.
func cannotMount() string {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return "this machine has no /dev/fuse"
	}
	if os.Geteuid() != 0 {
		return "needs root, to mount a volume and set the owners of files"
	}
	return ""
}
