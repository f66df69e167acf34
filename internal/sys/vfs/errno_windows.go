package vfs

import "golang.org/x/sys/windows"

// Windows never returns the POSIX errors of package syscall. These are its equivalents.
func init() {
	meanings[windows.ERROR_TOO_MANY_OPEN_FILES] = Busy
	meanings[windows.ERROR_NOT_ENOUGH_MEMORY] = Busy
	meanings[windows.WSAEMFILE] = Busy
	meanings[windows.WSAENOBUFS] = Busy
	meanings[windows.ERROR_DISK_FULL] = Full
	meanings[windows.ERROR_HANDLE_DISK_FULL] = Full
}
