package dns

import (
	"context"
	"fmt"
	"os"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

const (
	// loadLooks is over how many looks, lookEvery apart, load is taken.
	loadLooks = 60
	// loadStep is by how many percent it has to change until that is said.
	loadStep = 10
)

// ticks is what processors have done since the machine started.
type ticks struct{ busy, all int64 }

// parseTicks reads the first line of /proc/stat (proc_stat(5)).
func parseTicks(stat string) (ticks, error) {
	var user, nice, system, idle, iowait, irq, softirq, steal int64
	_, err := fmt.Sscanf(stat, "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal)
	busy := user + nice + system + irq + softirq + steal
	return ticks{busy, busy + idle + iowait}, err
}

// load is how busy this machine is.
type load struct {
	looks []ticks
	said  *int // nil until something was
}

// note takes a look in, and returns the load and whether it is worth saying.
func (l *load) note(now ticks) (percent int, news bool) {
	l.looks = append(l.looks[max(0, len(l.looks)-loadLooks):], now)
	first := l.looks[0]
	if now.all <= first.all {
		return 0, false
	}
	percent = int(min(100, 100*(now.busy-first.busy)/(now.all-first.all)))
	return percent, l.said == nil || max(percent-*l.said, *l.said-percent) >= loadStep
}

// report tells whoever answers how busy this machine is.
func (l *load) report(ctx context.Context, docs ashlar.DocumentStore, gateway string) error {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return err
	}
	now, err := parseTicks(string(stat))
	if err != nil {
		return err
	}
	if percent, news := l.note(now); news {
		if err = state.SetGatewayLoad(ctx, docs, gateway, percent); err == nil {
			l.said = &percent
		}
	}
	return err
}
