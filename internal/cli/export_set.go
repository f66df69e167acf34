package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

func newExportSetCmd(g *global) *cobra.Command {
	var o exportOptions
	c := &cobra.Command{
		Use: "set PATH", Short: "change some settings of an NFS export",
		Long: `Changes the given settings of an export's rule, and keeps all others. If the
export has several rules, select one or more with --to. To turn a setting off,
write it as --read-only=false. "ashlar export add --help" explains the settings.
A change that weakens a restriction needs --force.

To change which clients have access, use "ashlar export add" and
"ashlar export remove".

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar export set main:/projects --manage-gids
  ashlar export set main:/projects --to 10.0.0.9 --read-only=false --force`,
		Args: args(1, 1), ValidArgsFunction: g.completeExports,
		RunE: func(c *cobra.Command, a []string) error { return runExportSet(g, c, &o, a[0]) },
	}
	c.Flags().StringSliceVar(&o.to, "to", nil, "change the existing rule for these clients; may be repeated")
	o.addFlags(g, c)
	hideDefaults(c)
	return c
}

func runExportSet(g *global, c *cobra.Command, o *exportOptions, arg string) error {
	if !givesFlag(c, "to") {
		return usagef("nothing to set; --to only selects a rule, so give a flag such as --read-only")
	}
	if err := o.rule.SetSecurity(strings.Join(o.sec, ":"), strings.Join(o.xprtsec, ":")); err != nil {
		return usagef("--%v", err)
	}
	dir, err := locateDirectory(g, arg)
	if err != nil {
		return err
	}
	ctx := c.Context()
	return g.withExports(ctx, func(f *files) error {
		all, _, err := admin.ReadExports(ctx, f.c)
		if err != nil {
			return err
		}
		var was settingValues
		var now *admin.Export
		if err := admin.ChangeExport(ctx, g.confirmedExports(f.c), dir.volume, dir.name, func(e *admin.Export) error {
			was, now = exportSettings(e), e
			return o.apply(c, e)
		}); err != nil {
			return err
		}
		if err := f.c.Admin().AwaitExports(ctx); err != nil {
			return err
		}
		g.warnOfNesting(all, now)
		g.warnOfNoKeytab(ctx, f, *now)
		return g.printChangedSettings("export", now.Source(), was, exportSettings(now))
	})
}

// apply changes the settings that the flags of "export set" give.
func (o *exportOptions) apply(c *cobra.Command, e *admin.Export) error {
	selected := o.to
	if len(selected) == 0 && givesFlag(c, "mount") {
		if len(e.Rules) != 1 {
			return usagef("export %s has %d rules; select one with --to (see `ashlar export list`)", e.Source(), len(e.Rules))
		}
		selected = []string{e.Rules[0].To}
	}
	setIfGiven(c, "mount", &e.Mount, o.mount)
	for _, to := range selected {
		r := e.RuleFor(to)
		if r == nil {
			return hintf(failf(ashlar.NotExist, "export %s has no rule for %s", e.Source(), to), "to allow more clients, use `ashlar export add`")
		}
		if r.Squash == admin.SquashNone && c.Flags().Changed("squash") { // the IDs were not in use, so 0 was no choice
			r.UID, r.GID = cmp.Or(r.UID, ashlar.Nobody), cmp.Or(r.GID, ashlar.Nobody)
		}
		setIfGiven(c, "read-only", &r.ReadOnly, o.rule.ReadOnly)
		setIfGiven(c, "squash", &r.Squash, admin.Squash(o.squash))
		setIfGiven(c, "uid", &r.UID, o.rule.UID)
		setIfGiven(c, "gid", &r.GID, o.rule.GID)
		setIfGiven(c, "any-port", &r.AnyPort, o.rule.AnyPort)
		setIfGiven(c, "manage-gids", &r.ManageGIDs, o.rule.ManageGIDs)
		setIfGiven(c, "ino32", &r.Ino32, o.rule.Ino32)
		setIfGiven(c, "sec", &r.Sec, o.rule.Sec)
		setIfGiven(c, "xprtsec", &r.Xprtsec, o.rule.Xprtsec)
	}
	e.AnonymousRoot = true
	return nil
}

func exportSettings(e *admin.Export) settingValues {
	v := settingValues{"mount": e.Mount}
	for _, r := range e.Rules {
		for name, value := range map[string]any{
			"read-only": r.ReadOnly, "squash": r.Squash, "uid": r.UID, "gid": r.GID, "any-port": r.AnyPort,
			"manage-gids": r.ManageGIDs, "ino32": r.Ino32, "sec": cmp.Or(r.Sec, admin.SecSys), "xprtsec": r.Xprtsec,
		} {
			v[name+" for "+r.To] = fmt.Sprint(value)
		}
	}
	return v
}

func readExports(ctx context.Context, docs ashlar.DocumentReader) ([]admin.Export, error) {
	all, _, err := admin.ReadExports(ctx, docs)
	return all, err
}

// confirmedExports returns a store in which weakening an export needs --force.
func (g *global) confirmedExports(docs ashlar.DocumentStore) ashlar.DocumentStore {
	return checked(docs, readExports, func(was, now []admin.Export) error {
		return g.confirm(append(weakening.Exports(was, now), weakening.ReadOnlyExports(was, now)...))
	})
}

// checkRulesKept fails if adding exports has changed a mount path, or a rule for the same clients.
func checkRulesKept(was, now []admin.Export) error {
	for _, old := range was {
		i := slices.IndexFunc(now, func(e admin.Export) bool { return e.Source() == old.Source() })
		if i < 0 {
			continue
		}
		kept := admin.Export{Mount: now[i].Mount}
		for _, r := range old.Rules {
			if !slices.Contains(now[i].Rules, r) {
				to := r.To // the new rule may spell its clients differently
				r = *cmp.Or(now[i].RuleFor(to), &r)
				r.To = to
			}
			kept.Rules = append(kept.Rules, r)
		}
		if changes := changedSettings(exportSettings(&old), exportSettings(&kept)); len(changes) > 0 {
			return errTaken("export "+old.Source(), changes, "export set "+shellQuoted(old.Source()))
		}
	}
	return nil
}
