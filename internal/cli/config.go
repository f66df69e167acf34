package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
)

func newConfigCmd(g *global) *cobra.Command {
	return newNoun("config", "export, compare and apply the cluster's configuration",
		`Manages the configuration of the whole cluster as one TOML file.`,
		`  ashlar config export >site.toml
  ashlar config apply site.toml`,
		newConfigExportCmd(g), newConfigDiffCmd(g), newConfigApplyCmd(g))
}

func (g *global) warnOfConfig(text string) { fmt.Fprintf(g.Err, "warning: %s\n", ashlar.Escaped(text)) }

func newConfigExportCmd(g *global) *cobra.Command {
	o := siteconfig.ExportOptions{Warn: g.warnOfConfig}
	var output string
	c := &cobra.Command{
		Use: "export", Short: "print the configuration",
		Long: "Prints the cluster's configuration as TOML.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar config export >site.toml
  ashlar config export --secrets --output site.toml`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if info, err := os.Lstat(output); err == nil && !info.Mode().IsRegular() {
				return usagef("cannot replace %s: it is not a regular file; choose another --output", output)
			}
			return g.session(c.Context(), func(s *client.Client) error {
				text, err := siteconfig.Export(c.Context(), s, o)
				if err != nil {
					return err
				}
				return g.writeConfig(text, output)
			})
		},
	}
	c.Flags().BoolVar(&o.Secrets, "secrets", false, "include secret keys, passwords and password hashes")
	c.Flags().StringVar(&output, "output", "", "write to this file, which only you can read")
	return c
}

func (g *global) writeConfig(text []byte, output string) error {
	switch {
	case output != "" && output != "-":
		return config.WriteFile(output, text, 0o600)
	case g.json:
		f, err := siteconfig.Parse("export", text)
		if err != nil {
			return err
		}
		return printJSON(g.Out, f)
	}
	_, err := g.Out.Write(text)
	return err
}

// readConfig parses a file, or standard input for "-".
func (g *global) readConfig(file string) (_ *siteconfig.File, err error) {
	var text []byte
	if file == "-" {
		file = "standard input"
		text, err = io.ReadAll(io.LimitReader(withoutByteOrderMark(g.In), siteconfig.FileMax+1))
	} else {
		text, err = g.readTextFile(file, siteconfig.FileMax)
	}
	if err != nil {
		return nil, err
	}
	return siteconfig.Parse(file, text)
}

// configResult is the JSON output of diff and apply.
type configResult struct {
	// Changed reports that apply has changed the cluster. In a diff or a dry run, it would.
	Changed bool                `json:"changed"`
	Changes []siteconfig.Change `json:"changes"`
}

func (g *global) printChange(c siteconfig.Change) {
	if g.json {
		return
	}
	line := func(format string, a ...any) { fmt.Fprintln(g.Out, ashlar.Escaped(fmt.Sprintf(format, a...))) }
	line("%s %s", c.Action, c.Item())
	for _, d := range c.Settings {
		line("  %s: %s -> %s", d.Key, cmp.Or(d.Cluster, "(default)"), cmp.Or(d.File, "(default)"))
	}
	for _, effect := range c.NeedsForce {
		line("  needs --force: %s", effect)
	}
	for _, note := range c.Notes {
		line("  %s", note)
	}
	if c.Error != "" {
		line("  error: %s", c.Error)
	}
}

func isApplicable(c siteconfig.Change) bool { return c.Applicable() }

func newConfigDiffCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "diff FILE", Short: "compare a file with the cluster",
		Long: `Lists the differences between FILE and the cluster. Use - for standard input.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable, exitDiffers),
		Example: `  ashlar config diff site.toml
  ashlar config diff site.toml -json`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			f, err := g.readConfig(a[0])
			if err != nil {
				return err
			}
			return g.session(c.Context(), func(s *client.Client) error {
				changes, err := siteconfig.Diff(c.Context(), s, f)
				changes = siteconfig.ForcedFirst(changes)
				if err == nil && g.json {
					err = printJSON(g.Out, configResult{slices.ContainsFunc(changes, isApplicable), changes})
				}
				if err != nil || len(changes) == 0 {
					return err
				}
				for _, change := range changes {
					g.printChange(change)
				}
				return exitError{exitDiffers, errSaid}
			})
		},
	}
}

func newConfigApplyCmd(g *global) *cobra.Command {
	o := siteconfig.Options{Planned: g.printForced, Progress: g.printChange, Warn: g.warnOfConfig}
	var stages, known []string
	for _, stage := range siteconfig.Stages {
		known = append(known, string(stage))
	}
	c := &cobra.Command{
		Use: "apply FILE", Short: "create and update the items of a file",
		Long: `Validates FILE, and then creates and updates its items. Other items stay
unchanged. Use - for standard input.

Most settings that an item omits return to their defaults. A change that weakens
a restriction or endangers data needs --force, and is listed first.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar config apply site.toml --dry-run
  ashlar config apply site.toml --stage storage`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			for _, stage := range stages {
				if !slices.Contains(known, stage) {
					return usagef("invalid --stage %q: must be storage, images, services or jobs", stage)
				}
				o.Stages = append(o.Stages, siteconfig.Stage(stage))
			}
			f, err := g.readConfig(a[0])
			if err != nil {
				return err
			}
			return g.session(c.Context(), func(s *client.Client) error {
				changes, err := siteconfig.Apply(c.Context(), s, f, o)
				return cmp.Or(err, g.printApplied(siteconfig.ForcedFirst(changes), o.DryRun, err == nil))
			})
		},
	}
	f := c.Flags()
	f.BoolVar(&o.DryRun, "dry-run", false, "validate and list the changes, but make none")
	f.BoolVar(&o.Force, "force", false, "allow changes that may delete data or weaken security")
	f.BoolVar(&o.KeepGoing, "keep-going", false, "apply the valid items although others fail")
	f.StringVar(&o.KeyDir, "key-dir", "", "create missing client keys, and write their files to this directory")
	f.StringSliceVar(&stages, "stage", nil, "apply only these stages: storage, images, services, jobs")
	g.completeFlag(c, "stage", cobra.FixedCompletions(known, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// printForced lists the dangerous effects of the changes that are about to be made.
func (g *global) printForced(changes []siteconfig.Change) {
	for _, c := range changes {
		for _, effect := range c.NeedsForce {
			if c.Applicable() && !g.json {
				fmt.Fprintln(g.Out, ashlar.Escaped("allowed by --force: "+c.Item()+": "+effect))
			}
		}
	}
}

// printApplied prints the changes that Options.Progress and the error have not reported, and a summary.
func (g *global) printApplied(changes []siteconfig.Change, dryRun, succeeded bool) error {
	changed := 0
	for _, c := range changes {
		if c.Applied || dryRun && c.Applicable() {
			changed++
		}
		if c.Action == siteconfig.Manual || dryRun && (c.Applicable() || len(c.NeedsForce) > 0) {
			c.Error = "" // the command's error has it
			g.printChange(c)
		}
	}
	switch {
	case g.json && changes != nil:
		return printJSON(g.Out, configResult{changed > 0, changes})
	case !succeeded:
	case dryRun:
		g.sayf("changes to make: %d", changed)
	default:
		g.sayf("changes made: %d", changed)
	}
	return nil
}
