package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// leaveWait is how long a command waits for the server to notice that a client has just exited.
const leaveWait = 2 * time.Second

// Attachment is an image that is attached to this host.
type Attachment struct {
	Image    string   `json:"image"` // its name when it was attached
	UUID     string   `json:"uuid"`
	Socket   string   `json:"socket"`
	ReadOnly bool     `json:"read_only"`
	PID      int      `json:"pid"`            // of the server, or 0 if it is not running
	Unit     string   `json:"unit,omitempty"` // with systemd
	Log      string   `json:"log,omitempty"`  // without systemd
	Clients  []Client `json:"clients"`
	// Cluster is the client file that the server reads when it starts.
	Cluster string `json:"cluster"`
	// OldKey says that Attach has left the server running with another key.
	OldKey bool `json:"old_key,omitempty"`
	// WriteThrough makes each write durable before it is acknowledged.
	WriteThrough bool `json:"write_through,omitempty"`
}

// Client is a process that is connected to an attachment, or that may reconnect.
type Client struct {
	PID     int    `json:"pid"`
	Command string `json:"command"`
	State   string `json:"state"` // reading, writing or fenced
}

// Attach returns when a server for the image accepts connections. It never disturbs a server that has
// clients. It replaces a server without clients if the image, the options or the key have changed.
func (h *Host) Attach(ctx context.Context, o Options) (*Attachment, error) {
	want, err := h.newSpec(o)
	if err != nil {
		return nil, err
	}
	s := h.slot(want.Socket)
	lock, err := s.lock(ctx, commandLocks)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if err := want.identify(ctx, h.bootWaitLeft()); err != nil {
		return nil, err
	}
	have, err := s.spec()
	if err != nil {
		return nil, err
	}
	if have != nil && !have.sameExport(want) {
		if err := s.checkUnused(ctx, "replace the attachment of", have); err != nil {
			return nil, cmderr.Hintf(err, "the socket serves another image or has other options; stop that process, or choose another --socket")
		}
		if err := s.remove(ctx, have); err != nil {
			return nil, err
		}
		have = nil
	}
	now, err := s.describe(want)
	if err != nil {
		return nil, err
	}
	// The server's old key may be revoked. A restart could break a client, so that is left to Reattach.
	start := have == nil || now.PID == 0 || have.Credentials != want.Credentials && len(now.Clients) == 0
	oldKey := !start && have.Credentials != want.Credentials
	if oldKey {
		want.Credentials = have.Credentials
	}
	if err := s.write(specFile, want); err != nil {
		return nil, err
	}
	if start {
		err = s.restart(ctx, want)
	} else {
		err = s.awaitReady(ctx, want)
	}
	if err != nil {
		if have == nil {
			err = errors.Join(err, s.remove(context.WithoutCancel(ctx), want))
		}
		return nil, err
	}
	if now, err = s.describe(want); err == nil {
		now.OldKey = oldKey
	}
	return now, err
}

// Reattach restarts the server of an attachment. Unless cluster is empty, it must be the attachment's client file.
func (h *Host) Reattach(ctx context.Context, a *Attachment, cluster string) error {
	return h.change(ctx, a, func(s slot, have *spec) error {
		if file, _ := filepath.Abs(cluster); cluster != "" && cluster != have.Cluster && file != have.Cluster {
			return cmderr.Hintf(cmderr.Usagef("%s is attached with %s, not with %s", have.Image, have.Cluster, cluster),
				"omit --cluster, or first repeat `ashlar image attach` with the new --cluster")
		}
		if err := have.checkCluster(ctx); err != nil {
			return err
		}
		if err := s.write(specFile, have); err != nil {
			return err
		}
		return s.restart(context.WithoutCancel(ctx), have) // an interrupt must not leave a guest without its server
	})
}

// Detach stops the server of an attachment. Without force, it fails with ashlar.Busy if there are clients.
func (h *Host) Detach(ctx context.Context, a *Attachment, force bool) error {
	return h.change(ctx, a, func(s slot, have *spec) error {
		if !force {
			if err := s.checkUnused(ctx, "detach", have); err != nil {
				return cmderr.Hintf(err, "stop that process first, or add --force to take its disk away")
			}
		}
		return s.remove(ctx, have)
	})
}

// change calls f under the attachment's lock, unless the attachment is gone.
func (h *Host) change(ctx context.Context, a *Attachment, f func(slot, *spec) error) error {
	s := h.slot(a.Socket)
	lock, err := s.lock(ctx, commandLocks)
	if err != nil {
		return err
	}
	defer lock.Close()
	have, err := s.spec()
	if err != nil || have == nil || have.UUID != a.UUID {
		return err
	}
	return f(s, have)
}

// List returns the attachments, sorted by image. It does not contact the cluster.
func (h *Host) List() ([]*Attachment, error) {
	files, err := os.ReadDir(h.stateDir())
	if err != nil {
		return nil, ignoreMissing(err)
	}
	var all []*Attachment
	for _, f := range files {
		if filepath.Ext(f.Name()) != specFile {
			continue
		}
		var have *spec
		if err := readJSON(filepath.Join(h.stateDir(), f.Name()), &have); err != nil {
			return nil, err
		} else if have == nil { // just detached
			continue
		}
		a, err := h.slot(have.Socket).describe(have)
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	slices.SortFunc(all, func(a, b *Attachment) int {
		return cmp.Or(cmp.Compare(a.Image, b.Image), cmp.Compare(a.Socket, b.Socket))
	})
	return all, nil
}

func (s slot) describe(have *spec) (*Attachment, error) {
	pid, err := s.serverPID()
	if err != nil {
		return nil, err
	}
	a := &Attachment{
		Image: have.Image, UUID: have.UUID, Socket: have.Socket, ReadOnly: have.ReadOnly, WriteThrough: have.WriteThrough,
		PID: pid, Clients: []Client{}, Cluster: have.Cluster,
	}
	if s.systemd {
		a.Unit = s.unit()
	} else {
		a.Log = s.path(logFile)
	}
	records, err := s.clients()
	for _, r := range records {
		// A connection can outlive its process, as with nbd-client. Only a running server knows that.
		if r.UUID == have.UUID && (pid != 0 || r.alive()) {
			a.Clients = append(a.Clients, Client{PID: r.PID, Command: r.Command, State: r.state()})
		}
	}
	return a, err
}

func (s slot) checkUnused(ctx context.Context, op string, have *spec) (err error) {
	var a *Attachment
	if poll(ctx, leaveWait, func() bool {
		a, err = s.describe(have)
		return err != nil || len(a.Clients) == 0
	}) {
		return err
	}
	return ashlar.E(op, ashlar.Busy, have.Image, fmt.Errorf("process %d (%s) uses %s", a.Clients[0].PID, a.Clients[0].Command, have.Socket))
}

// remove stops the server, and deletes the attachment.
func (s slot) remove(ctx context.Context, have *spec) error {
	if err := s.stop(ctx); err != nil {
		return err
	}
	// A killed server leaves its socket. Listen replaces only a stale socket, and Close removes the new one.
	if l, err := nbd.Listen(ctx, have.Socket); err == nil {
		_ = l.Close()
	}
	return s.removeFiles()
}

// removeFiles keeps the records of running clients, so that a later server does not take them for new clients.
func (s slot) removeFiles() error {
	records, err := s.clients()
	if err == nil && !slices.ContainsFunc(records, clientRecord.alive) {
		err = ignoreMissing(os.Remove(s.path(clientsFile)))
	}
	return errors.Join(err, ignoreMissing(os.Remove(s.path(logFile))), ignoreMissing(os.Remove(s.path(specFile))))
}
