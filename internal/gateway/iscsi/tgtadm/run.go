package tgtadm

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// Exit statuses of tgt.
const (
	einval   = 22  // whatever is refused
	enotconn = 107 // nobody answers
)

// refusal is one of the fixed sentences of tgt, with the reason where the
// sentence leaves it out.
type refusal struct {
	text string
	why  error
}

func (r refusal) Error() string {
	if r.why != nil {
		return r.text + ": " + r.why.Error()
	}
	return r.text
}

// Unwrap returns the reason.
func (r refusal) Unwrap() error { return r.why }

func refuse(text string) error { return refusal{text: text} }

func invalid(format string, a ...any) error {
	return refusal{"invalid request", fmt.Errorf(format, a...)}
}

// What tgt says, word for word.
const (
	noDriver     = "can't find the driver"
	noTarget     = "can't find the target"
	noUnit       = "can't find the logical unit"
	noSession    = "can't find the session"
	noConnection = "can't find the connection"
	targetExists = "this target already exists"
	unitExists   = "this logical unit number already exists"
	ruleExists   = "this access control rule already exists"
	noRule       = "this access control rule does not exist"
	userExists   = "this account already exists"
	noUser       = "can't find the account"
	hasOutgoing  = "this target already has an outgoing account"
	targetActive = "this target is still active"
	unsupported  = "this operation isn't supported"
	prevented    = "this device has Prevent Removal set"
	notConnected = "failed to send request hdr to tgt daemon, Transport endpoint is not connected"
)

// ErrPrevented refuses to take a medium that an initiator keeps from removal.
var ErrPrevented = refuse(prevented)

// Run runs one command line of tgtadm, without its name, and returns the exit
// status. connect is called when there is something to ask.
func Run(ctx context.Context, args []string, std Stdio, connect func(context.Context) (Cluster, error)) int {
	err := run(ctx, args, std, connect)
	if err == nil {
		return 0
	}
	return reportError(std, "tgtadm", err)
}

// reportError says what is wrong as tgt would and returns the exit status.
func reportError(std Stdio, program string, err error) int {
	var u usage
	if errors.As(err, &u) {
		if u.bare {
			std.complain(u.text)
		} else {
			std.complain(program + ": " + u.text)
		}
		if u.try {
			fmt.Fprintf(std.Err, "Try `%s --help' for more information.\n", program)
		}
		return u.code
	}
	text, why, code := "invalid request", err, einval
	var r refusal
	switch {
	case errors.As(err, &r):
		text, why = r.text, r.why
	case ashlar.KindOf(err).Retryable() || errors.Is(err, context.DeadlineExceeded):
		text, code = notConnected, enotconn
	}
	fmt.Fprintf(std.Err, "%s: %s\n", program, text)
	if why != nil {
		std.complain("  " + why.Error())
	}
	return code
}

// complain prints lines on standard error. What is no text in them, from a file or an argument,
// does nothing to a terminal.
func (s Stdio) complain(text string) {
	for l := range strings.SplitSeq(text, "\n") {
		fmt.Fprintln(s.Err, ashlar.Escaped(l))
	}
}

func run(ctx context.Context, args []string, std Stdio, connect func(context.Context) (Cluster, error)) error {
	r, err := parse(args)
	switch {
	case err != nil:
		return err
	case r.help:
		fmt.Fprint(std.Out, Help)
		return nil
	case r.version:
		fmt.Fprintln(std.Out, Version)
		return nil
	}
	if err := r.check(); err != nil {
		return err
	}
	if r.has('L') && r.text['L'] != "iscsi" {
		return refuse(noDriver)
	}
	c, err := connect(ctx)
	if err != nil {
		return err
	}
	j := &job{request: r, c: c, std: std}
	do := map[string]func(context.Context) error{
		"target": j.target, "logicalunit": j.unit, "account": j.account, "portal": j.portal,
		"session": j.session, "connection": j.connection, "system": j.system, "lld": j.driver,
	}
	return do[r.mode](ctx)
}

// job is a request that is being done.
type job struct {
	*request
	c   Cluster
	std Stdio
}

// printf prints, with names as ashlar.Printable has them.
func (j *job) printf(format string, a ...any) {
	fmt.Fprintf(j.std.Out, format, ashlar.PrintableArgs(a)...)
}

// onTarget changes the target that --tid names.
func (j *job) onTarget(ctx context.Context, edit func(*admin.Targets, *admin.Target) error) error {
	return j.c.Change(ctx, func(all *admin.Targets) error {
		t := all.ByID(uint32(j.tid))
		if t == nil {
			return refuse(noTarget)
		}
		return edit(all, t)
	})
}

// chosen returns the target that --tid names, all without it.
func (j *job) chosen(ctx context.Context) ([]*admin.Target, error) {
	all, err := j.c.Read(ctx)
	if err != nil || j.tid < 0 {
		return listOf(all), err
	}
	if t := all.ByID(uint32(j.tid)); t != nil {
		return []*admin.Target{t}, nil
	}
	return nil, refuse(noTarget)
}

func listOf(t *admin.Targets) []*admin.Target {
	if t == nil {
		return nil
	}
	return t.List
}

// sessionsOf returns who is logged in to a target.
func (j *job) sessionsOf(ctx context.Context, t *admin.Target) ([]report.TargetSession, error) {
	all, err := j.c.Sessions(ctx)
	if err != nil {
		return nil, err
	}
	var out []report.TargetSession
	for _, s := range all {
		if s.Target == t.Name {
			out = append(out, s)
		}
	}
	return out, nil
}
