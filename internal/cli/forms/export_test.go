package forms

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

// NewRoot is cli.NewRoot. Package cli imports this package, so root_test.go sets the variable from outside.
var NewRoot func(*command.Invocation) *cobra.Command
