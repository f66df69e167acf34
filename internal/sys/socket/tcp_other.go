//go:build !linux || portable

package socket

import (
	"net"
	"time"
)

// Only Linux is asked for the state of a connection. On other systems a caller learns of a
// dead peer from a failed read, from TCP keep-alive or from its own timeout.

// Owes reports that no data is known to be unacknowledged.
func Owes(net.Conn) (owes bool, last time.Duration) { return false, 0 }

func heard(net.Conn) bool { return false }

// Established reports that the connection is not known to have ended.
func Established(net.Conn) bool { return true }

// SetUserTimeout keeps the retransmission timeout of the system.
func SetUserTimeout(net.Conn, time.Duration) {}

// HungUp reports that the connection is not known to be closed.
func HungUp(net.Conn) bool { return false }
