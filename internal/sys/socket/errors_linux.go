package socket

import "syscall"

// ENONET exists only on Linux.
func init() { acceptErrors = append(acceptErrors, syscall.ENONET) }
