package released

import (
	"context"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// Commands reads the help of a binary. It returns a line for each command, flag and exit status.
func Commands(ctx context.Context, binary string) ([]string, error) {
	return commands(ctx, binary, nil)
}

// A line of help that offers something: a command or a status of exit, or a flag with the kind
// of its value.
var (
	offered     = regexp.MustCompile(`^  +(\S+)  `)
	offeredFlag = regexp.MustCompile(`^  +(?:(-\w), )?(--[a-z-]+(?: \w+)?)  `)
)

func commands(ctx context.Context, binary string, command []string) ([]string, error) {
	out, err := exec.CommandContext(ctx, binary, append(slices.Clone(command), "--help")...).Output()
	if err != nil {
		return nil, err
	}
	at := strings.Join(command, " ")
	lines := []string{at}
	section := ""
	for line := range strings.Lines(string(out)) {
		if !strings.HasPrefix(line, " ") {
			section = strings.TrimSpace(line)
			continue
		}
		switch section {
		case "Available Commands:":
			name := strings.Fields(line)[0]
			if name == "help" || name == "completion" {
				continue // come with every program that is made as ours
			}
			below, err := commands(ctx, binary, append(slices.Clone(command), name))
			if err != nil {
				return nil, err
			}
			lines = append(lines, below...)
		case "Exit statuses:":
			if m := offered.FindStringSubmatch(line); m != nil {
				lines = append(lines, at+" exits "+m[1])
			}
		case "Flags:":
			if m := offeredFlag.FindStringSubmatch(line); m != nil && m[2] != "--help" {
				lines = append(lines, strings.TrimSpace(at+" "+m[2]))
				if m[1] != "" {
					lines = append(lines, strings.TrimSpace(at+" "+m[1]))
				}
			}
		}
	}
	return lines, nil
}
