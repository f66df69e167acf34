package command

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Args checks the number of arguments, and shows the usage if it is wrong. A negative maxArgs means no limit.
func Args(minArgs, maxArgs int) cobra.PositionalArgs {
	return func(c *cobra.Command, a []string) error {
		if len(a) < minArgs || maxArgs >= 0 && len(a) > maxArgs {
			return cmderr.Usagef("wrong number of arguments (%d); usage: %s", len(a), c.UseLine())
		}
		return nil
	}
}

// RejectUnknownCommand refuses an argument that is not a subcommand, and suggests a similar one.
func RejectUnknownCommand(c *cobra.Command, a []string) error {
	if len(a) > 0 {
		err := cmderr.Usagef("unknown command %q; see `%s --help`", a[0], c.CommandPath())
		c.SuggestionsMinimumDistance = 2
		if like := c.SuggestionsFor(a[0]); len(like) > 0 {
			err = cmderr.Hintf(err, "did you mean `%s %s`?", c.CommandPath(), like[0])
		}
		return err
	}
	return nil
}

// NewGroup returns a command that only has subcommands.
func NewGroup(use, short, long, example string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Example: example,
		Long: long + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Args: RejectUnknownCommand,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(verbs...)
	return c
}
