package sim

import (
	"fmt"
	"slices"
	"time"
)

// absentTimeout is how long data may be unavailable after a start without one machine.
const absentTimeout = time.Minute

// terminate stops the process as a service manager does: it asks for a clean stop, and kills
// the process if that takes too long. Other faults may hit the process meanwhile.
func (r *run) terminate(m *Machine) {
	p := m.proc
	if p == nil {
		return
	}
	if !p.stopping {
		p.stopping = true
		r.c.trace.add("terminate %s", m.name)
		old := setNode(p.node)
		go func() {
			if <-p.ready; p.err == nil {
				gatewayErr, err := p.stopGateway(), p.stop()
				exUncleanStop.applies(gatewayErr != nil || err != nil)
				r.c.trace.add("stopped %s: %v %v", m.name, gatewayErr, err)
			}
			p.stopped = true
		}()
		setNode(old)
	}
	for end := time.Now().Add(stopTimeout + gatewayStop); m.proc == p && !p.stopped && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	if m.proc == p {
		exUncleanStop.applies(!p.stopped)
		m.kill()
	}
}

// shuffled returns the machines in an order that follows from a fault.
func (r *run) shuffled(f Fault) []*Machine {
	ms := slices.Clone(r.c.machines)
	newRand(r.c.conf.Seed, f.String()).Shuffle(len(ms), func(i, j int) { ms[i], ms[j] = ms[j], ms[i] })
	return ms
}

// others returns all machines but one.
func (r *run) others(but *Machine) []*Machine {
	return slices.DeleteFunc(slices.Clone(r.c.machines), func(m *Machine) bool { return m == but })
}

// shutdownOrder is like shuffled, but mostly the victim stops last. The others then depend on it most.
func (r *run) shutdownOrder(f Fault, victim *Machine) []*Machine {
	ms := r.shuffled(f)
	if newRand(r.c.conf.Seed, f.Kind).IntN(3) > 0 {
		i, last := slices.Index(ms, victim), len(ms)-1
		ms[i], ms[last] = ms[last], ms[i]
	}
	return ms
}

// restartInTurn stops and starts one machine after the other.
func (r *run) restartInTurn(ms []*Machine, down time.Duration) {
	for _, m := range ms {
		r.terminate(m)
		time.Sleep(down)
		m.start()
		time.Sleep(down)
	}
}

// shutDown stops the machines one after the other.
func (r *run) shutDown(ms []*Machine, gap time.Duration) {
	for _, m := range ms {
		r.terminate(m)
		time.Sleep(gap)
	}
}

func startAll(ms []*Machine) {
	for _, m := range ms {
		m.start()
	}
}

// startAndWait starts the machines, and waits for at least the given time. It then waits until none is
// still starting. A node accepts requests only after it has opened its disks, which takes long on hard disks.
func startAndWait(ms []*Machine, least time.Duration) error {
	startAll(ms)
	time.Sleep(least)
	return eventually(repairTimeout, func() error {
		for _, m := range ms {
			if m.proc == nil {
				continue
			}
			select {
			case <-m.proc.ready:
			default:
				return fmt.Errorf("%s has not started after %v", m.name, repairTimeout)
			}
		}
		return nil
	})
}

// withoutOne shuts the idle cluster down and starts all machines but one. All data must be
// readable without that machine. Only then does it return, for the remaining checks.
func (r *run) withoutOne(f Fault, gone *Machine) error {
	r.shutDown(r.shutdownOrder(f, gone), f.For)
	startAll(r.others(gone))
	if err := eventually(absentTimeout, r.readItems); err != nil {
		return fmt.Errorf("after a clean shutdown, without %s: %w", gone.name, err)
	}
	gone.start()
	return nil
}
