//go:build integration

package applications

import (
	"os"
	"testing"
)

// all is whether every program is run, or those that `make test-full` runs.
var all = os.Getenv("ASHLAR_APPLICATIONS") == "all"

// programs is what there is to run. With always every `make test-full` runs it.
var programs = []struct {
	name   string
	always bool
	try    func(*testing.T, *cluster, string)
}{
	{"git", true, script},
	{"sqlite", true, script},
	{"sqlite-wal", true, script},
	{"maildir", true, script},
	{"rsync", true, script},
	{"overlay", true, script},
	{"tar", false, script},
	{"npm", false, script},
	{"ccache", false, script},
	{"qemu", false, script},
	{"nginx", false, script},
	{"samba", false, script},
	{"postgresql", false, postgresql.outlives},
	{"mariadb", false, mariadb.outlives},
}

// TestApplications runs them on one cluster, of which nodes are killed all the time.
func TestApplications(t *testing.T) {
	c := start(t)
	c.killInTurn(t)
	for _, p := range programs {
		if !all && !p.always {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			t.Parallel() // they wait most of the time
			p.try(t, c, p.name)
		})
	}
}
