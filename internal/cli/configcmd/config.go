package configcmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// NewConfig returns `ashlar config`.
func NewConfig(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("config", "export, compare and apply the cluster's configuration",
		`Manages the configuration of the whole cluster as one TOML file.`,
		`  ashlar config export >site.toml
  ashlar config apply site.toml`,
		newConfigExportCmd(inv), newConfigDiffCmd(inv), newConfigApplyCmd(inv))
}

func newConfigExportCmd(inv *command.Invocation) *cobra.Command {
	o := siteconfig.ExportOptions{Warn: inv.Warn}
	var output string
	c := &cobra.Command{
		Use: "export", Short: "print the configuration",
		Long: "Prints the cluster's configuration as TOML.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar config export >site.toml
  ashlar config export --secrets --output site.toml`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if info, err := os.Lstat(output); err == nil && !info.Mode().IsRegular() {
				return cmderr.Usagef("cannot replace %s: it is not a regular file; choose another --output", output)
			}
			return inv.Session(c.Context(), func(s *client.Client) error {
				text, err := siteconfig.Export(c.Context(), s, o)
				if err != nil {
					return err
				}
				return writeConfig(inv, text, output)
			})
		},
	}
	c.Flags().BoolVar(&o.Secrets, "secrets", false, "include secret keys, passwords and password hashes")
	c.Flags().StringVar(&output, "output", "", "write to this file, which only you can read")
	return c
}

func writeConfig(inv *command.Invocation, text []byte, output string) error {
	switch {
	case output != "" && output != "-":
		return config.WriteFile(output, text, 0o600)
	case inv.JSON:
		f, err := siteconfig.Parse("export", text)
		if err != nil {
			return err
		}
		return command.PrintJSON(inv.Out, f)
	}
	_, err := inv.Out.Write(text)
	return err
}

// readConfig parses a file, or standard input for "-".
func readConfig(inv *command.Invocation, file string) (_ *siteconfig.File, err error) {
	var text []byte
	if file == "-" {
		file = "standard input"
		text, err = io.ReadAll(io.LimitReader(textenc.NewReader(inv.In), siteconfig.FileMax+1))
	} else {
		text, err = inv.ReadTextFile(file, siteconfig.FileMax)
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

// PrintChange prints one difference between the cluster and a configuration file.
func PrintChange(inv *command.Invocation, c siteconfig.Change) {
	if inv.JSON {
		return
	}
	line := func(format string, a ...any) { fmt.Fprintln(inv.Out, ashlar.Escaped(fmt.Sprintf(format, a...))) }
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

func newConfigDiffCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "diff FILE", Short: "compare a file with the cluster",
		Long: `Lists the differences between FILE and the cluster. Use - for standard input.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable, exit.Differs),
		Example: `  ashlar config diff site.toml
  ashlar config diff site.toml -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			f, err := readConfig(inv, a[0])
			if err != nil {
				return err
			}
			return inv.Session(c.Context(), func(s *client.Client) error {
				changes, err := siteconfig.Diff(c.Context(), s, f)
				changes = siteconfig.ForcedFirst(changes)
				if err == nil && inv.JSON {
					err = command.PrintJSON(inv.Out, configResult{slices.ContainsFunc(changes, isApplicable), changes})
				}
				if err != nil || len(changes) == 0 {
					return err
				}
				for _, change := range changes {
					PrintChange(inv, change)
				}
				return exit.Error{Code: exit.Differs, Err: command.ErrReported}
			})
		},
	}
}

func newConfigApplyCmd(inv *command.Invocation) *cobra.Command {
	o := siteconfig.Options{Planned: func(changes []siteconfig.Change) { printForced(inv, changes) }, Progress: func(c siteconfig.Change) { PrintChange(inv, c) }, Warn: inv.Warn}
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

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar config apply site.toml --dry-run
  ashlar config apply site.toml --stage storage`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			for _, stage := range stages {
				if !slices.Contains(known, stage) {
					return cmderr.Usagef("invalid --stage %q: must be storage, images, services or jobs", stage)
				}
				o.Stages = append(o.Stages, siteconfig.Stage(stage))
			}
			f, err := readConfig(inv, a[0])
			if err != nil {
				return err
			}
			return inv.Session(c.Context(), func(s *client.Client) error {
				changes, err := siteconfig.Apply(c.Context(), s, f, o)
				return cmp.Or(err, printApplied(inv, siteconfig.ForcedFirst(changes), o.DryRun, err == nil))
			})
		},
	}
	f := c.Flags()
	f.BoolVar(&o.DryRun, "dry-run", false, "validate and list the changes, but make none")
	f.BoolVar(&o.Force, "force", false, "allow changes that may delete data or weaken security")
	f.BoolVar(&o.KeepGoing, "keep-going", false, "apply the valid items although others fail")
	f.StringVar(&o.KeyDir, "key-dir", "", "create missing client keys, and write their files to this directory")
	f.StringSliceVar(&stages, "stage", nil, "apply only these stages: storage, images, services, jobs")
	inv.CompleteFlag(c, "stage", cobra.FixedCompletions(known, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// printForced lists the dangerous effects of the changes that are about to be made.
func printForced(inv *command.Invocation, changes []siteconfig.Change) {
	for _, c := range changes {
		for _, effect := range c.NeedsForce {
			if c.Applicable() && !inv.JSON {
				fmt.Fprintln(inv.Out, ashlar.Escaped("allowed by --force: "+c.Item()+": "+effect))
			}
		}
	}
}

// printApplied prints the changes that Options.Progress and the error have not reported, and a summary.
func printApplied(inv *command.Invocation, changes []siteconfig.Change, dryRun, succeeded bool) error {
	changed := 0
	for _, c := range changes {
		if c.Applied || dryRun && c.Applicable() {
			changed++
		}
		if c.Action == siteconfig.Manual || dryRun && (c.Applicable() || len(c.NeedsForce) > 0) {
			c.Error = "" // the command's error has it
			PrintChange(inv, c)
		}
	}
	switch {
	case inv.JSON && changes != nil:
		return command.PrintJSON(inv.Out, configResult{changed > 0, changes})
	case !succeeded:
	case dryRun:
		inv.Sayf("changes to make: %d", changed)
	default:
		inv.Sayf("changes made: %d", changed)
	}
	return nil
}
