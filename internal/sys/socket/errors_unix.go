//go:build unix

package socket

import "syscall"

const errRefused = syscall.ECONNREFUSED

var resetErrors = []error{syscall.ECONNRESET, syscall.EPIPE}

// acceptErrors concern only the connection that was being accepted, not the listener. See
// "Error handling" in accept(2). EPERM comes from a firewall rule.
var acceptErrors = []error{
	syscall.ECONNABORTED, syscall.ENETDOWN, syscall.EPROTO, syscall.ENOPROTOOPT, syscall.EHOSTDOWN,
	syscall.EHOSTUNREACH, syscall.EOPNOTSUPP, syscall.ENETUNREACH, syscall.EPERM,
}
