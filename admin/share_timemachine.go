package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The options of a share for Time Machine (vfs_fruit(8)).
const (
	// TimeMachineOption offers the share to macOS as a backup disk. It requires ShareDurable.
	TimeMachineOption = "fruit:time machine"
	// TimeMachineSizeOption is the size of that disk. macOS deletes old backups to stay within it.
	TimeMachineSizeOption = "fruit:time machine max size"
)

// TimeMachine reports whether macOS can use the share as a backup disk.
func (s *Share) TimeMachine() bool {
	return slices.Contains([]string{"yes", "true", "on", "1"}, strings.ToLower(s.Options[TimeMachineOption]))
}

func (s *Share) checkTimeMachine() error {
	switch {
	case s.TimeMachine() && s.Mode != ShareDurable:
		return fmt.Errorf("a Time Machine share needs the mode %s", ShareDurable)
	case !s.TimeMachine() && s.Options[TimeMachineSizeOption] != "":
		return errors.New("a size for Time Machine applies only to a Time Machine share")
	}
	return nil
}
