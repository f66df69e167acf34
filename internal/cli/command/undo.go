package command

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

// CallOf returns a call. flags has pairs of a name and a value, and omits a flag whose value is empty.
func CallOf(command string, args []string, flags ...string) console.Call {
	call := console.Call{Name: command, Args: args, Flags: map[string][]string{}}
	for pair := range slices.Chunk(flags, 2) {
		if pair[1] != "" {
			call.Flags[pair[0]] = append(call.Flags[pair[0]], pair[1])
		}
	}
	return call
}

// OnUndo names the command that removes an object, with the flags of CallOf. A command calls it as soon as it
// has created the object, and never for an object that existed. If the command is a step of a task, and that
// step, a later step or Plan.Finish fails, the console runs these commands in reverse order.
func (inv *Invocation) OnUndo(command string, args []string, flags ...string) {
	inv.RecordUndo(CallOf(command, args, flags...))
}

// OnUndoMkdir is OnUndo for a directory. The directory stays if it has gained a file meanwhile.
func (inv *Invocation) OnUndoMkdir(volume, name string) {
	inv.OnUndo("fs rm", []string{NewVolumePath(volume, name).Text}, "only-dir", "true")
}

// RepeatFlag returns the pairs for a flag that is given once for each value.
func RepeatFlag(flag string, values []string) (pairs []string) {
	for _, v := range values {
		pairs = append(pairs, flag, v)
	}
	return pairs
}
