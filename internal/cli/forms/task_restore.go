package forms

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/cli/trashcmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/report"
)

// The task "restore" takes its source from one of the hidden answers "snapshot", "backup" and "trash". The last has
// the ID of an entry, or allOfTrash. The answer "folder" is set if the source is a directory.

// allOfTrash selects all entries at and below the path.
const allOfTrash = "0"

// pathState says what a restore would find at its destination.
type pathState int

const (
	pathFree       pathState = iota
	pathNoVolume             // its volume does not exist
	pathUnfinished           // it has an interrupted restore from a backup
	pathHasFile
	pathHasFolder
)

func (t *task) pathState(ctx context.Context, r command.VolumePath) (state pathState, err error) {
	if !slices.ContainsFunc(t.Status.Volumes, func(v report.VolumeStatus) bool { return v.Name == r.Volume }) {
		return pathNoVolume, nil
	}
	err = t.inv.AtPath(ctx, r.Text, func(v *client.Volume, _ command.VolumePath) error {
		fi, err := v.Lstat(r.Name)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, ashlar.Invalid): // the masters can restore a name that is not UTF-8
			return nil
		case err != nil:
			return err
		case !fi.IsDir():
			state = pathHasFile
			return nil
		}
		// The target of a restore from a backup stays private until it is complete.
		if state = pathHasFolder; t.Answers["backup"] == "" || t.Answers["folder"] == "" || fi.Mode().Perm() != 0o700 {
			return nil
		}
		entries, err := v.ReadDir(r.Name)
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return stream.IsUnfinished(e.Name()) }) {
			state = pathUnfinished
		}
		return err
	})
	return state, err
}

func (t *task) askRestore(ctx context.Context) (*console.Questions, error) {
	r, err := t.chosenPath()
	if err != nil {
		return nil, err
	}
	a := t.Answers
	qs := &console.Questions{Button: "Restore", List: []console.Question{pathQuestion}}
	for _, key := range []string{"snapshot", "backup", "trash", "folder"} {
		qs.List = append(qs.List, console.Question{Key: key, Control: console.Hidden})
	}
	from := "the trash"
	switch {
	case a["snapshot"] != "":
		from = "the snapshot " + a["snapshot"]
	case a["backup"] != "":
		from = "the backup " + a["backup"]
	case a["trash"] == allOfTrash:
		qs.Intro = "Restores the deleted files in " + ashlar.Printable(a["path"]) + " to their original places. A deleted folder returns as it was when it was deleted. No existing file is replaced."
		qs.List = append(qs.List, console.Question{
			Key: "all", Label: "Also restore the files that were deleted earlier", Control: console.Checkbox,
			Help: "That includes old lock files, which can block a program, and old journals, which can undo changes of a database.",
		})
		return qs, nil
	}
	qs.Intro = "Restores " + ashlar.Printable(a["path"]) + " from " + from + "."
	states := map[command.VolumePath]pathState{}
	free := restore.RestoredName(r, a["folder"] != "", func(r command.VolumePath) bool {
		states[r], _ = t.pathState(ctx, r) // the plan reports an error
		return states[r] < pathHasFile
	})
	to := console.Question{Key: "to", Label: "Restore as", Control: console.FileName, Required: true, Default: a["path"], Help: "This is the original path."}
	if free != r {
		to.Default, to.Help = free.Text, "The original path is in use, so the restored copy gets another name."
	}
	switch states[free] {
	case pathUnfinished:
		to.Help = "This folder has an unfinished restore, which will continue."
	case pathNoVolume:
		if to.Help += " The task creates the volume."; r.Name != "." {
			to.Help += " Only root can enter it until you edit its permissions."
		}
	default:
		to.Help += " To restore into a folder, end its path with a slash."
	}
	qs.List = append(qs.List, to)
	overwrite := console.Question{Key: "overwrite", Control: console.Checkbox}
	switch {
	case states[r] == pathHasFile && a["folder"] == "":
		overwrite.Label, overwrite.Help = "Replace the current file instead", "The file returns to its original path. The current file goes to the trash."
	case states[r] == pathHasFolder && a["folder"] != "" && a["snapshot"] != "":
		overwrite.Label, overwrite.Help = "Replace the current files instead", "The files return to their original paths. Changed files go to the trash, and new files stay."
	default:
		return qs, nil
	}
	qs.List = append(qs.List, overwrite, console.Question{
		Key: "force", Label: "Replace in any case", Control: console.Checkbox, Advanced: true,
		Help: "Also restores owners and permissions that give users more access than now. If the volume has no trash, replaced files are lost. A LUN stops working if its file is replaced.",
	})
	return qs, nil
}

func (t *task) planRestore(ctx context.Context) error {
	r, err := t.chosenPath()
	if err != nil {
		return err
	}
	a, to, argument := t.Answers, r, r.Text
	if a["to"] != "" && a["overwrite"] == "" {
		if to, argument, err = t.planDestination(ctx, r); err != nil {
			return err
		}
	}
	moved := map[bool]string{true: argument}[to != r]
	var step *console.Step
	switch {
	case a["snapshot"] != "":
		step = t.run("Restore from the snapshot", "snapshot restore", []string{a["snapshot"], path.Join("/", r.Name)}, "to", moved, "overwrite", a["overwrite"])
	case a["backup"] != "":
		name, id, _ := strings.Cut(a["backup"], "/")
		var j *job.Job
		if err := t.inv.Admin(func(c *admin.Conn) (err error) { j, err = job.Read(ctx, c, name); return err }); err != nil {
			return err
		}
		step = t.run("Restore from the backup", "backup restore", []string{name, argument}, "backup", id, "path", path.Join("/", r.Name),
			"source", map[bool]string{true: r.Volume + ":"}[j.Site], "key-file", console.HeldKey, "resume", a["folder"], "overwrite", a["overwrite"])
	default: // the key of an S3 object need not be a clean path
		step = t.run("Restore from the trash", "trash restore", []string{a["path"]}, "id", strings.TrimLeft(a["trash"], "0"), "to", moved, "all", a["all"], "overwrite", a["overwrite"])
		if a["folder"] != "" || a["trash"] == allOfTrash {
			t.plan.Finish = func(ctx context.Context, _ string) ([]console.Instruction, error) { return t.checkNothingLeft(ctx, to) }
		}
	}
	if a["overwrite"] != "" && a["force"] != "" {
		step.Call.Flags["force"] = []string{"true"}
	}
	t.plan.Done, t.plan.PageName = ashlar.Printable(to.Text)+" is restored", "Show it"
	t.plan.Page = console.FilesURL(command.NewVolumePath(to.Volume, path.Dir(to.Name)).Text)
	return nil
}

// planDestination checks the answer "to", and plans its volume. It returns the path of the restored file or folder,
// and the argument that names that path to the commands.
func (t *task) planDestination(ctx context.Context, original command.VolumePath) (to command.VolumePath, argument string, _ error) {
	a := t.Answers
	to, ok := command.ParseVolumePath(a["to"])
	fromBackup := a["backup"] != ""
	if !ok {
		return to, "", wrongf("to", "Enter a volume and a path, such as %s.", original.Text)
	}
	if to = command.NewVolumePath(to.Volume, to.Name); to.Volume != original.Volume && !fromBackup {
		return to, "", wrongf("to", "Enter a path in volume %s. Only a backup can be restored to another volume.", original.Volume)
	}
	state, err := t.pathState(ctx, to)
	argument = to.Text
	switch into := command.NewVolumePath(to.Volume, path.Join(to.Name, path.Base(original.Name))); {
	case err != nil || !strings.HasSuffix(a["to"], "/") || original.Name == "." || a["to"] == a["path"]:
	case state == pathHasFolder, to.Name == ".":
		to, argument = into, into.Text
		state, err = t.pathState(ctx, to)
	case state == pathHasFile || a["folder"] != "":
	case a["trash"] != "":
		return to, "", wrongf("to", "The folder %s does not exist. Create it under Files, or enter another path.", to.Text)
	default: // the command creates the folder like the original one
		to, argument = into, to.Text+"/"
	}
	switch {
	case err != nil:
		return to, "", wrongIf("to", err)
	case state >= pathHasFile:
		return to, "", wrongf("to", "%s already exists. Enter another path.", to.Text)
	case state != pathNoVolume:
	case !fromBackup || to.Volume != original.Volume && to.Name != ".":
		return to, "", wrongf("to", "There is no volume %s. Enter a volume and a path, such as %s.", to.Volume, original.Text)
	default:
		t.run("Create the volume", "volume create", []string{to.Volume}, "mode", "700").Quiet = true
	}
	return to, argument, nil
}

// checkNothingLeft returns a [console.Incomplete] if the trash still has a file of a restored folder whose path is free.
// Temporary files do not count.
func (t *task) checkNothingLeft(ctx context.Context, dir command.VolumePath) ([]console.Instruction, error) {
	var entries []admin.TrashEntry
	var left command.VolumePath
	err := t.inv.Admin(func(c *admin.Conn) (err error) {
		entries, err = c.Trash(ctx, admin.TrashFilter{Volume: dir.Volume, Path: path.Join("/", dir.Name)}, console.TrashListMax)
		return err
	})
	if err == nil {
		err = t.inv.AtPath(ctx, dir.Text, func(v *client.Volume, _ command.VolumePath) error {
			for _, e := range entries {
				if r := command.NewVolumePath(dir.Volume, e.Path); !e.Temporary && trashcmd.IsFreePath(v, r.Name) {
					left = r
					break
				}
			}
			return nil
		})
	}
	if err != nil || left.Text == "" {
		return nil, err
	}
	rest := console.Instruction{
		Title: "Files that were deleted earlier", Note: "They are still in the trash, and will expire. One of them is " + ashlar.Printable(left.Text) + ".",
		Link: "Restore the rest", LinkURL: console.TaskURL("restore", "path", dir.Text, "trash", allOfTrash, "all", "true", "back", console.TrashURL(dir.Text)),
	}
	if slices.ContainsFunc(entries, func(e admin.TrashEntry) bool { return e.Temporary }) { // which would return too
		rest.Link, rest.LinkURL = "Choose them in the trash", console.TrashURL(dir.Text)
	}
	return []console.Instruction{rest}, console.Incomplete(ashlar.Printable(dir.Text) + " is restored without the files that were deleted earlier")
}
