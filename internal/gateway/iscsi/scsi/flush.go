package scsi

import (
	"errors"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar/internal/volume/intent"
	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// lossInitiatorsMax bounds the memory of lossReports. An initiator that it forgets gets an extra error.
const lossInitiatorsMax = 4096

// lossReports passes a loss of unsynced writes, which the device reports once, to every host that may
// have made those writes.
//
// A host that has restarted must not get the error, or it would fail to boot after a power loss of the
// whole site. SCSI has no sign of a restart. But a host reads the mode pages when it attaches a disk, and
// not when it only reconnects.
type lossReports struct {
	mu     sync.Mutex
	losses int
	// excused has the number of losses that need no report, by initiator port or host name.
	excused map[string]int
}

// reset is called when the device has arrived from another gateway.
func (r *lossReports) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.losses, r.excused = 0, nil
}

// excuse needs r.mu.
func (r *lossReports) excuse(name string) {
	if r.excused == nil || len(r.excused) >= lossInitiatorsMax {
		r.excused = map[string]int{}
	}
	r.excused[name] = r.losses
}

// attached notes that an initiator port has read the mode pages.
func (r *lossReports) attached(port string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.excuse(port)
}

// add counts a loss. An inherited loss predates all commands that this gateway has executed.
func (r *lossReports) add(inherited bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.losses++; inherited {
		for name := range r.excused {
			r.excused[name]++
		}
	}
}

// take reports whether the flush of an initiator port must fail. It is true once for each host.
func (r *lossReports) take(port string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.losses == 0 {
		return false
	}
	host, _, _ := strings.Cut(port, ",")
	due := max(r.excused[port], r.excused[host]) < r.losses
	if due { // several QEMU processes may share one name, so an excused port does not excuse its host
		r.excuse(host)
	}
	return due
}

// flush syncs the device.
func (t *Task) flush() *fault {
	u := t.unit
	select {
	case u.flushing <- struct{}{}:
		defer func() { <-u.flushing }()
	case <-t.ctx.Done():
		return faultAborted
	}
	err := t.medium.dev.Sync(t.ctx)
	if errors.Is(err, object.ErrUnsyncedLost) {
		u.lossReports.add(errors.Is(err, intent.ErrInherited))
		err = t.ctx.Err() // an aborted command cannot carry the report
	}
	if err == nil && u.lossReports.take(t.nexus.id.Initiator) {
		// Linux repeats a command after MEDIUM ERROR, and the second flush would succeed.
		return check(keyHardwareError, codeWriteError)
	}
	return failed(t.ctx, err, true)
}
