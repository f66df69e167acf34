package tgtadm

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// session answers as tgt does: with statistics of units and connections, and otherwise
// that it is no request; --mode conn shows sessions.
func (j *job) session(ctx context.Context) error {
	if j.op == "stat" {
		s, err := j.chosenSession(ctx)
		if err != nil {
			return err
		}
		if err := j.statistics(ctx); err != nil {
			return err
		}
		j.printf("\n")
		j.connections(s, s.Connections)
		return nil
	}
	return invalid("to list sessions, run `tgtadm --mode conn --op show` or `ashlar target session list`")
}

func (j *job) connection(ctx context.Context) error {
	if j.op != "show" {
		return j.oneConnection(ctx)
	}
	targets, err := j.chosen(ctx)
	if err != nil {
		return err
	}
	for _, t := range targets {
		in, err := j.sessionsOf(ctx, t)
		if err != nil {
			return err
		}
		for _, s := range in {
			j.printf("Session: %d\n", s.ID)
			for _, c := range s.Connections {
				j.printf("    Connection: %d\n        Initiator: %s\n        IP Address: %s\n", c.ID, s.Initiator, host(c.From))
			}
		}
	}
	return nil
}

// oneConnection ends or counts the connection that --sid and --cid name.
func (j *job) oneConnection(ctx context.Context) error {
	s, err := j.chosenSession(ctx)
	if err != nil {
		return err
	}
	for i, c := range s.Connections {
		switch {
		case int64(c.ID) != max(j.cid, 0): // the first one unless it is said
			continue
		case j.op == "delete":
			return j.c.EndSession(ctx, *s, c.ID, false)
		}
		j.connections(s, s.Connections[i:i+1])
		return nil
	}
	return refuse(noConnection)
}

// chosenSession returns the session that --sid names.
func (j *job) chosenSession(ctx context.Context) (*report.TargetSession, error) {
	targets, err := j.chosen(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		in, err := j.sessionsOf(ctx, t)
		if err != nil {
			return nil, err
		}
		for i := range in {
			if int64(in[i].ID) == j.sid {
				return &in[i], nil
			}
		}
	}
	return nil, refuse(noSession)
}

// connections counts what went through connections of a session.
func (j *job) connections(s *report.TargetSession, all []report.TargetConnection) {
	j.printf("sid cid rxdata_octets txdata_octets dataout_pdus datain_pdus cmd_pdus rsp_pdus\n")
	for _, c := range all {
		j.printf("%3d %3d %13d %13d %12d %11d %8d %8d\n",
			s.ID, c.ID, c.ReceivedBytes, c.SentBytes, c.DataOut, c.DataIn, c.Commands, c.Responses)
	}
}

// host is an address without its port.
func host(addr string) string {
	if a, err := netip.ParseAddrPort(addr); err == nil {
		return a.Addr().Unmap().String()
	}
	return addr
}

const statHeader = "tgt lun sid rd_subm(bytes,cmds) rd_done(bytes,cmds) wr_subm(bytes,cmds) wr_done(bytes,cmds) errs\n"

// statistics counts what sessions did with units. Commands are counted when they
// are done: what was submitted is what was done.
func (j *job) statistics(ctx context.Context) error {
	targets, err := j.chosen(ctx)
	if err != nil {
		return err
	}
	var rows strings.Builder
	for _, t := range targets {
		if j.lun >= 0 && (j.lun > admin.LUNMax || t.LUN(uint8(j.lun)) == nil && j.lun != 0) {
			return refuse(noUnit)
		}
		in, err := j.sessionsOf(ctx, t)
		if err != nil {
			return err
		}
		for _, s := range in {
			for _, u := range s.Units {
				if j.lun >= 0 && int64(u.LUN) != j.lun || j.sid >= 0 && int64(s.ID) != j.sid {
					continue
				}
				fmt.Fprintf(&rows, "%3d %3d %3d %12d %6d %12d %6d %12d %6d %12d %6d %4d\n", t.ID, u.LUN, s.ID,
					u.ReadBytes, u.Reads, u.ReadBytes, u.Reads, u.WriteBytes, u.Writes, u.WriteBytes, u.Writes, u.Errors)
			}
		}
	}
	fmt.Fprint(j.std.Out, statHeader, &rows)
	return nil
}
