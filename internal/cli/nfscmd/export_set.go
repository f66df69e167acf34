package nfscmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newExportSetCmd(inv *command.Invocation) *cobra.Command {
	var to []string
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set PATH", Short: "change some settings of an NFS export",
		Long: `Changes the given settings of an export's rule, and keeps all others. If the
export has several rules, select one or more with --to. To turn a setting off,
write it as --read-only=false. "ashlar export add --help" explains the settings.
A change that weakens a restriction needs --force.

To change which clients have access, use "ashlar export add" and
"ashlar export remove".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar export set main:/projects --manage-gids
  ashlar export set main:/projects --to 10.0.0.9 --read-only=false --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteExports(inv),
		RunE: func(c *cobra.Command, a []string) error { return runExportSet(inv, c, given, to, a[0]) },
	}
	c.Flags().StringSliceVar(&to, "to", nil, "change the existing rule for these clients; may be repeated")
	inv.AddSetFlags(c, given, schema.Exports.Fields, schema.ExportRules.Fields)
	return c
}

func runExportSet(inv *command.Invocation, c *cobra.Command, given field.Changes, to []string, arg string) error {
	if len(given) == 0 {
		return command.NothingToSet(c)
	}
	dir, err := command.LocateDirectory(inv, arg)
	if err != nil {
		return err
	}
	ctx := c.Context()
	return withExports(ctx, inv, func(f *command.Files) error {
		all, _, err := admin.ReadExports(ctx, f.Client)
		if err != nil {
			return err
		}
		var was command.SettingValues
		var now *admin.Export
		if err := admin.ChangeExport(ctx, confirmedExports(inv, f.Client), dir.Volume, dir.Name, func(e *admin.Export) error {
			was, now = exportSettings(e), e
			return changeExport(e, given, to)
		}); err != nil {
			return err
		}
		if err := f.Client.Admin().AwaitExports(ctx); err != nil {
			return err
		}
		warnOfNesting(inv, all, now)
		warnOfNoKeytab(ctx, inv, f, *now)
		return inv.PrintChangedSettings("export", now.Source(), was, exportSettings(now))
	})
}

// changeExport makes the given changes in an export, and in its rules for the selected clients.
func changeExport(e *admin.Export, given field.Changes, selected []string) error {
	if len(selected) == 0 && schema.ExportRules.Concerns(given) {
		if len(e.Rules) != 1 {
			return cmderr.Usagef("export %s has %d rules; select one with --to (see `ashlar export list`)", e.Source(), len(e.Rules))
		}
		selected = []string{e.Rules[0].To}
	}
	schema.Exports.Apply(e, given)
	for _, to := range selected {
		r := e.RuleFor(to)
		if r == nil {
			return cmderr.Hintf(command.Failf(ashlar.NotExist, "export %s has no rule for %s", e.Source(), to), "to allow more clients, use `ashlar export add`")
		}
		if r.Squash == admin.SquashNone && given.Has("squash") { // the IDs were not in use, so 0 was no choice
			r.UID, r.GID = cmp.Or(r.UID, ashlar.Nobody), cmp.Or(r.GID, ashlar.Nobody)
		}
		schema.ExportRules.Apply(r, given)
	}
	e.AnonymousRoot = true
	return nil
}

func exportSettings(e *admin.Export) command.SettingValues {
	v := schema.Exports.Texts(e)
	for _, r := range e.Rules {
		for flag, text := range schema.ExportRules.Texts(&r) {
			v[flag+" for "+r.To] = text
		}
		v["xprtsec for "+r.To] = r.Xprtsec // as in the record, where it is empty by default
	}
	return v
}

// ReadExports returns all NFS exports.
func ReadExports(ctx context.Context, docs ashlar.DocumentReader) ([]admin.Export, error) {
	all, _, err := admin.ReadExports(ctx, docs)
	return all, err
}

// confirmedExports returns a store in which weakening an export needs --force.
func confirmedExports(inv *command.Invocation, docs ashlar.DocumentStore) ashlar.DocumentStore {
	return command.CheckedStore(docs, ReadExports, func(was, now []admin.Export) error {
		return inv.Confirm(append(weakening.Exports(was, now), weakening.ReadOnlyExports(was, now)...))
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
		if changes := command.ChangedSettings(exportSettings(&old), exportSettings(&kept)); len(changes) > 0 {
			return command.ExistsError("export "+old.Source(), changes, "export set "+command.ShellQuoted(old.Source()))
		}
	}
	return nil
}
