package forms

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/fscmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// This file has the tasks behind the buttons of the file browser.

var pathQuestion = console.Question{Key: "path", Control: console.Hidden}

// chosenPath returns the path that the file browser has passed.
func (t *task) chosenPath() (command.VolumePath, error) {
	r, ok := command.ParseVolumePath(t.Answers["path"])
	if !ok {
		return r, cmderr.Usagef("no file is chosen: open Files, and use the button of a file or folder")
	}
	return command.NewVolumePath(r.Volume, r.Name), nil
}

// chosenFile is chosenPath for a file that must exist.
func (t *task) chosenFile(ctx context.Context) (command.VolumePath, fs.FileInfo, error) {
	r, err := t.chosenPath()
	if err != nil {
		return r, nil, err
	}
	fi, err := t.lstat(ctx, r)
	if err == nil && fi == nil {
		err = command.Failf(ashlar.NotExist, "%s does not exist any more", r.Text)
	}
	return r, fi, err
}

// accessClauses has the symbolic mode for each level of access, with %[1]s for u, g or o. A file stays executable.
var accessClauses = map[string]string{"none": "%[1]s-rwx", "read": "%[1]s+rX,%[1]s-w", "write": "%[1]s+rwX"}

// accessLevel returns the level of access that a mode gives to a class, or "" if it has no name.
func accessLevel(m fs.FileMode, class rune) string {
	bits := m.Perm() >> fscmd.ClassShift[class] & 7
	if !m.IsDir() && bits > 1 {
		bits |= 1
	}
	return map[fs.FileMode]string{0: "none", 5: "read", 7: "write"}[bits]
}

// accessQuestions asks for an owner and permissions. The defaults come from a file.
func accessQuestions(fi fs.FileInfo) []console.Question {
	list := []console.Question{
		{Key: "user", Label: "Owner", Default: fmt.Sprint(command.AttrOf(fi).UID), Required: true, Help: "A user ID, or a name that this node knows. 0 is root."},
		{Key: "group", Label: "Group", Default: fmt.Sprint(command.AttrOf(fi).GID), Required: true},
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
func (t *task) chosenAccess(ctx context.Context) (owner fscmd.FileOwner, mode fscmd.ModeChange, err error) {
	if owner.UID, err = fscmd.AccountID(ctx, "user", t.changedAnswer("user")); err != nil {
		return owner, "", wrongf("user", "Node %s does not know this user. Enter a numeric ID, such as 1000.", t.Node)
	}
	if owner.GID, err = fscmd.AccountID(ctx, "group", t.changedAnswer("group")); err != nil {
		return owner, "", wrongf("group", "Node %s does not know this group. Enter a numeric ID, such as 1000.", t.Node)
	}
	var clauses []string
	for _, class := range "ugo" {
		if level := t.changedAnswer(string(class)); accessClauses[level] != "" {
			clauses = append(clauses, fmt.Sprintf(accessClauses[level], string(class)))
		}
	}
	if text := cmp.Or(t.Answers["mode"], strings.Join(clauses, ",")); text != "" {
		mode, err = fscmd.ParseModeChange(text)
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
		Intro: "Creates a folder in " + ashlar.Printable(parent.Text) + ".", Button: "Create the folder", List: append([]console.Question{pathQuestion, name}, accessQuestions(fi)...),
	}, nil
}

func (t *task) planFolder(ctx context.Context) error {
	parent, fi, err := t.chosenFile(ctx)
	if err != nil {
		return err
	}
	name := t.Answers["name"]
	if strings.Contains(name, "/") || name == "." || name == ".." || command.IsBlank(name) {
		return wrongf("name", "Enter the name of one folder, without a slash.")
	}
	dir := command.NewVolumePath(parent.Volume, parent.Name+"/"+name)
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
		mode = change.Apply(mode)
	}
	t.run("Create the folder", "fs mkdir", []string{dir.Text}, "owner", fmt.Sprintf("%d:%d", owner.UID, owner.GID), "mode", fmt.Sprintf("%03o", fscmd.UnixBits(mode)))
	return nil
}

func (t *task) askPermissions(ctx context.Context) (*console.Questions, error) {
	r, fi, err := t.chosenFile(ctx)
	if err != nil {
		return nil, err
	}
	qs := &console.Questions{
		Intro: ashlar.Printable(r.Text) + " has the permissions " + fscmd.ModeText(fi.Mode()) + ".", Button: "Save", List: append(withFormerValues(accessQuestions(fi)), pathQuestion),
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
	if owner.UID >= 0 {
		ids = fmt.Sprint(owner.UID)
	}
	if owner.GID >= 0 {
		ids += fmt.Sprint(":", owner.GID)
	}
	if ids != "" {
		t.run("Set the owner", "fs chown", []string{ids, r.Text}, "recursive", recursive)
	}
	if mode != "" {
		t.run("Set the permissions", "fs chmod", []string{string(mode), r.Text}, "recursive", recursive)
	}
	return nil
}
