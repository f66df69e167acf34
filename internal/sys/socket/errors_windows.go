package socket

import "golang.org/x/sys/windows"

// Winsock has its own error numbers, which do not match the POSIX errors of package syscall.

const errRefused = windows.WSAECONNREFUSED

var resetErrors = []error{windows.WSAECONNRESET, windows.WSAECONNABORTED, windows.ERROR_NETNAME_DELETED}

// acceptErrors concern only the connection that was being accepted, not the listener.
var acceptErrors = resetErrors
