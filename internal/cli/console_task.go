package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
)

// task is one request to a guided task of the console. It reads the cluster, and plans commands.
type task struct {
	*console.Request
	g    *global
	plan console.Plan
}

func (cc consoleCommands) Tasks() (all []*console.Task) {
	add := func(t console.Task, ask func(*task, context.Context) (*console.Questions, error), plan func(*task, context.Context) error) {
		begin := func(r *console.Request) *task {
			return &task{Request: r, g: newConsoleGlobal(cc.n, console.Call{Status: r.Status, Gateways: r.Gateways, SeesFiles: true}, &console.Output{})}
		}
		t.Ask = func(ctx context.Context, r *console.Request) (*console.Questions, error) {
			questions, err := ask(begin(r), ctx)
			return questions, taskError(err)
		}
		t.Plan = func(ctx context.Context, r *console.Request) (*console.Plan, error) {
			t := begin(r)
			return &t.plan, taskError(plan(t, ctx))
		}
		all = append(all, &t)
	}
	add(console.Task{Name: "share", Title: "Share a folder", Icon: "shares", Summary: "Let Windows, macOS or Linux computers use a folder, by SMB or NFS."},
		(*task).askShare, (*task).planShare)
	add(console.Task{Name: "disk", Title: "Create a disk for a host", Icon: "images", Summary: "Give a server or a hypervisor a virtual disk, by iSCSI."},
		(*task).askDisk, (*task).planDisk)
	add(console.Task{Name: "bucket", Title: "Create a bucket with a key", Icon: "buckets", Summary: "Give an application its own S3 storage."},
		(*task).askBucket, (*task).planBucket)
	add(console.Task{Name: "backup", Title: "Set up a backup", Icon: "backups", Summary: "Copy data to another S3 server, a disk or a NAS every night."},
		(*task).askBackup, (*task).planBackup)
	add(console.Task{Name: "replace", Title: "Replace a disk", Icon: "disks", Summary: "Swap a failed or old drive of a node for a new one."},
		(*task).askReplace, (*task).planReplace)
	add(console.Task{Name: "folder", Title: "New folder"}, (*task).askFolder, (*task).planFolder)
	add(console.Task{Name: "permissions", Title: "Edit the owner and permissions"}, (*task).askPermissions, (*task).planPermissions)
	add(console.Task{Name: "restore", Title: "Restore"}, (*task).askRestore, (*task).planRestore)
	return all
}

// taskError words an error for the console.
func taskError(err error) error {
	if _, ok := errors.AsType[*console.AnswerError](err); ok || err == nil {
		return err
	}
	return failureOf(err, nil)
}

// wrongf returns an error that the console shows at the question with a key.
func wrongf(key, format string, a ...any) error {
	return &console.AnswerError{Key: key, Text: fmt.Sprintf(format, a...)}
}

// wrongIf is wrongf for the error of a check, which may be nil.
func wrongIf(key string, err error) error {
	if err == nil {
		return nil
	}
	return wrongf(key, "%s", printableError(err))
}

// callOf returns a call. flags has pairs of a name and a value, and omits a flag whose value is empty.
func callOf(command string, args []string, flags ...string) console.Call {
	call := console.Call{Name: command, Args: args, Flags: map[string][]string{}}
	for pair := range slices.Chunk(flags, 2) {
		if pair[1] != "" {
			call.Flags[pair[0]] = append(call.Flags[pair[0]], pair[1])
		}
	}
	return call
}

// run adds a command to the plan, with the flags of callOf.
func (t *task) run(title, command string, args []string, flags ...string) *console.Step {
	t.plan.Steps = append(t.plan.Steps, console.Step{Title: title, Call: callOf(command, args, flags...)})
	return &t.plan.Steps[len(t.plan.Steps)-1]
}

// onUndo names the command that removes an object, with the flags of callOf. A command calls it as soon as it
// has created the object, and never for an object that existed. If the command is a step of a task, and that
// step, a later step or Plan.Finish fails, the console runs these commands in reverse order.
func (g *global) onUndo(command string, args []string, flags ...string) {
	g.recordUndo(callOf(command, args, flags...))
}

// onUndoMkdir is onUndo for a directory. The directory stays if it has gained a file meanwhile.
func (g *global) onUndoMkdir(volume, name string) {
	g.onUndo("fs rm", []string{remoteAt(volume, name).text}, "only-dir", "true")
}

// keep notes in the plan that a step is not needed.
func (t *task) keep(format string, a ...any) {
	t.plan.Steps = append(t.plan.Steps, console.Step{Title: fmt.Sprintf(format, a...)})
}

// list returns the items of an answer that has commas or spaces between them.
func (t *task) list(key string) []string {
	return strings.Fields(strings.ReplaceAll(t.Answers[key], ",", " "))
}

// repeated returns the pairs for a flag that is given once for each value.
func repeated(flag string, values []string) (pairs []string) {
	for _, v := range values {
		pairs = append(pairs, flag, v)
	}
	return pairs
}

// volumeQuestion asks for a volume, unless there is only one.
func (t *task) volumeQuestion() (console.Question, error) {
	q := console.Question{Key: "volume", Label: "Volume", Control: console.Menu, Required: true}
	for _, v := range t.Status.Volumes {
		q.Choices = append(q.Choices, console.Choice{Value: v.Name})
	}
	if len(q.Choices) == 0 {
		return q, errors.New("the cluster has no volume yet: create one under Volumes, and then open this task again")
	}
	if q.Default = q.Choices[0].Value; len(q.Choices) == 1 {
		q.Control = console.Hidden
	}
	return q, nil
}

// needGateway fails if no node can serve a protocol.
func (t *task) needGateway(protocol string) error {
	if len(t.Gateways) == 0 {
		return hintf(fmt.Errorf("no node has the gateway role, so the cluster cannot serve %s", protocol), "%s", health.AddGatewayAdvice)
	}
	return nil
}

// folder returns the directory that the answers "volume" and key name.
func (t *task) folder(key, usual string) (remote, error) {
	volume, dir := t.Answers["volume"], t.Answers[key]
	if other, rest, ok := strings.Cut(dir, ":/"); ok && !strings.Contains(other, "/") {
		if dir = "/" + rest; other != volume {
			return remote{}, wrongf(key, "Enter a folder in volume %s, without the name of a volume.", volume)
		}
	}
	if dir == "" {
		dir = usual
	}
	return remoteAt(volume, dir), nil
}

// remoteAt returns a path in a volume, with its text in the usual form.
func remoteAt(volume, name string) remote {
	r := remote{volume: volume, name: client.Clean(name), text: volume + ":/"}
	if r.name != "." {
		r.text += r.name
	}
	return r
}

// lstat returns the attributes of a file, or nil if it does not exist.
func (t *task) lstat(ctx context.Context, r remote) (fi fs.FileInfo, err error) {
	err = t.g.at(ctx, r.text, func(v *client.Volume, r remote) (err error) {
		if fi, err = v.Lstat(r.name); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if cause, ok := errors.AsType[*fs.PathError](err); ok {
			return fmt.Errorf("cannot use %s: %w", r.text, cause.Err)
		}
		return err
	})
	return fi, err
}
