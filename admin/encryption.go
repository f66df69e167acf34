package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile/agefile"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// examineTimeout bounds the wait for the nodes' reports on their storage.
	examineTimeout = 3 * time.Second
	// locationsShown is how many locations an error names.
	locationsShown = 5
)

// Encryption describes the encryption at rest of a cluster.
type Encryption struct {
	Required bool `json:"required"` // the nodes refuse locations that are not encrypted
	// RecoveryKeys are the age public keys for metadata backups that leave the cluster.
	RecoveryKeys []string                 `json:"recovery_keys"`
	Locations    []report.StorageLocation `json:"locations"` // of all nodes
}

// Check returns an error that names the locations that are not known to be encrypted, if there are any.
func (e *Encryption) Check() error {
	var missing []string
	for _, l := range e.Locations {
		if l.State != report.LocationEncrypted {
			missing = append(missing, l.String())
		}
	}
	if n := len(missing) - locationsShown; n > 0 {
		missing = append(missing[:locationsShown], fmt.Sprintf("and %d more", n))
	}
	if len(missing) == 0 {
		return nil
	}
	return cmderr.Hintf(fmt.Errorf("cannot require encryption at rest: %s", strings.Join(missing, "; ")),
		"start all nodes, and put these locations on LUKS; `ashlar encryption status` lists them all")
}

// Encryption asks nodes from [Conn.Nodes] to examine their storage. A node that is down, or that does
// not respond before ctx ends or within three seconds, has one location in the state unknown.
func (c *Conn) Encryption(ctx context.Context, nodes []Node) (*Encryption, error) {
	s, err := state.ReadEncryption(ctx, c)
	if err != nil {
		return nil, err
	}
	e := &Encryption{Required: s.Required, RecoveryKeys: append([]string{}, s.RecoveryKeys...), Locations: []report.StorageLocation{}}
	for _, locations := range parallel.Map(ctx, examineTimeout, nodes, c.locationsOf) {
		e.Locations = append(e.Locations, locations...)
	}
	return e, nil
}

func (c *Conn) locationsOf(ctx context.Context, n Node) (all []report.StorageLocation) {
	unknown := func(why string) []report.StorageLocation {
		return []report.StorageLocation{{Node: n.Name, Kind: report.LocationNode, State: report.LocationUnknown, Detail: why}}
	}
	if !n.GatewayAnswers && (n.Master == nil || !n.Master.Alive) && (n.Chunkserver == nil || n.Chunkserver.State != "up") {
		return unknown("the node is down; if it waits for a locked device, its log says so")
	}
	var reply wire.EncryptionReport
	if c.wire().Ask(ctx, n.Addr, &wire.GetEncryption{}, &reply) != nil || json.Unmarshal(reply.Locations, &all) != nil {
		return unknown("the node does not respond")
	}
	for _, d := range n.Disks {
		if !slices.ContainsFunc(all, func(l report.StorageLocation) bool { return l.Kind == report.LocationDisk && l.Path == d.Path }) {
			all = append(all, report.StorageLocation{
				Node: n.Name, Kind: report.LocationDisk, Path: d.Path, State: report.LocationUnknown,
				Detail: fmt.Sprintf("disk %d is still in the cluster, but not in the node's configuration", d.ID),
			})
		}
	}
	return all
}

// CheckEncryption fails unless all nodes respond and have only encrypted storage.
func (c *Conn) CheckEncryption(ctx context.Context) error {
	gateways, err := Gateways(ctx, c)
	if err != nil {
		return err
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, g := range gateways {
		if _, err := FindNode(nodes, g.Name); err != nil { // Nodes omits stopped gateways
			return cmderr.Hintf(fmt.Errorf("cannot require encryption at rest: gateway %s is down, so its storage cannot be checked", g.Name),
				"start the gateway, or remove it with `ashlar node remove %s`", g.Name)
		}
	}
	e, err := c.Encryption(ctx, nodes)
	if err != nil {
		return err
	}
	return e.Check()
}

// RequireEncryption sets whether the nodes refuse locations that are not encrypted. Turning that on
// fails unless [Conn.CheckEncryption] succeeds.
func (c *Conn) RequireEncryption(ctx context.Context, required bool) error {
	if required {
		if err := c.CheckEncryption(ctx); err != nil {
			return err
		}
	}
	return state.Change(ctx, c, wire.EncryptionDocument, func(s *wire.EncryptionSettings) { s.Required = required })
}

// SetRecoveryKeys sets the age public keys for new copies of metadata backups outside the data disks.
// Without keys, the copies are not encrypted.
func (c *Conn) SetRecoveryKeys(ctx context.Context, keys []string) error {
	keys, err := agefile.CleanKeys(keys)
	if err != nil {
		return err
	}
	return state.Change(ctx, c, wire.EncryptionDocument, func(s *wire.EncryptionSettings) { s.RecoveryKeys = keys })
}

// RecoveryKeys returns the keys of [Conn.SetRecoveryKeys]. Without a leader, it returns the copy that
// the masters' nodes have kept.
func (c *Conn) RecoveryKeys(ctx context.Context) ([]string, error) {
	call, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	s, err := state.ReadEncryption(call, c)
	if err == nil || call.Err() == nil && !ashlar.KindOf(err).Retryable() {
		return s.RecoveryKeys, err
	}
	for _, kept := range parallel.Map(ctx, examineTimeout, c.wire().Masters(), c.keptSettings) {
		if kept != nil && len(s.RecoveryKeys) == 0 {
			s, err = *kept, nil
		}
	}
	return s.RecoveryKeys, err
}

// keptSettings returns a node's copy of the settings, or nil if the node does not respond.
func (c *Conn) keptSettings(ctx context.Context, addr string) *wire.EncryptionSettings {
	s, report := new(wire.EncryptionSettings), new(wire.EncryptionReport)
	err := c.wire().Ask(ctx, addr, &wire.GetEncryption{}, report)
	if err == nil && json.Unmarshal(report.Settings, s) == nil {
		return s
	}
	return nil
}
