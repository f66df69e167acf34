package socket_test

import (
	"net"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

func TestRefusedRecognizesAPortWithoutListener(t *testing.T) {
	a, _ := pair(t) // a holds its port and does not listen
	_, err := net.Dial("tcp", a.LocalAddr().String())
	if !socket.Refused(err) || socket.Reset(err) || socket.Short(err) {
		t.Errorf("%v is not classified as refused only", err)
	}
}

func TestResetRecognizesAnAbortedConnection(t *testing.T) {
	a, b := pair(t)
	if err := a.(*net.TCPConn).SetLinger(0); err != nil {
		t.Fatal(err)
	}
	a.Close()
	_, err := socket.NewReader(b, nil).Read(make([]byte, 1))
	if !socket.Reset(err) || socket.Refused(err) || socket.Short(err) {
		t.Errorf("%v is not classified as reset only", err)
	}
}
