package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

// This file has the tasks behind the buttons of the file browser.

var pathQuestion = console.Question{Key: "path", Control: console.Hidden}

// chosenPath returns the path that the file browser has passed.
func (t *task) chosenPath() (remote, error) {
	r, ok := parseRemote(t.Answers["path"])
	if !ok {
		return r, usagef("no file is chosen: open Files, and use the button of a file or folder")
	}
	return remoteAt(r.volume, r.name), nil
}

// chosenFile is chosenPath for a file that must exist.
func (t *task) chosenFile(ctx context.Context) (remote, fs.FileInfo, error) {
	r, err := t.chosenPath()
	if err != nil {
		return r, nil, err
	}
	fi, err := t.lstat(ctx, r)
	if err == nil && fi == nil {
		err = failf(ashlar.NotExist, "%s does not exist any more", r.text)
	}
	return r, fi, err
}

// accessClauses has the symbolic mode for each level of access, with %[1]s for u, g or o. A file stays executable.
var accessClauses = map[string]string{"none": "%[1]s-rwx", "read": "%[1]s+rX,%[1]s-w", "write": "%[1]s+rwX"}

// accessLevel returns the level of access that a mode gives to a class, or "" if it has no name.
func accessLevel(m fs.FileMode, class rune) string {
	bits := m.Perm() >> classShift[class] & 7
	if !m.IsDir() && bits > 1 {
		bits |= 1
	}
	return map[fs.FileMode]string{0: "none", 5: "read", 7: "write"}[bits]
}

// accessQuestions asks for an owner and permissions. The defaults come from a file.
func accessQuestions(fi fs.FileInfo) []console.Question {
	list := []console.Question{
		{Key: "user", Label: "Owner", Default: fmt.Sprint(attrOf(fi).UID), Required: true, Help: "A user ID, or a name that this node knows. 0 is root."},
		{Key: "group", Label: "Group", Default: fmt.Sprint(attrOf(fi).GID), Required: true},
	}
	for i, class := range "ugo" {
		q := console.Question{
			Key: string(class), Label: []string{"The owner can", "The group can", "All others can"}[i], Control: console.Menu, Default: accessLevel(fi.Mode(), class),
			Choices: []console.Choice{{Value: "write", Note: "Read and write"}, {Value: "read", Note: "Only read"}, {Value: "none", Note: "Do nothing"}},
		}
		if q.Default == "" {
			q.Choices = append(q.Choices, console.Choice{Note: "Keep " + fi.Mode().Perm().String()[1+3*i:4+3*i]})
		}
		list = append(list, q)
	}
	return append(list, console.Question{Key: "mode", Label: "Mode", Example: "2770 or g+s", Advanced: true, Help: "A mode for chmod. It is used instead of the three choices."})
}

// wasPrefix begins the key of a hidden question that has the value with which another question was opened.
const wasPrefix = "was-"

// withFormerValues adds a hidden question for the default of each question.
func withFormerValues(list []console.Question) []console.Question {
	for _, q := range list {
		list = append(list, console.Question{Key: wasPrefix + q.Key, Control: console.Hidden, Default: q.Default})
	}
	return list
}

// changedAnswer returns an answer, or "" if the user has not changed it. The task then keeps a value that somebody
// else has set meanwhile. A recursive change uses every answer.
func (t *task) changedAnswer(key string) string {
	if t.Answers[key] == t.Answers[wasPrefix+key] && t.Answers["recursive"] == "" {
		return ""
	}
	return t.Answers[key]
}

// chosenAccess returns the owner and the mode that the changed answers ask for.
func (t *task) chosenAccess(ctx context.Context) (owner fileOwner, mode modeChange, err error) {
	if owner.uid, err = accountID(ctx, "user", t.changedAnswer("user")); err != nil {
		return owner, "", wrongf("user", "Node %s does not know this user. Enter a numeric ID, such as 1000.", t.Node)
	}
	if owner.gid, err = accountID(ctx, "group", t.changedAnswer("group")); err != nil {
		return owner, "", wrongf("group", "Node %s does not know this group. Enter a numeric ID, such as 1000.", t.Node)
	}
	var clauses []string
	for _, class := range "ugo" {
		if level := t.changedAnswer(string(class)); accessClauses[level] != "" {
			clauses = append(clauses, fmt.Sprintf(accessClauses[level], string(class)))
		}
	}
	if text := cmp.Or(t.Answers["mode"], strings.Join(clauses, ",")); text != "" {
		mode, err = parseModeChange(text)
	}
	return owner, mode, wrongIf("mode", err)
}

func (t *task) askFolder(ctx context.Context) (*console.Questions, error) {
	parent, fi, err := t.chosenFile(ctx)
	if err != nil {
		return nil, err
	}
	name := console.Question{Key: "name", Label: "Name", Control: console.FileName, Required: true}
	return &console.Questions{
		Intro: "Creates a folder in " + ashlar.Printable(parent.text) + ".", Button: "Create the folder", List: append([]console.Question{pathQuestion, name}, accessQuestions(fi)...),
	}, nil
}

func (t *task) planFolder(ctx context.Context) error {
	parent, fi, err := t.chosenFile(ctx)
	if err != nil {
		return err
	}
	name := t.Answers["name"]
	if strings.Contains(name, "/") || name == "." || name == ".." || isBlank(name) {
		return wrongf("name", "Enter the name of one folder, without a slash.")
	}
	dir := remoteAt(parent.volume, parent.name+"/"+name)
	if old, err := t.lstat(ctx, dir); err != nil {
		return wrongIf("name", err)
	} else if old != nil {
		return wrongf("name", "A file or folder with this name already exists.")
	}
	owner, change, err := t.chosenAccess(ctx)
	if err != nil {
		return err
	}
	mode := fi.Mode() & (fs.ModeDir | fs.ModeSticky | fs.ModePerm)
	if change != "" {
		mode = change.apply(mode)
	}
	t.run("Create the folder", "fs mkdir", []string{dir.text}, "owner", fmt.Sprintf("%d:%d", owner.uid, owner.gid), "mode", fmt.Sprintf("%03o", unixBits(mode)))
	return nil
}

func (t *task) askPermissions(ctx context.Context) (*console.Questions, error) {
	r, fi, err := t.chosenFile(ctx)
	if err != nil {
		return nil, err
	}
	qs := &console.Questions{
		Intro: ashlar.Printable(r.text) + " has the permissions " + modeText(fi.Mode()) + ".", Button: "Save", List: append(withFormerValues(accessQuestions(fi)), pathQuestion),
	}
	if fi.IsDir() {
		qs.List = append(qs.List, console.Question{
			Key: "recursive", Label: "Apply to everything in this folder", Control: console.Checkbox, Help: "All files and subfolders lose their own owners and permissions. You cannot undo this.",
		})
	}
	return qs, nil
}

func (t *task) planPermissions(ctx context.Context) error {
	r, err := t.chosenPath()
	if err != nil {
		return err
	}
	owner, mode, err := t.chosenAccess(ctx)
	if err != nil {
		return err
	}
	ids, recursive := "", t.Answers["recursive"]
	if owner.uid >= 0 {
		ids = fmt.Sprint(owner.uid)
	}
	if owner.gid >= 0 {
		ids += fmt.Sprint(":", owner.gid)
	}
	if ids != "" {
		t.run("Set the owner", "fs chown", []string{ids, r.text}, "recursive", recursive)
	}
	if mode != "" {
		t.run("Set the permissions", "fs chmod", []string{string(mode), r.text}, "recursive", recursive)
	}
	return nil
}

// askRestore restores from one of the hidden answers "snapshot", "backup" and "trash". The last has
// the ID of an entry, or 0 for all entries at and below the path.
func (t *task) askRestore(ctx context.Context) (*console.Questions, error) {
	r, err := t.chosenPath()
	if err != nil {
		return nil, err
	}
	qs := &console.Questions{Button: "Restore", List: []console.Question{pathQuestion}}
	for _, key := range []string{"snapshot", "backup", "trash"} {
		qs.List = append(qs.List, console.Question{Key: key, Control: console.Hidden})
	}
	from := "the trash"
	if name := t.Answers["snapshot"]; name != "" {
		from = "the snapshot " + name
	} else if name := t.Answers["backup"]; name != "" {
		from = "the backup " + name
	} else if t.Answers["trash"] == "0" {
		qs.Intro = "Restores the deleted files in " + ashlar.Printable(t.Answers["path"]) + " to their original places. A deleted folder returns as it was when it was deleted. No existing file is replaced."
		return qs, nil
	}
	qs.Intro = "Restores " + ashlar.Printable(t.Answers["path"]) + " from " + from + ". No existing file is replaced."
	to := console.Question{Key: "to", Label: "Restore as", Control: console.FileName, Required: true, Default: t.Answers["path"], Help: "This is the original path."}
	if free, err := t.freeName(ctx, r); err != nil {
		return nil, err
	} else if free != r {
		to.Default, to.Help = free.text, "The original path is in use, so the restored copy gets another name."
	}
	if t.Answers["backup"] == "" {
		qs.List = append(qs.List, to)
		return qs, nil
	}
	qs.Intro = strings.TrimSuffix(qs.Intro, ".") + ", unless you continue an interrupted restore."
	to.Help += " With another name, a single file is restored into a new folder of that name."
	qs.List = append(qs.List, to, console.Question{
		Key: "resume", Label: "Continue an interrupted restore to this path", Control: console.Checkbox, OnError: true,
		Help: "Files below this path can be replaced by their versions in the backup, even if users have saved them since the interruption. You cannot undo this.",
	})
	return qs, nil
}

// freeName returns a path if it is not in use, and otherwise a similar path such as report-restored.pdf.
func (t *task) freeName(ctx context.Context, r remote) (free remote, err error) {
	const tries = 100
	extension := path.Ext(r.name)
	if extension == path.Base(r.name) || t.Answers["backup"] != "" {
		extension = ""
	}
	err = t.g.at(ctx, r.text, func(v *client.Volume, _ remote) error {
		free = r
		for n := 1; n <= tries; n++ {
			if _, err := v.Lstat(free.name); err != nil { // the restore reports any other error than a missing file
				break
			}
			suffix := "-restored"
			if n > 1 {
				suffix += fmt.Sprint("-", n)
			}
			free = remoteAt(r.volume, strings.TrimSuffix(r.name, extension)+suffix+extension)
		}
		return nil
	})
	return free, err
}

func (t *task) planRestore(ctx context.Context) error {
	r, err := t.chosenPath()
	if err != nil {
		return err
	}
	a, to := t.Answers, r
	if a["to"] != "" {
		if to, err = t.restoreDestination(ctx, r); err != nil {
			return err
		}
	}
	moved := map[bool]string{true: to.text}[to != r]
	switch {
	case a["snapshot"] != "":
		t.run("Restore from the snapshot", "snapshot restore", []string{a["snapshot"], path.Join("/", r.name)}, "to", moved)
	case a["backup"] != "":
		name, id, _ := strings.Cut(a["backup"], "/")
		var j *job.Job
		if err := t.g.admin(func(c *admin.Conn) (err error) { j, err = job.Read(ctx, c, name); return err }); err != nil {
			return err
		}
		t.run("Restore from the backup", "backup restore", []string{name, to.text},
			"backup", id, "path", path.Join("/", r.name), "source", map[bool]string{true: r.volume + ":"}[j.Site], "key-file", console.HeldKey, "resume", a["resume"])
	default: // the key of an S3 object need not be a clean path
		t.run("Restore from the trash", "trash restore", []string{a["path"]}, "id", strings.TrimLeft(a["trash"], "0"), "to", moved)
	}
	t.plan.Done, t.plan.PageName = ashlar.Printable(to.text)+" is restored", "Show it"
	t.plan.Page = console.FilesURL(remoteAt(to.volume, path.Dir(to.name)).text)
	return nil
}

func (t *task) restoreDestination(ctx context.Context, original remote) (remote, error) {
	to, ok := parseRemote(t.Answers["to"])
	if !ok || !slices.ContainsFunc(t.Status.Volumes, func(v ashlar.VolumeStatus) bool { return v.Name == to.volume }) {
		return to, wrongf("to", "Enter a volume and a path, such as %s.", original.text)
	}
	fromBackup := t.Answers["backup"] != ""
	if to = remoteAt(to.volume, to.name); to.volume != original.volume && !fromBackup {
		return to, wrongf("to", "Enter a path in volume %s. Only a backup can be restored to another volume.", original.volume)
	}
	switch fi, err := t.lstat(ctx, to); {
	case err != nil && !errors.Is(err, ashlar.Invalid): // the masters can restore a name that is not UTF-8
		return to, wrongIf("to", err)
	case fi == nil || t.Answers["resume"] != "":
		return to, nil
	case fromBackup && fi.IsDir():
		return to, wrongf("resume", "%s already exists. Enter another path, or tick this box if an earlier restore has created it and nobody has saved files in it since.", to.text)
	}
	return to, wrongf("to", "%s already exists. Enter another path.", to.text)
}
