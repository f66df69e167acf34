package tgtadm

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

func (j *job) target(ctx context.Context) error {
	switch j.op {
	case "new":
		return j.newTarget(ctx)
	case "delete":
		return j.deleteTarget(ctx)
	case "update":
		return j.onTarget(ctx, func(_ *admin.Targets, t *admin.Target) error {
			return setTarget(t, j.text['n'], j.text['v'])
		})
	case "bind", "unbind":
		return j.bindTarget(ctx)
	case "stat":
		return j.statistics(ctx)
	}
	if j.tid >= 0 {
		return j.showSettings(ctx)
	}
	return j.showTargets(ctx)
}

func (j *job) newTarget(ctx context.Context) error {
	return j.c.Change(ctx, func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{ID: uint32(j.tid), Name: j.text['T']})
		if errors.Is(err, ashlar.Exist) {
			return refuse(targetExists)
		}
		return err
	})
}

func (j *job) deleteTarget(ctx context.Context) error {
	all, err := j.c.Read(ctx)
	if err != nil {
		return err
	}
	t := all.ByID(uint32(j.tid))
	if t == nil {
		return refuse(noTarget)
	}
	if !j.force {
		in, err := j.c.AllSessions(ctx)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(in, func(s report.TargetSession) bool { return s.Target == t.Name }) {
			return refuse(targetActive)
		}
	}
	return j.onTarget(ctx, func(all *admin.Targets, t *admin.Target) error {
		all.Remove(t)
		return nil
	})
}

// bindTarget adds or removes rules on who may log in: by address, by name, or both.
func (j *job) bindTarget(ctx context.Context) error {
	if j.has('B') || j.has('H') {
		return refuse(unsupported) // buses are of fibre channel
	}
	return j.onTarget(ctx, func(_ *admin.Targets, t *admin.Target) error {
		if s, ok := j.text['I']; ok {
			if err := j.changeRule(&t.ACL.Addresses, s, admin.ParseAddressRule); err != nil {
				return err
			}
		}
		if s, ok := j.text['Q']; ok {
			return j.changeRule(&t.ACL.Initiators, s, admin.ParseInitiatorName)
		}
		return nil
	})
}

func (j *job) changeRule(rules *[]string, s string, parse func(string) (string, error)) error {
	rule, err := parse(s)
	i := slices.Index(*rules, rule)
	switch {
	case j.op == "unbind" && (err != nil || i < 0):
		return refuse(noRule)
	case j.op == "unbind":
		*rules = slices.Delete(*rules, i, i+1)
	case err != nil:
		return err
	case i >= 0:
		return refuse(ruleExists)
	default:
		*rules = append(*rules, rule)
	}
	return nil
}

// setTarget changes one value of a target, by tgt's name for it.
func setTarget(t *admin.Target, name, value string) error {
	switch strings.ToLower(name) {
	case "state":
		state := strings.ToLower(value)
		if state != "ready" && state != "offline" {
			return invalid("the state must be ready or offline, not %q", value)
		}
		t.Offline = state == "offline"
		return nil
	case "redirectaddress", "redirectport", "redirectreason":
		return setRedirect(t, strings.ToLower(name), value)
	case "redirectcallback":
		return invalid("RedirectCallback is not supported; set RedirectAddress instead")
	}
	for _, s := range settings {
		if !strings.EqualFold(s.name, name) {
			continue
		}
		v, ok := s.parse(value)
		if !ok {
			return invalid("%s must be %s, not %q", s.name, s.want(), value)
		}
		if t.Settings == nil {
			t.Settings = map[string]string{}
		}
		t.Settings[s.name] = v
		return nil
	}
	return invalid("unknown target parameter %q", name)
}
