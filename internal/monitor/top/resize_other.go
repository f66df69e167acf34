//go:build !unix

package top

import "os"

// notifyResize does nothing without SIGWINCH. The next frame adapts to the new size.
func notifyResize(chan<- os.Signal) {}
