//go:build !linux || portable

package socket

import (
	"io"
	"net"
)

// Only Linux uses raw system calls. Other systems treat every connection like one that is not
// a socket.

func newRawReader(net.Conn, func() bool) io.Reader { return nil }

// Waited reports that the last Read may have waited for data.
func Waited(io.Reader) bool { return true }

// ExpectFull does nothing.
func ExpectFull(io.Reader, bool) {}

// Writer writes to a socket without blocking.
type Writer struct{}

// NewWriter returns nil. The caller must write to the connection itself.
func NewWriter(net.Conn) *Writer { return nil }

// Write accepts no bytes.
func (*Writer) Write([][]byte) int { return 0 }
