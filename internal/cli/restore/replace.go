package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// This file puts a file from the trash or a backup in the place of a current file.

// The help texts of the flags --overwrite and --force.
const (
	OverwriteHelp      = "replace the current file, which goes to the trash"
	OverwriteForceHelp = "with --overwrite: restore wider permissions, and replace files even without a trash or under an iSCSI host"
)

// RestoredName returns the first path that is usable out of r, report-restored.pdf, report-restored-2.pdf and so on.
// In the root of a volume, it varies the name of the volume.
func RestoredName(r command.VolumePath, isDir bool, usable func(command.VolumePath) bool) command.VolumePath {
	const tries = 100
	extension := path.Ext(r.Name)
	if isDir || extension == path.Base(r.Name) {
		extension = ""
	}
	free := r
	for n := 1; n <= tries && !usable(free); n++ {
		suffix := "-restored"
		if n > 1 {
			suffix += fmt.Sprint("-", n)
		}
		if free = command.NewVolumePath(r.Volume, strings.TrimSuffix(r.Name, extension)+suffix+extension); r.Name == "." {
			free = command.NewVolumePath(r.Volume+suffix, ".")
		}
	}
	return free
}

// Replacement restores a file next to the current one, and then renames it over that file.
type Replacement struct {
	inv     *command.Invocation
	force   bool
	Target  command.VolumePath
	Current fs.FileInfo        // nil if the target does not exist
	Staging command.VolumePath // where the caller must restore the file; the target if that does not exist
}

// PlanReplacement checks that a restored file may replace a target.
func PlanReplacement(ctx context.Context, inv *command.Invocation, target command.VolumePath, force bool) (*Replacement, error) {
	p := &Replacement{inv: inv, force: force, Target: target}
	err := inv.AtPath(ctx, target.Text, func(v *client.Volume, _ command.VolumePath) (err error) {
		if p.Current, err = v.Lstat(target.Name); errors.Is(err, fs.ErrNotExist) {
			p.Staging, err = target, nil
		} else if err == nil {
			p.Staging = RestoredName(target, false, func(r command.VolumePath) bool { _, err := v.Lstat(r.Name); return err != nil })
		}
		return err
	})
	switch {
	case err != nil || p.Current == nil:
		return p, err
	case p.Current.IsDir():
		return nil, cmderr.Usagef("%s is a directory: --overwrite needs the path of the file to replace", target.Text)
	}
	return p, ConfirmOverwrite(ctx, inv, target, force)
}

// ConfirmOverwrite refuses a restore over a path if the replaced files would be lost, or a host uses one as a LUN.
// Its refusal also mentions the permissions, because --force confirms those too.
func ConfirmOverwrite(ctx context.Context, inv *command.Invocation, target command.VolumePath, force bool) error {
	effects, err := inuse.Effects(ctx, inv, inuse.Below(target), inuse.LUNFails+", if its file is replaced")
	if err != nil {
		return err
	}
	for _, e := range effects {
		if e.Notice && (force || !inv.Asks() && len(effects.WithoutNotices()) == 0) { // otherwise the refusal has it
			fmt.Fprintln(inv.Err, "ashlar: warning:", e.Text)
		}
	}
	if force {
		return nil
	}
	kept, err := HasTrash(ctx, inv, target.Volume)
	if err != nil {
		return err
	}
	if !kept {
		effects.Losef("the trash of volume %s is off, so the replaced files in %s would be lost permanently", target.Volume, target.Text)
	}
	if len(effects.WithoutNotices()) == 0 {
		return inv.Confirm(effects)
	}
	return cmderr.NeedsForcef(effects.Confirm(false), "the earlier owners and permissions would return too; to keep the current files, restore to another path")
}

// Finish renames the restored file over the target. If that fails, the restored file stays, unless discard is set.
func (p *Replacement) Finish(ctx context.Context, discard bool) error {
	if p.Current == nil {
		return nil
	}
	return p.inv.AtPath(ctx, p.Target.Text, func(v *client.Volume, _ command.VolumePath) error {
		err := v.ReplaceWithRestored(p.Staging.Name, p.Target.Name, p.force)
		if err == nil {
			return v.Sync()
		}
		widening, widens := errors.AsType[*client.WideningError](err)
		// The copy loses its permissions first, so that nobody can read it in the trash.
		if discard && widens && v.Lchmod(p.Staging.Name, 0) == nil && v.Remove(p.Staging.Name) == nil {
			return ExplainWidening(p.Target.Volume, widening)
		} else if widens {
			err = command.Failf(ashlar.Conflict, "more users could access it (%s)", widening.Files[0].Change)
		}
		return cmderr.Hintf(fmt.Errorf("the file was restored as %s, and has not replaced the current file: %w", ashlar.Printable(p.Staging.Text), err),
			"to copy its contents into the current file, run `ashlar fs snapshot --replace %s %s`", command.ShellQuoted(p.Staging.Text), command.ShellQuoted(p.Target.Text))
	})
}
