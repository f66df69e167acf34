package sim

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// Fault is one thing that goes wrong, from At, for a while.
//
//	4.25s kill leader 2s
//	5s cut n1 n3 800ms
//	7s disk n2 1 stall 3s
//
// Who is a machine, a client, or "leader": the machine that leads when the
// time comes. An address of NFS, a1, stands for the gateway that has it then.
type Fault struct {
	At   time.Duration
	Kind string
	Who  string
	Arg  string // the other machine, what a disk does
	Disk int
	For  time.Duration
}

// The kinds of fault, each with whom it concerns.
const (
	kill    = "kill"     // a process or client, started again after
	pause   = "pause"    // a process or client, woken after
	power   = "power"    // a machine, switched on after; where writes are synced
	dark    = "dark"     // the power of all machines
	cut     = "cut"      // a link, both ways
	deaf    = "deaf"     // a link, one way: Who does not hear Arg
	isolate = "isolate"  // a machine from all others and clients
	alone   = "alone"    // a master from the other masters: clients reach it
	slow    = "slow"     // all links of a machine
	lossy   = "lossy"    // the links between all masters
	reset   = "reset"    // the connections between two
	onDisk  = "disk"     // of a machine
	setting = "setclock" // the time of day of a machine
	drain   = "drain"    // a chunkserver, taken back after
	unseen  = "unseen"   // a machine from all initiators and clients of NFS
	adrift  = "adrift"   // a machine from all others: initiators and clients reach it
	caught  = "caught"   // a gateway, paused as soon as it has a change to make
	move    = "move"     // an address of NFS, to the next gateway
	bounce  = "bounce"   // likewise, and back after

	darkAfter = "dark-after" // like dark, just after the next snapshot or unmount is acknowledged
	failover  = "failover"   // the active host of the standby workload, paused just after a rename
	stop      = "stop"       // a process stops cleanly, and starts again later
	rolling   = "rolling"    // the same for all machines in turn
	shutdown  = "shutdown"   // all machines stop cleanly, one after the other, and then start
)

// The kinds of fault that destroy data on one disk (damage.go). Disk 0 stands for the
// master's directory. Arg is the state of the machine: one of damageStates.
const (
	rot        = "rot"        // one bit flips
	zero       = "zero"       // one sector is zeroed
	misdirect  = "misdirect"  // one sector gets the content of another
	stale      = "stale"      // one sector gets the content that it had For earlier
	vanish     = "vanish"     // one, some or all files are removed
	journals   = "journals"   // one of the above hits the files of a chunk disk that are not chunks
	unreadable = "unreadable" // reads of one page fail until all of it is replaced
	lose       = "lose"       // everything is gone
	rollback   = "rollback"   // everything is as it was For earlier
)

// The kinds of fault that come when clients have finished.
const (
	absent  = "absent"  // after a clean shutdown one machine does not start
	restore = "restore" // all masters are restored from a backup
	refound = "refound" // a majority of the masters start with empty directories
)

// leader stands for the machine that leads when a fault begins.
const leader = "leader"

var (
	// silentDamages are the kinds of fault that damage single files without a read error.
	silentDamages = []string{rot, zero, misdirect, stale, vanish}
	// fileDamages are all kinds of fault that damage single files.
	fileDamages = append([]string{unreadable}, silentDamages...)
)

// destroys reports whether the fault destroys data on one disk.
func (f Fault) destroys() bool {
	return slices.Contains(fileDamages, f.Kind) || f.Kind == journals || f.Kind == lose || f.Kind == rollback
}

// isolated reports whether the fault can destroy a whole disk or master.
func (f Fault) isolated() bool {
	return f.destroys() && (f.Disk == 0 || !slices.Contains(fileDamages, f.Kind))
}

// final reports whether the fault comes when clients have finished, whatever its time.
func (f Fault) final() bool {
	return f.Kind == absent || f.Kind == restore || f.Kind == refound || f.Kind == survive || f.destroys() && f.Arg == whileAllDown
}

// stuck is what a disk does that answers nothing for so long that it is given up, and
// then answers.
const stuck = "stuck"

// diskFaults are the things that a disk does, by name.
var diskFaults = map[string]Trouble{
	"stall":  {Stall: 300 * time.Millisecond},
	"hang":   {Stall: 6 * time.Second},
	"full":   {Full: true},
	"scarce": {Scarce: true},
	"ro":     {ReadOnly: true},
	"read":   {ReadErr: 100},
	"write":  {WriteErr: 100},
	"sync":   {SyncErr: 200},
	"flip":   {FlipRead: 100},
	stuck:    {Stuck: true},
}

// String is the fault as a line of a schedule.
func (f Fault) String() string {
	s := fmt.Sprintf("%v %s", f.At, f.Kind)
	if f.Who != "" {
		s += " " + f.Who
	}
	if f.Kind == onDisk || f.destroys() {
		s += fmt.Sprintf(" %d", f.Disk)
	}
	if f.Arg != "" {
		s += " " + f.Arg
	}
	return s + " " + f.For.String()
}

// Schedule is the faults of a run, in order.
type Schedule []Fault

// Write writes a schedule, a fault a line.
func (s Schedule) Write(w io.Writer) error {
	for _, f := range s {
		if _, err := fmt.Fprintln(w, f); err != nil {
			return err
		}
	}
	return nil
}

// words is how many words follow the kind, before the duration.
var words = map[string]int{
	kill: 1, pause: 1, power: 1, dark: 0, cut: 2, deaf: 2, isolate: 1, alone: 1, slow: 1, lossy: 0, reset: 2, onDisk: 3, setting: 1, drain: 1, unseen: 1, adrift: 1, caught: 1,
	move: 1, bounce: 1, darkAfter: 0, failover: 0, stop: 1, rolling: 0, shutdown: 0, absent: 1, restore: 0, refound: 0, survive: 1,
	shareRack: 2,
	rot:       3, zero: 3, misdirect: 3, stale: 3, unreadable: 3, vanish: 3, journals: 3, lose: 3, rollback: 3,
	addDisk: 1, plugDisk: 1, swapDisk: 1, swapFailed: 1, removeDisk: 1, moveDisk: 2, addNode: 0, removeNode: 1, addMaster: 1, removeMaster: 1, setRack: 2, setPool: 2, disaster: 0,
}

// ReadSchedule reads what Write wrote; empty lines and those that begin with
// # do not count. It names the line that is wrong.
func ReadSchedule(r io.Reader) (Schedule, error) {
	var out Schedule
	sc := bufio.NewScanner(r)
	for n := 1; sc.Scan(); n++ {
		line := strings.TrimSpace(sc.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		f, err := parseFault(strings.Fields(line))
		if err != nil {
			return nil, fmt.Errorf("schedule: line %d: %w", n, err)
		}
		out = append(out, f)
	}
	return out, sc.Err()
}

func parseFault(w []string) (f Fault, err error) {
	if len(w) < 3 {
		return f, fmt.Errorf("%q: want a time, a kind and a duration", strings.Join(w, " "))
	}
	f.Kind = w[1]
	n, ok := words[f.Kind]
	if !ok {
		return f, fmt.Errorf("no fault %q; there are %s", f.Kind, strings.Join(sortedKeys(words), ", "))
	}
	if len(w) != n+3 {
		return f, fmt.Errorf("%s takes %d words and a duration", f.Kind, n)
	}
	if f.At, err = time.ParseDuration(w[0]); err != nil {
		return f, err
	}
	if f.For, err = time.ParseDuration(w[len(w)-1]); err != nil {
		return f, err
	}
	if n > 0 {
		f.Who = w[2]
	}
	if n > 1 {
		f.Arg = w[n+1]
	}
	if n < 3 {
		return f, nil
	}
	if _, err := fmt.Sscanf(w[3], "%d", &f.Disk); err != nil || f.Disk < 0 {
		return f, fmt.Errorf("disk %q: want a number", w[3])
	}
	if f.destroys() && !slices.Contains(damageStates, f.Arg) {
		return f, fmt.Errorf("a machine is not %q; it is %s", f.Arg, strings.Join(damageStates, ", "))
	}
	if _, ok := diskFaults[f.Arg]; !ok && f.Kind == onDisk {
		return f, fmt.Errorf("a disk does not do %q; there are %s", f.Arg, strings.Join(sortedKeys(diskFaults), ", "))
	}
	return f, nil
}
