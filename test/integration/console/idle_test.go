//go:build integration

package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// beforeConsole is the last commit without a console, metrics, alerts and TLS.
const beforeConsole = "5142a94"

// BenchmarkIdleNode runs two idle clusters side by side for a minute: this one, of which every
// node is scraped at all paths every 15 s, and that of beforeConsole. The bars are for the difference.
func BenchmarkIdleNode(b *testing.B) {
	const scrapes, every = 4, 15 * time.Second
	bin, err := released.Binary(b.Context(), beforeConsole)
	if err != nil {
		b.Fatal(err)
	}
	old, err := harness.Start(b.Context(), bin, b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	defer old.Stop()
	c := start(b)
	mean := func(of *harness.Cluster, figure func(pid int) float64) (sum float64) {
		for _, node := range threeNodes {
			pid, err := of.PID(node)
			if err != nil {
				b.Fatal(err)
			}
			sum += figure(pid)
		}
		return sum / float64(len(threeNodes))
	}
	cpu, cpuOld, began := mean(c.Cluster, harness.CPU), mean(old, harness.CPU), time.Now()
	for range scrapes {
		for _, node := range threeNodes {
			for _, path := range []string{"/metrics", "/metrics/cluster", "/metrics/clients", "/"} {
				if body, status := c.get(node, path); status != http.StatusOK {
					b.Fatal(path, status, body)
				}
			}
		}
		harness.Elapse(b.Context(), every)
	}
	percent := 100 / time.Since(began).Seconds()
	cpu, cpuOld = (mean(c.Cluster, harness.CPU)-cpu)*percent, (mean(old, harness.CPU)-cpuOld)*percent
	memory, memoryOld := mean(c.Cluster, harness.Memory), mean(old, harness.Memory)
	b.Logf("a node takes %.2f %% of a core and at most %.1f MiB; before, %.2f %% and %.1f MiB", cpu, memory, cpuOld, memoryOld)
	if cpu-cpuOld >= 1 || memory-memoryOld >= 30 {
		b.Error("the bars are 1 % and 30 MiB more")
	}
}
