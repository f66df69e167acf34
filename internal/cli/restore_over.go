package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// This file puts a file from the trash or a backup in the place of a current file.

const (
	overwriteHelp      = "replace the current file, which goes to the trash"
	overwriteForceHelp = "with --overwrite: restore wider permissions, and replace files even without a trash or under an iSCSI host"
)

// restoredName returns the first path that is usable out of r, report-restored.pdf, report-restored-2.pdf and so on.
// In the root of a volume, it varies the name of the volume.
func restoredName(r remote, isDir bool, usable func(remote) bool) remote {
	const tries = 100
	extension := path.Ext(r.name)
	if isDir || extension == path.Base(r.name) {
		extension = ""
	}
	free := r
	for n := 1; n <= tries && !usable(free); n++ {
		suffix := "-restored"
		if n > 1 {
			suffix += fmt.Sprint("-", n)
		}
		if free = remoteAt(r.volume, strings.TrimSuffix(r.name, extension)+suffix+extension); r.name == "." {
			free = remoteAt(r.volume+suffix, ".")
		}
	}
	return free
}

// fileReplacement restores a file next to the current one, and then renames it over that file.
type fileReplacement struct {
	g       *global
	force   bool
	target  remote
	current fs.FileInfo // nil if the target does not exist
	beside  remote      // where the caller must restore the file; the target if that does not exist
}

// planReplacement checks that a restored file may replace a target.
func (g *global) planReplacement(ctx context.Context, target remote, force bool) (*fileReplacement, error) {
	p := &fileReplacement{g: g, force: force, target: target}
	err := g.at(ctx, target.text, func(v *client.Volume, _ remote) (err error) {
		if p.current, err = v.Lstat(target.name); errors.Is(err, fs.ErrNotExist) {
			p.beside, err = target, nil
		} else if err == nil {
			p.beside = restoredName(target, false, func(r remote) bool { _, err := v.Lstat(r.name); return err != nil })
		}
		return err
	})
	switch {
	case err != nil || p.current == nil:
		return p, err
	case p.current.IsDir():
		return nil, usagef("%s is a directory: --overwrite needs the path of the file to replace", target.text)
	}
	return p, g.confirmOverwrite(ctx, target, force)
}

// confirmOverwrite refuses a restore over a path if the replaced files would be lost, or a host uses one as a LUN.
// Its refusal also mentions the permissions, because --force confirms those too.
func (g *global) confirmOverwrite(ctx context.Context, target remote, force bool) error {
	effects, err := g.lunEffects(ctx, lunsBelow(target), lunFails+", if its file is replaced")
	if err != nil {
		return err
	}
	for _, e := range effects {
		if e.Notice && (force || !g.asks() && len(effects.WithoutNotices()) == 0) { // otherwise the refusal has it
			fmt.Fprintln(g.Err, "ashlar: warning:", e.Text)
		}
	}
	if force {
		return nil
	}
	kept, err := g.hasTrash(ctx, target.volume)
	if err != nil {
		return err
	}
	if !kept {
		effects.Losef("the trash of volume %s is off, so the replaced files in %s would be lost permanently", target.volume, target.text)
	}
	if len(effects.WithoutNotices()) == 0 {
		return g.confirm(effects)
	}
	return cmderr.NeedsForcef(effects.Confirm(false), "the earlier owners and permissions would return too; to keep the current files, restore to another path")
}

// finish renames the restored file over the target. If that fails, the restored file stays, unless discard is set.
func (p *fileReplacement) finish(ctx context.Context, discard bool) error {
	if p.current == nil {
		return nil
	}
	return p.g.at(ctx, p.target.text, func(v *client.Volume, _ remote) error {
		err := v.ReplaceWithRestored(p.beside.name, p.target.name, p.force)
		if err == nil {
			return v.Sync()
		}
		widening, widens := errors.AsType[*client.WideningError](err)
		// The copy loses its permissions first, so that nobody can read it in the trash.
		if discard && widens && v.Lchmod(p.beside.name, 0) == nil && v.Remove(p.beside.name) == nil {
			return explainWidening(p.target.volume, widening)
		} else if widens {
			err = failf(ashlar.Conflict, "more users could access it (%s)", widening.Files[0].Change)
		}
		return hintf(fmt.Errorf("the file was restored as %s, and has not replaced the current file: %w", ashlar.Printable(p.beside.text), err),
			"to copy its contents into the current file, run `ashlar fs snapshot --replace %s %s`", shellQuoted(p.beside.text), shellQuoted(p.target.text))
	})
}
