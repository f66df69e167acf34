//go:build integration

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"syscall"
)

// stopNode ends a node in order, as a service manager does.
func (c *cluster) stopNode(name string) {
	c.T.Helper()
	c.Check(syscall.Kill(c.Node(name).PID, syscall.SIGTERM))
	c.Eventually(name+" has stopped", func() bool { return c.Node(name).PID == 0 })
}

// writeAndRead replaces a file and reads it back.
func writeAndRead(name string, round int) error {
	want := bytes.Repeat([]byte(fmt.Sprintf("round %d\n", round)), 4096)
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(want)
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	got, err := os.ReadFile(name)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("round %d: read %d bytes that were not written", round, len(got))
	}
	return err
}
