package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// A stage is one run of go test.
type stage struct {
	name    string
	subject string
	budget  time.Duration // the expected time on two idle cores

	packages []string // arguments of go test
	run      string   // its -run pattern
	simulate []string // arguments of scripts/sim.sh, instead of packages

	areas       map[string]string // the -run pattern for each area that selects this stage; empty for all its tests
	setup       []string          // shell commands that install what the stage needs
	exclusive   bool              // no other stage runs at the same time
	unavailable func() string     // returns why this machine cannot run the stage
}

// hangTimeout is the time after which a package counts as hung. It is several times the longest
// budget, so that a busy machine does not reach it.
const hangTimeout = 30 * time.Minute

var (
	systemPackages = []string{"scripts/deps.sh"}
	s3Clients      = []string{"scripts/deps.sh s3"}
	guestImage     = []string{"scripts/deps.sh guests", "scripts/guest.sh"}
	newerSamba     = []string{"scripts/deps.sh", "scripts/samba.sh"}
)

// mountedTests are the end-to-end tests that `make test` runs.
const mountedTests = "^Test(FilesSurviveWhateverIsKilled|CoherenceOutlivesLeaderAndMount|LocksOutliveTheLeaderAndNotTheirMount)$"

// quickStages are the stages of `make test`.
var quickStages = []stage{
	{
		name: "unit", subject: "all packages, the command scripts and the repository's rules", budget: 7 * time.Minute,
		packages: []string{"-parallel=4", "./..."}, // most tests wait
	},
	{
		name: "mounted", subject: "a mounted volume while nodes are killed", budget: 3 * time.Minute,
		packages: integration("./test/integration/e2e"), run: mountedTests, unavailable: cannotMount,
	},
	{
		name: "sim", subject: "30 simulated clusters under faults", budget: 5 * time.Minute,
		simulate: []string{"-from", "1", "-runs", "30"},
	},
}

// fullStages are the stages of `make test-full`. Stages that mostly wait alternate with stages that
// keep a processor busy.
var fullStages = []stage{
	{
		name: "e2e", subject: "mounts, images and gateways while nodes are killed", budget: 8 * time.Minute,
		packages: integration("./test/integration/e2e"), setup: systemPackages,
		areas: map[string]string{"files": "", "iscsi": "Gateway|Target", "nfs": "NFS|Export"},
	},
	{
		name: "initiator", subject: "the conformance suite of libiscsi against two gateways", budget: 4 * time.Minute,
		packages: integration("-parallel=4", "./test/integration/initiator"), setup: systemPackages,
		areas: map[string]string{"iscsi": ""},
	},
	{
		name: "peers", subject: "the tests and command scripts that use libiscsi, QEMU, libnbd and Samba", budget: 3 * time.Minute,
		packages: []string{"./internal/cli", "./internal/gateway/iscsi", "./internal/gateway/nbd", "./internal/gateway/smb/smbconf", "./internal/sys/diskimage"},
		setup:    systemPackages, areas: map[string]string{"iscsi": "", "smb": ""},
	},
	{
		name: "released", subject: "stored clusters, commands and Go packages of released commits", budget: 5 * time.Minute,
		packages: integration("./test/released"), setup: systemPackages,
	},
	{
		name: "trust", subject: "keys, tokens and encryption", budget: 3 * time.Minute,
		packages: integration("./test/integration/trust"), setup: systemPackages,
	},
	{
		name: "damage", subject: "damage to each structure of each kind of file on one node", budget: 3 * time.Minute,
		packages: integration("./test/damage"),
	},
	{
		name: "console", subject: "the console in Chromium, metrics and alerts", budget: 4 * time.Minute,
		packages: integration("./test/integration/console"), setup: systemPackages,
	},
	{
		name: "posix", subject: "every file system call, compared with the local file system", budget: 2 * time.Minute,
		packages: integration("./test/integration/posix"), setup: systemPackages, areas: map[string]string{"files": ""},
	},
	{
		name: "applications", subject: "git, SQLite, rsync and others on a mount while nodes are killed", budget: 2 * time.Minute,
		packages: integration("-parallel=4", "./test/integration/applications"), setup: []string{"scripts/deps.sh postgresql"},
		areas: map[string]string{"files": ""},
	},
	{
		name: "operations", subject: "administrators' procedures and the advice of status, on separate machines", budget: 8 * time.Minute,
		packages: integration("-parallel=3", "./test/integration/operations"), setup: systemPackages,
	},
	{
		name: "portable", subject: "the client's code for macOS and Windows, on Linux", budget: time.Minute,
		packages: []string{"-tags=portable", "./internal/sys/vfs", "./internal/sys/socket", "./internal/transport/...", "./internal/config"},
	},
	{
		name: "scale", subject: "the memory and checkpoints of a large metadata store", budget: 2 * time.Minute,
		packages: integration("./test/bench/scale"),
	},
	{
		name: "determinism", subject: "each of 10 simulation seeds gives the same run twice", budget: 2 * time.Minute,
		simulate: []string{"-same"},
	},
	{
		name: "address", subject: "floating addresses on hosts that are network namespaces", budget: 3 * time.Minute,
		packages: integration("./test/integration/address"), setup: systemPackages, exclusive: true,
	},
	{
		name: "hard-disks", subject: "the cost of long jobs, rebuilds and rebalancing on modelled hard disks", budget: 2 * time.Minute,
		simulate: []string{"-scale", "small"}, exclusive: true, // another simulation would rebuild the same binary
	},
	{
		name: "smb", subject: "Samba and CTDB on three gateways, and an update of Samba", budget: 4 * time.Minute,
		packages: integration("-short", "-skip=NodeNumbers", "./test/integration/smb"), setup: newerSamba, exclusive: true,
	},
	{
		name: "smb-debian13", subject: "the Samba of Debian 13 on three gateways", budget: 3 * time.Minute,
		packages: integration("-short", "-skip=SambaIsUpdated", "./test/integration/smb", "-samba=debian13"), setup: newerSamba, exclusive: true,
		areas: map[string]string{"smb": ""},
	},
	{
		name: "s3", subject: "real S3 clients while gateways are killed, and objects as files", budget: 4 * time.Minute,
		packages: integration("./test/integration/s3"), setup: s3Clients, exclusive: true,
	},
	{
		name: "faults", subject: "real processes under faults of processes, networks, disks and clocks", budget: 5 * time.Minute,
		packages: integration("-p=1", "./test/chaos", "./test/bench/stall", "./test/harness/device"), setup: systemPackages, exclusive: true,
		areas: map[string]string{"iscsi": "ThroughAllGateways", "nfs": "NFS"},
	},
	{
		name: "guests", subject: "Linux as an iSCSI initiator and NFS client, in virtual machines", budget: 12 * time.Minute,
		packages: integration("./test/integration/guests"), setup: guestImage, exclusive: true,
		areas: map[string]string{"iscsi": "Initiator|Multipath|SCSI", "nfs": "NFS|Kernel|Libnfs"},
	},
	{
		name: "tutorials", subject: "the commands of the tutorials, on three empty hosts and a client", budget: 4 * time.Minute,
		packages: integration("./test/integration/tutorials"), setup: append([]string{"scripts/deps.sh tutorials"}, guestImage...), exclusive: true,
		areas: map[string]string{"files": "PostgreSQL", "iscsi": "ISCSI", "nfs": "NFS", "s3": "S3", "smb": "SMB"},
	},
}

func integration(args ...string) []string { return append([]string{"-tags=integration"}, args...) }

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

// commandLine returns a command that runs the stage and prints the events of go test -json.
func (s stage) commandLine() []string {
	if s.simulate != nil {
		return append([]string{"go", "tool", "test2json", "-p", "test/sim", "scripts/sim.sh"}, s.simulate...)
	}
	// `make check` runs go vet.
	return append([]string{"go", "test", "-json", "-count=1", "-vet=off", "-timeout=" + hangTimeout.String(), "-run=" + s.run}, s.packages...)
}

// selectStages returns the stages that have one of the names or belong to an area with one of
// them. Without names it returns all stages.
func selectStages(tier []stage, names []string) ([]stage, error) {
	if len(names) == 0 {
		return tier, nil
	}
	known := map[string]bool{}
	var selected []stage
	for _, s := range tier {
		known[s.name] = true
		var patterns []string
		for area, pattern := range s.areas {
			if known[area] = true; slices.Contains(names, area) {
				patterns = append(patterns, pattern)
			}
		}
		switch {
		case slices.Contains(names, s.name) || slices.Contains(patterns, ""):
			selected = append(selected, s)
		case len(patterns) > 0:
			slices.Sort(patterns)
			s.run = strings.Join(patterns, "|")
			selected = append(selected, s)
		}
	}
	for _, name := range names {
		if !known[name] {
			return nil, fmt.Errorf("unknown stage or area %q; choose from %s", name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
	}
	return selected, nil
}

func listStages(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, tier := range []struct {
		command string
		stages  []stage
	}{{"make test STAGE=", quickStages}, {"make test-full AREA=", fullStages}} {
		fmt.Fprintf(w, "%s\tareas\tbudget\ttests\n", tier.command)
		for _, s := range tier.stages {
			fmt.Fprintf(w, "  %s\t%s\t%s\t%s\n", s.name, strings.Join(slices.Sorted(maps.Keys(s.areas)), " "), s.budget, s.subject)
		}
	}
	w.Flush()
}
