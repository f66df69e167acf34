package siteconfig

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// These methods adapt an exported file to another cluster. They return a sentence for each adaptation.

// FitPools reduces the pools and tiers that the disks of a cluster cannot hold, counting the labels that the file gives them.
func (f *File) FitPools(st *report.Status) (notes []string) {
	disks := slices.DeleteFunc(slices.Clone(st.Disks), func(d report.DiskStatus) bool { return d.State != "ok" })
	for _, raw := range f.items[diskKind.name] {
		want, _ := diskKind.decode(raw, nil) // Parse has checked the item
		if i := slices.IndexFunc(disks, func(d report.DiskStatus) bool { return d.Node == want.Node && d.Path == want.Path }); i >= 0 {
			disks[i].Labels = want.Labels
		}
	}
	racked := slices.Clone(st.Nodes) // nodes without a rack may all be in one
	for i := range racked {
		racked[i].Rack = cmp.Or(racked[i].Rack, "unknown rack")
	}
	for _, raw := range f.items[poolKind.name] {
		p, _ := poolKind.decode(raw, nil)
		if len(p.Labels) > 0 && countDomains(p, disks, st.Nodes) == 0 {
			notes = append(notes, fmt.Sprintf("pool %s uses all disks, because none has the labels %q", p.Name, p.Labels))
			p.Labels = nil
			delete(raw, "labels")
		}
		if p.Domain == ashlar.DomainRack.String() && countDomains(p, disks, racked) < int(p.Replicas) {
			notes = append(notes, fmt.Sprintf("pool %s spreads its replicas over nodes, because there are too few racks", p.Name))
			p.Domain = ashlar.DomainNode.String()
			raw["domain"] = p.Domain
		}
		if n := max(countDomains(p, disks, st.Nodes), 1); n < int(p.Replicas) {
			notes = append(notes, fmt.Sprintf("pool %s gets %d of %d replicas, because there are too few %ss", p.Name, n, p.Replicas, p.Domain))
			raw["replicas"], raw["write_min"] = int64(n), int64(p.redundancy().WithReplicas(uint8(n)).WriteMin)
			p.Replicas = uint8(n)
		}
		notes = append(notes, f.fitTier(p, disks, st.Nodes)...)
	}
	return notes
}

// countDomains returns the number of failure domains that have a disk for a pool.
func countDomains(p *pool, disks []report.DiskStatus, nodes []report.NodeStatus) int {
	return len(disksByDomain(p, disks, nodes))
}

// disksByDomain counts a pool's disks in each failure domain.
func disksByDomain(p *pool, disks []report.DiskStatus, nodes []report.NodeStatus) map[string]int {
	racks := map[string]string{}
	for _, n := range nodes {
		racks[n.Name] = n.Rack
	}
	domains := map[string]int{}
	for _, d := range disks {
		if slices.ContainsFunc(p.Labels, func(label string) bool { return !slices.Contains(d.Labels, label) }) {
			continue
		}
		switch p.Domain {
		case ashlar.DomainDisk.String():
			domains[fmt.Sprint(d.ID)]++
		case ashlar.DomainRack.String():
			domains[cmp.Or(racks[d.Node], "node "+d.Node)]++ // a node without a rack is a failure domain of its own
		default:
			domains[d.Node]++
		}
	}
	return domains
}

// FitJobs removes the unknown nodes from the backup jobs. A job that has no node left gets the replacements.
// Without these, a job with an S3 store may run on any node, and one with a directory stays invalid.
func (f *File) FitJobs(known, replacements []string) (notes []string) {
	for _, raw := range f.items[jobKind.name] {
		j, _ := jobKind.decode(raw, nil) // Parse has checked the item
		nodes := slices.DeleteFunc(slices.Clone(j.Nodes), func(n string) bool { return !slices.Contains(known, n) })
		if len(nodes) == len(j.Nodes) {
			continue
		}
		if len(nodes) == 0 {
			nodes = replacements
		}
		if len(nodes) == 0 && !j.IsS3() {
			notes = append(notes, fmt.Sprintf("backup job %s needs --node: name the node that now has %s", j.Name, j.Location))
			continue
		}
		notes = append(notes, fmt.Sprintf("backup job %s runs on %s instead of %s", j.Name, cmp.Or(strings.Join(nodes, ", "), "any node"), strings.Join(j.Nodes, ", ")))
		raw["nodes"] = convert(nodes, func(n *string) any { return *n })
	}
	return notes
}
