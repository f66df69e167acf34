package attach

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd/nbdimage"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// exitCheckEvery is how often a server checks whether its disconnected clients still use their disks.
	exitCheckEvery = 200 * time.Millisecond
	// reconnectWait is how long after a server's start a client may still pause between two attempts to
	// connect. QEMU pauses for up to 16 seconds.
	reconnectWait = 18 * time.Second
	// reopenWait is how long a client may take from closing a broken connection to opening the next one.
	reopenWait = time.Second
)

// clientRecord is the stored state of a client.
type clientRecord struct {
	process
	Command string `json:"command"`
	UUID    string `json:"uuid"` // of the image to which it first connected
	nbdimage.DiskState
}

func (r clientRecord) state() string {
	switch {
	case r.Fenced:
		return "fenced"
	case r.Ticket.Used:
		return "writing"
	}
	return "reading"
}

func (s slot) clients() (records []clientRecord, err error) {
	err = readJSON(s.path(clientsFile), &records)
	return records, err
}

// clientTable gives each client process its own nbdimage.Disk. NBD cannot tell a reconnection from a new
// client, so the table remembers a process until it has disconnected cleanly, closed the disk or exited.
//
// Lock order: mu, then the lock of a Disk, then storing.
type clientTable struct {
	slot   slot
	socket string
	image  nbdimage.Identity
	log    *slog.Logger

	mu      sync.Mutex
	members map[process]*member

	storing sync.Mutex
	records []clientRecord // as stored
}

// member is a client of the running server.
type member struct {
	initial     clientRecord
	connections int
	awaited     time.Time      // until then, it may reconnect although it holds no socket
	disk        *nbdimage.Disk // nil until it has been opened
	client      *nbd.Client
}

// loadClients continues with the clients of the previous server. An idle QEMU reconnects only for its
// next request, so their disks are opened at once.
func loadClients(ctx context.Context, s slot, socket string, image nbdimage.Identity, log *slog.Logger) (*clientTable, error) {
	records, err := s.clients()
	if err != nil {
		return nil, err
	}
	t := &clientTable{slot: s, socket: socket, image: image, log: log, members: map[process]*member{}, records: records}
	for _, r := range records {
		m := &member{initial: r, awaited: time.Now().Add(reconnectWait)}
		if t.members[r.process] = m; !r.alive() {
			t.forget(m)
		} else if err := t.open(ctx, m); err != nil {
			log.Warn("nbd: cannot open the image for an earlier client", "pid", r.PID, "err", err)
		}
	}
	return t, nil
}

func (t *clientTable) join(ctx context.Context, c net.Conn) (*nbd.Client, func(goodbye bool), error) {
	pid, err := peerPID(c)
	if err != nil {
		return nil, nil, err
	}
	p, command, err := findProcess(pid)
	if err != nil {
		return nil, nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.members[p]
	if m == nil {
		migration, err := p.receivesMigration()
		if err != nil {
			return nil, nil, err
		}
		m = &member{initial: clientRecord{process: p, Command: command, UUID: t.image.UUID, DiskState: nbdimage.NewDiskState(migration)}}
	}
	if err := t.open(ctx, m); err != nil {
		return nil, nil, err
	}
	t.members[p] = m
	m.connections++
	return m.client, func(goodbye bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		m.awaited = time.Now().Add(reconnectWait)
		if m.connections--; m.connections == 0 && (goodbye || !p.alive()) {
			t.forget(m)
		}
	}, nil
}

func (t *clientTable) open(ctx context.Context, m *member) (err error) {
	if m.disk != nil {
		return nil
	}
	r := m.initial
	if r.UUID != t.image.UUID {
		return ashlar.E("open", ashlar.Fenced, t.image.Name, errors.New("this process has used another image through the same socket; restart the process"))
	}
	save := func(state nbdimage.DiskState) error {
		r.DiskState = state
		return t.store(r.process, r)
	}
	if m.disk, err = nbdimage.OpenDisk(ctx, t.image, r.DiskState, save, t.log.With("pid", r.PID)); err == nil {
		m.client = nbd.NewClient(m.disk)
	}
	return err
}

// store replaces the record of a process, or deletes it if there is no replacement.
func (t *clientTable) store(p process, replacement ...clientRecord) error {
	t.storing.Lock()
	defer t.storing.Unlock()
	records := slices.DeleteFunc(slices.Clone(t.records), func(r clientRecord) bool { return r.process == p })
	records = append(records, replacement...)
	if err := t.slot.write(clientsFile, records); err != nil {
		return err
	}
	t.records = records
	return nil
}

// forget releases the image for a client without connections. t.mu must be held.
func (t *clientTable) forget(m *member) {
	if m.disk != nil {
		m.disk.Close()
	}
	delete(t.members, m.initial.process)
	if err := t.store(m.initial.process); err != nil {
		t.log.Warn("nbd: cannot delete the record of a client", "pid", m.initial.PID, "err", err)
	}
}

// hasClosedDisk reports whether a reader without connections has dropped its socket. QEMU does not reconnect
// only to say goodbye. A client that has written or is fenced keeps its ticket. t.mu must be held.
func (t *clientTable) hasClosedDisk(m *member) bool {
	t.storing.Lock()
	reading := slices.ContainsFunc(t.records, func(r clientRecord) bool {
		return r.process == m.initial.process && !r.Fenced && !r.Ticket.Used
	})
	t.storing.Unlock()
	if !reading {
		return false
	}
	now := time.Now()
	if next := now.Add(reopenWait); next.After(m.awaited) && m.initial.mayHoldSocket(t.socket) {
		m.awaited = next
	}
	return now.After(m.awaited)
}

// forgetDeparted runs until ctx ends.
func (t *clientTable) forgetDeparted(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real, exitCheckEvery) {
		t.mu.Lock()
		for p, m := range t.members {
			if m.connections == 0 && (!p.alive() || t.hasClosedDisk(m)) {
				t.forget(m)
			}
		}
		t.mu.Unlock()
	}
}

func (t *clientTable) empty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.members) == 0
}

// close releases the image, and leaves the records to the next server.
func (t *clientTable) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.members {
		if m.disk != nil {
			m.disk.Close()
		}
	}
	clear(t.members)
}
