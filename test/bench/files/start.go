package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/ashlarfs/ashlar/test/bench/network"
	"github.com/ashlarfs/ashlar/test/harness"
)

const serverCount = 3

var targetNames = []string{"local", passthroughWord, self, unencrypted, snapshots, "moosefs", "gluster"}

// newTarget prepares a target and its servers. It returns nil for a peer that is not installed.
func newTarget(ctx context.Context, o *options, name string, subnet int) (target, error) {
	root := filepath.Join(o.dir, name)
	switch {
	case name == "local":
		return &local{root}, nil
	case name == passthroughWord:
		return &passthrough{root: root}, nil
	case name == "moosefs" && !installed("MooseFS", moosefsPrograms), name == "gluster" && !installed("GlusterFS", glusterPrograms):
		return nil, nil
	}
	var servers []*harness.Host
	var err error
	if !o.oneMachine {
		servers, err = remoteServers(ctx, o, name, subnet)
	} else if name == "moosefs" || name == "gluster" {
		servers, err = localServers(root, subnet)
	}
	switch {
	case err != nil:
		return nil, err
	case name == "moosefs":
		return &moosefs{root: root, servers: servers}, nil
	case name == "gluster" && o.oneMachine: // A machine can run only one glusterd.
		return &gluster{root: root, servers: servers[:1]}, nil
	case name == "gluster":
		return &gluster{root: root, servers: servers}, nil
	case name == snapshots:
		return &snapshotTarget{ashlarTarget: ashlarTarget{column: name, bin: o.bin, root: root, servers: servers}, interval: o.snapshotEvery}, nil
	case name == previous:
		return &ashlarTarget{column: name, bin: o.before, root: root, servers: servers}, nil
	}
	return &ashlarTarget{column: name, bin: o.bin, root: root, servers: servers}, nil
}

// remoteServers returns servers behind a switch, and prints the round trip to them.
func remoteServers(ctx context.Context, o *options, name string, subnet int) ([]*harness.Host, error) {
	servers, err := network.New(filepath.Join(o.dir, name), subnet, serverCount, o.delay)
	if err != nil {
		return nil, err
	}
	roundTrip, err := servers.RoundTrip(ctx)
	if err != nil {
		return nil, err
	}
	fmt.Printf("The round trip to the servers of %s takes %.2f ms.\n", name, roundTrip.Seconds()*1000)
	if name == self && slices.Contains(o.phases, "rand") {
		for _, threads := range []int{1, threadsMax} {
			rate, err := servers.FetchRate(threads, blockSize, o.run)
			if err != nil {
				return nil, err
			}
			fmt.Printf("Plain TCP fetches %.0f blocks of 4 KiB per second from them, with %d at once.\n", rate, threads)
		}
	}
	return servers.Servers, nil
}

// localServers returns servers that share the client's loopback interface. Their addresses are not
// in 127.0.0.0/8, which MooseFS and GlusterFS refuse.
func localServers(root string, subnet int) (servers []*harness.Host, err error) {
	for i := 1; i <= serverCount; i++ {
		h := &harness.Host{Dir: filepath.Join(root, fmt.Sprint("n", i)), IP: network.Address(subnet, i), PrivatePIDs: true}
		if err := harness.ExecLines("ip address add " + h.IP + "/32 dev lo"); err != nil {
			return nil, err
		}
		servers = append(servers, h)
	}
	return servers, nil
}

// installed tells whether a peer's programs are there, and says so if not.
func installed(peer string, programs []string) bool {
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			fmt.Fprintf(os.Stderr, "bench: %s is not installed; leaving it out (scripts/deps.sh peers installs it)\n", peer)
			return false
		}
	}
	return true
}
