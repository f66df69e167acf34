package forms

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// task is one request to a guided task of the console. It reads the cluster, and plans commands.
type task struct {
	*console.Request
	inv  *command.Invocation
	plan console.Plan
}

// Tasks returns the guided tasks.
func (cc Commands) Tasks() (all []*console.Task) {
	add := func(t console.Task, ask func(*task, context.Context) (*console.Questions, error), plan func(*task, context.Context) error) {
		begin := func(r *console.Request) *task {
			return &task{Request: r, inv: newInvocation(cc.n, console.Call{Status: r.Status, Gateways: r.Gateways, SeesFiles: true}, &console.Output{})}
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
	return wrongf(key, "%s", command.PrintableError(err))
}

// run adds a command to the plan, with the flags of command.CallOf.
func (t *task) run(title, commandName string, args []string, flags ...string) *console.Step {
	t.plan.Steps = append(t.plan.Steps, console.Step{Title: title, Call: command.CallOf(commandName, args, flags...)})
	return &t.plan.Steps[len(t.plan.Steps)-1]
}

// keep notes in the plan that a step is not needed.
func (t *task) keep(format string, a ...any) {
	t.plan.Steps = append(t.plan.Steps, console.Step{Title: fmt.Sprintf(format, a...)})
}

// list returns the items of an answer that has commas or spaces between them.
func (t *task) list(key string) []string {
	return strings.Fields(strings.ReplaceAll(t.Answers[key], ",", " "))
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
		return cmderr.Hintf(fmt.Errorf("no node has the gateway role, so the cluster cannot serve %s", protocol), "%s", health.AddGatewayAdvice)
	}
	return nil
}

// folder returns the directory that the answers "volume" and key name.
func (t *task) folder(key, usual string) (command.VolumePath, error) {
	volume, dir := t.Answers["volume"], t.Answers[key]
	if other, rest, ok := strings.Cut(dir, ":/"); ok && !strings.Contains(other, "/") {
		if dir = "/" + rest; other != volume {
			return command.VolumePath{}, wrongf(key, "Enter a folder in volume %s, without the name of a volume.", volume)
		}
	}
	if dir == "" {
		dir = usual
	}
	return command.NewVolumePath(volume, dir), nil
}

// lstat returns the attributes of a file, or nil if it does not exist.
func (t *task) lstat(ctx context.Context, r command.VolumePath) (fi fs.FileInfo, err error) {
	err = t.inv.AtPath(ctx, r.Text, func(v *client.Volume, r command.VolumePath) (err error) {
		if fi, err = v.Lstat(r.Name); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if cause, ok := errors.AsType[*fs.PathError](err); ok {
			return fmt.Errorf("cannot use %s: %w", r.Text, cause.Err)
		}
		return err
	})
	return fi, err
}
