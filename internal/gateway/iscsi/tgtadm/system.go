package tgtadm

import (
	"context"
	"fmt"
	"strings"
)

// system shows what tgtd would say of itself. A gateway is a role of a node: it
// is not ended from here, and has no switches.
func (j *job) system(ctx context.Context) error {
	switch j.op {
	case "stat":
		return j.statistics(ctx)
	case "update":
		if strings.EqualFold(j.text['n'], "state") {
			return j.systemState()
		}
		return invalid("cannot set %q with tgtadm: gateways are configured in ashlar.toml; see `ashlar serve --help`", j.text['n'])
	case "delete":
		return refusal{unsupported, errGateway}
	}
	all, err := j.c.Read(ctx)
	if err != nil {
		return err
	}
	j.printf(`System:
    State: ready
    debug: off
LLDs:
    iscsi: ready
Backing stores:
    rbd
    rdwr (bsoflags sync:direct)
    aio
Device types:
    disk
`)
	if in, out := all.DiscoveryAccounts(); len(in) > 0 || out != "" {
		j.printf("Account information:\n")
		for _, a := range in {
			j.printf("    %s\n", a)
		}
		if out != "" {
			j.printf("    %s (outgoing)\n", out)
		}
	}
	j.printf(`iSNS:
    iSNS=Off
    iSNSServerIP=
    iSNSServerPort=3205
    iSNSAccessControl=Off
`)
	return nil
}

// systemState takes what scripts tell tgtd before and after they configure it, so that nobody
// logs in meanwhile. A configuration is applied as a whole here: there is no such time.
func (j *job) systemState() error {
	if v := strings.ToLower(j.text['v']); v != "ready" && v != "offline" {
		return invalid("the state must be ready or offline, not %q", j.text['v'])
	}
	fmt.Fprintln(j.std.Err, "tgtadm: nothing was changed: a gateway is always ready while its node runs; to refuse logins, run `tgt-admin --offline ALL`")
	return nil
}

type errorText string

func (e errorText) Error() string { return string(e) }

const errGateway errorText = "tgtadm cannot start or stop a gateway, because it is part of its node; to stop the node, run `systemctl stop ashlar`"

// driver shows the one driver there is, which needs no starting.
func (j *job) driver(ctx context.Context) error {
	if j.op != "show" {
		return refusal{unsupported, errGateway}
	}
	all, err := j.c.Read(ctx)
	if err != nil {
		return err
	}
	j.printf("LLDs:\n    iscsi: ready\n")
	for _, t := range all.List {
		j.printf("        Target %d: %s\n", t.ID, t.Name)
	}
	return nil
}
