package main

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// networkTargets are the least ratios to MooseFS over the network.
var networkTargets = map[string]float64{
	"seq_write": 1.2, "seq_read_cold": 1.5,
	"randread_4k_1t_direct": 1.05, "randread_4k_16t_direct": 3,
	"randwrite_4k_1t_fdatasync": 2.5,
	"create_1t":                 9, "tar_x": 9,
	"small_write_1t": 10, "small_write_8t": 4,
}

// bars are the targets on one machine: the least ratios to MooseFS, GlusterFS, a FUSE mount that
// does nothing, and a local directory. A zero means no target.
var bars = []struct {
	figure                        string
	moosefs, gluster, fuse, local float64
}{
	{"seq_write", 1.5, 1, 0.8, 0}, {"seq_read_cold", 1.2, 1, 0.5, 0}, {"mount_cpu_per_gib_read", 1, 0, 0, 0},
	{"randread_4k_1t_cold", 1.5, 1, 0, 0}, {"randread_4k_16t_cold", 2.5, 1, 0, 0},
	{"randread_4k_1t_direct", 1.5, 1, 0, 0}, {"randread_4k_16t_direct", 2.5, 1, 0, 0},
	{"randwrite_4k_1t_fdatasync", 1.2, 1, 0, 0}, {"randwrite_4k_16t_fdatasync", 1.2, 1, 0, 0}, {"randwrite_4k_16t", 1.5, 1, 0, 0},
	{"create_1t", 1.5, 5, 1, 0}, {"create_8t", 2, 5, 1, 0}, {"rename_1t", 1.5, 1, 0, 0}, {"unlink_1t", 1.5, 1, 0, 0}, {"unlink_8t", 1.5, 1, 0, 0},
	{"stat_1t_cold", 1, 1, 1, 0}, {"stat_8t_cold", 1, 1, 1, 0}, {"stat_1t_warm", 20, 1, 1, 0},
	{"ls_l_cold", 2, 1, 0, 0}, {"ls_l_warm", 3, 1, 0, 0},
	{"small_write_1t", 2, 5, 0.6, 0}, {"small_write_8t", 2, 5, 0.6, 0},
	{"small_read_1t_cold", 1.5, 5, 0, 0}, {"small_read_8t_cold", 1.5, 5, 0, 0}, {"small_read_1t_warm", 1, 5, 0, 0},
	{"tar_x", 3, 1, 0, 0}, {"find_cold", 1, 1, 0, 0}, {"grep_cold", 2, 1, 0, 0}, {"rm_rf", 1.5, 1, 0, 0},
	{"cp_a", 0, 0, 0, 0.1}, {"cp_al", 0, 0, 0, 0.1}, {"same_size", 0, 0, 0, 0.1},
	{"sqlite_select", 0, 0, 0, 0.1}, {"sqlite_update", 0, 0, 0, 0.1}, {"pgbench_4c", 0, 0, 0, 0.5},
}

// limits are the most that Ashlar may take, in microseconds. A lock of a local file asks nobody: it is
// no measure for one of which others learn.
var limits = []figures.Limit{{Figure: "lock_unlock", Subject: self, Most: 700}, {Figure: "sqlite_select", Subject: self, Most: 100}}

// keepAll is how many times as long a copy may take that keeps owners, times and lists of access.
const keepAll = 2

// memoryBar is the most that a mount may hold in memory, in MiB.
const memoryBar = 256

// missed returns the targets that were not reached.
func missed(r *figures.Results, oneMachine bool) []string {
	memory := r.Exceeded([]figures.Limit{{Figure: memoryFigure, Subject: self, Most: memoryBar}})
	var all []figures.Bar
	add := func(figure, peer string, least float64) {
		all = append(all, figures.Bar{Figure: figure, Pair: figures.Pair{Subject: self, Other: peer}, Least: least})
	}
	if !oneMachine {
		for figure, least := range networkTargets {
			add(figure, "moosefs", least)
		}
		return append(r.Missed(all), memory...)
	}
	for _, b := range bars {
		all = append(all, trustBars(b.figure)...)
		for peer, least := range map[string]float64{"moosefs": b.moosefs, "gluster": b.gluster, passthroughWord: b.fuse, "local": b.local} {
			add(b.figure, peer, least)
		}
	}
	out := slices.Concat(r.Missed(all), r.Exceeded(limits), memory)
	if a, p := r.Values("cp_a", self), r.Values("cp_r", self); len(a) > 0 && figures.Median(a) > keepAll*figures.Median(p) {
		out = append(out, fmt.Sprintf("cp_a: %.0f us, want at most %d times cp_r, %.0f us", figures.Median(a), keepAll, figures.Median(p)))
	}
	return out
}
