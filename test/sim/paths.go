package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// gatewayName is what the machine of a gateway is called.
func gatewayName(conf *Config, n int) string {
	if conf.Apart {
		return fmt.Sprintf("g%d", n+1)
	}
	return fmt.Sprintf("n%d", n+1)
}

// lostPaths draws faults of gateways: ends, sleeps and cuts, some of them while
// another takes over or the leader changes. Half of them are over before the gateway's
// lease is: what it had then goes on.
func lostPaths(conf Config, length time.Duration) (out Schedule) {
	if conf.Initiators == 0 {
		return nil
	}
	rng := rand.New(rand.NewPCG(conf.Seed, 19))
	kinds := []string{kill, kill, caught, caught, caught, unseen, deaf, deaf, deaf, adrift, adrift, isolate}
	for range 3 + rng.IntN(5) {
		f := Fault{
			At:   time.Duration(rng.Int64N(int64(length))).Round(time.Millisecond),
			For:  (200*time.Millisecond + time.Duration(rng.Int64N(int64([]time.Duration{2 * time.Second, 7 * time.Second}[rng.IntN(2)])))).Round(time.Millisecond),
			Kind: kinds[rng.IntN(len(kinds))], Who: gatewayName(&conf, rng.IntN(conf.Gateways)),
		}
		if f.Kind == deaf {
			f.Arg = fmt.Sprintf("i%d", 1+rng.IntN(conf.Initiators))
		}
		out = append(out, f)
		switch rng.IntN(4) {
		case 0: // another takes over, and is lost
			f.Who = gatewayName(&conf, rng.IntN(conf.Gateways))
		case 1: // the leader changes while one takes over
			f.Who = "leader"
		default:
			continue
		}
		f.At += time.Duration(rng.Int64N(int64(5 * time.Second))).Round(time.Millisecond)
		f.Kind, f.Arg = []string{kill, pause, isolate}[rng.IntN(3)], ""
		out = append(out, f)
	}
	return out
}

// sides returns the names of all who use gateways, and of all that a gateway needs of the
// cluster.
func (r *run) sides() (initiators, cluster []string) {
	r.everyOutsider(func(k *client) { initiators = append(initiators, k.name) })
	for _, m := range r.c.machines {
		cluster = append(cluster, m.name)
	}
	return initiators, cluster
}
