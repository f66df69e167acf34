package forms_test

import (
	"github.com/ashlarfs/ashlar/internal/cli"
	"github.com/ashlarfs/ashlar/internal/cli/forms"
)

func init() { forms.NewRoot = cli.NewRoot }
