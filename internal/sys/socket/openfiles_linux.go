package socket

import "golang.org/x/sys/unix"

// OpenFilesMax returns the limit on open files and sockets of this process, RLIMIT_NOFILE. The Go runtime
// has raised it to the hard limit.
func OpenFilesMax() int {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 1024 // the kernel's default
	}
	return int(min(l.Cur, 1<<30))
}
