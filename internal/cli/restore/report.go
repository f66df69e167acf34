package restore

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// HasTrash reports whether a volume keeps deleted files in a trash.
func HasTrash(ctx context.Context, inv *command.Invocation, volume string) (on bool, err error) {
	err = inv.Admin(func(a *admin.Conn) error {
		v, err := a.Volume(ctx, volume)
		on = err == nil && v.Trash.Retention > 0
		return err
	})
	return on, err
}

// ExplainWidening lists the files whose permissions keep a restore from overwriting them.
func ExplainWidening(volume string, e *client.WideningError) error {
	const next = "to keep the current permissions, restore to another path with --to PATH, or restore only other paths"
	if e.Started {
		return cmderr.NeedsForcef(fmt.Errorf("the restore is incomplete, because permissions have changed while it was running: %w", e), next)
	}
	effects := make(weakening.Effects, len(e.Files))
	for i, f := range e.Files {
		effects[i].Text = ashlar.Printable(volume+":"+path.Join("/", f.Path)) + ": " + f.Change
	}
	return cmderr.NeedsForcef(effects.Confirm(false), next)
}

// WarnOfFiles prints a warning with a list of files, unless the list is empty.
func WarnOfFiles(inv *command.Invocation, names []ashlar.Name, warning, next string) {
	if len(names) == 0 {
		return
	}
	fmt.Fprintln(inv.Err, "ashlar: warning:", warning)
	for _, name := range slices.Sorted(slices.Values(names)) {
		fmt.Fprintln(inv.Err, "   ", ashlar.Printable(string(name)))
	}
	fmt.Fprintln(inv.Err, "  next:", next)
}
