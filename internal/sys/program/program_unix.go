//go:build unix

package program

import (
	"os"
	"os/exec"
	"syscall"
)

// owned reports whether the user of this process owns a file.
func owned(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return !ok || int(st.Uid) == os.Geteuid()
}

// killGroupOnCancel makes the cancellation of a command kill its children too.
func killGroupOnCancel(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
}
