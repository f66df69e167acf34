package tgtadm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

func fields(s string) []string { return strings.Fields(s) }

// showSettings prints what a target offers in negotiation, or where it sends
// initiators.
func (j *job) showSettings(ctx context.Context) error {
	targets, err := j.chosen(ctx)
	if err != nil {
		return err
	}
	t := targets[0]
	if t.Redirect != nil {
		host, port, reason := redirectOf(t.Redirect)
		j.printf("RedirectAddress=%s\nRedirectPort=%s\nRedirectReason=%s\n", host, port, reason)
		return nil
	}
	for _, s := range settings {
		j.printf("%s=%s\n", s.name, s.of(t))
	}
	return nil
}

// redirectOf returns a redirect as tgt has it.
func redirectOf(r *admin.TargetRedirect) (host, port, reason string) {
	i := strings.LastIndexByte(r.Addr, ':')
	reason = "Temporary"
	if r.Permanent {
		reason = permanently
	}
	return strings.Trim(r.Addr[:i], "[]"), r.Addr[i+1:], reason
}

func (j *job) showTargets(ctx context.Context) error {
	all, err := j.c.Read(ctx)
	if err != nil {
		return err
	}
	in, err := j.c.Sessions(ctx)
	if err != nil {
		return err
	}
	for _, t := range all.List {
		var of []report.TargetSession
		for _, s := range in {
			if s.Target == t.Name {
				of = append(of, s)
			}
		}
		if err := j.showTarget(ctx, t, of); err != nil {
			return err
		}
	}
	return nil
}

func (j *job) showTarget(ctx context.Context, t *admin.Target, in []report.TargetSession) error {
	state := "ready"
	if t.Offline {
		state = "offline"
	}
	j.printf("Target %d: %s\n    System information:\n        Driver: iscsi\n        State: %s\n", t.ID, t.Name, state)
	if n := t.Settings["nop_interval"]; n != "" && n != "0" {
		j.printf("        Nop interval: %s\n        Nop count: %s\n", n, orZero(t.Settings["nop_count"]))
	}
	j.printf("    I_T nexus information:\n")
	for _, s := range in {
		alias := s.Alias
		if alias == "" {
			alias = "none"
		}
		j.printf("        I_T nexus: %d\n            Initiator: %s alias: %s\n", s.ID, s.Initiator, alias)
		for _, c := range s.Connections {
			j.printf("            Connection: %d\n                IP Address: %s\n", c.ID, host(c.From))
		}
	}
	j.printf("    LUN information:\n")
	if t.LUN(0) == nil {
		controller(t).print(j.std.Out)
	}
	for i := range t.LUNs {
		v, err := j.view(ctx, t, &t.LUNs[i])
		if err != nil {
			return err
		}
		v.print(j.std.Out)
	}
	j.printf("    Account information:\n")
	for _, a := range t.Accounts {
		j.printf("        %s\n", a)
	}
	if t.Outgoing != "" {
		j.printf("        %s (outgoing)\n", t.Outgoing)
	}
	j.printf("    ACL information:\n")
	for _, r := range append(t.ACL.Addresses[:len(t.ACL.Addresses):len(t.ACL.Addresses)], t.ACL.Initiators...) {
		j.printf("        %s\n", r)
	}
	return nil
}

func orZero(s string) string {
	if s == "" {
		return "0"
	}
	return s
}

// unitView is a logical unit as tgt shows it.
type unitView struct {
	number      uint8
	kind        string
	id, serial  string
	size        uint64
	block       uint32
	online      bool
	removable   bool
	readOnly    bool
	state       UnitState
	thin        bool
	store, path string
	flags       string
}

// controller is LUN 0, which each target of tgt has.
func controller(t *admin.Target) *unitView {
	return &unitView{
		kind: "controller", id: fmt.Sprintf("IET     %04x0000", t.ID), serial: fmt.Sprintf("beaf%d0", t.ID),
		block: 1, online: true, store: "null", path: "None",
	}
}

func (j *job) view(ctx context.Context, t *admin.Target, l *admin.LUN) (*unitView, error) {
	v := &unitView{
		number: l.Number, kind: "disk", id: l.SCSIID, serial: l.Serial, block: 512, removable: l.Removable, readOnly: l.WriteProtected(),
		store: "rdwr", path: "None", flags: l.Parameters[paramFlags], thin: l.Parameters["thin_provisioning"] != "0",
	}
	uuid := ""
	if l.Source != "" {
		v.path = l.Source
		m, err := j.c.Medium(ctx, l.Source)
		switch {
		case err == nil:
			v.size, v.block, v.online, uuid = m.Size, m.BlockSize, !l.Offline, m.UUID
			v.identify(admin.UnitSerial(admin.UnitID(j.c.Cluster(), t.UnitKey(l, m.UUID))))
		case !errors.Is(err, ashlar.NotExist): // a unit whose image was deleted is shown, offline
			return nil, err
		}
	}
	if l.BlockSize != 0 {
		v.block = l.BlockSize
	}
	v.identify(admin.UnitSerial(admin.UnitID(j.c.Cluster(), t.UnitKey(l, ""))))
	if key := t.UnitKey(l, uuid); key != "" {
		s, err := j.c.Unit(ctx, key)
		if err != nil {
			return nil, err
		}
		v.state = s
	}
	return v, nil
}

// identify fills in what a unit says of itself when it is not told otherwise.
func (v *unitView) identify(serial string) {
	if v.serial == "" {
		v.serial = serial
	}
	if v.id == "" {
		v.id = "ASHLAR  " + v.serial
	}
}

// megabytes is a size as makers of drives count it: the number of blocks of 512
// bytes that a drive of so many gigabytes has is fixed by a formula (IDEMA
// LBA1-03), which this turns round.
func megabytes(size uint64) uint64 {
	s := int64(size / 512)
	return uint64(max(0, (s-(s/625-974))/1950))
}

func (v *unitView) print(w io.Writer) {
	yes := func(b bool) string {
		if b {
			return "Yes"
		}
		return "No"
	}
	fmt.Fprintf(w, `        LUN: %d
            Type: %s
            SCSI ID: %s
            SCSI SN: %s
            Size: %d MB, Block size: %d
            Online: %s
            Removable media: %s
            Prevent removal: %s
            Readonly: %s
            SWP: %s
            Thin-provisioning: %s
            Backing store type: %s
            Backing store path: %s
            Backing store flags: %s
`, v.number, v.kind, v.id, v.serial, megabytes(v.size), v.block, yes(v.online), yes(v.removable), yes(v.state.Prevented), yes(v.readOnly),
		yes(v.state.Protected), yes(v.thin),
		v.store, v.path, v.flags)
}
