package program

import (
	"os"
	"os/exec"
)

// owned reports false, because os.FileInfo has no owner on Windows. Guarded therefore refuses
// every program. Only nodes run programs, and nodes run only on Linux.
func owned(os.FileInfo) bool { return false }

// killGroupOnCancel keeps the default, which kills only the process itself.
func killGroupOnCancel(*exec.Cmd) {}
