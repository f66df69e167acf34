//go:build linux

package smb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"testing"
)

// replies returns the messages of a server, one for each status.
func replies(statuses ...ntStatus) (all []byte) {
	for _, status := range statuses {
		header := make([]byte, smbHeaderSize)
		copy(header, smbMagic)
		binary.LittleEndian.PutUint32(header[8:], uint32(status))
		all = append(binary.BigEndian.AppendUint32(all, smbHeaderSize), header...)
	}
	return all
}

func openShareAt(server []byte) error {
	c := smbConn{ReadWriter: struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(server), io.Discard}}
	return c.openShare(probeShare)
}

func TestTheProbeWaitsForTheFinalReply(t *testing.T) {
	check(t, openShareAt(replies(0, statusMoreProcessing, statusPending, 0, 0)))
	if err := openShareAt(replies(0, statusMoreProcessing, 0, statusPending, statusBadNetworkName)); !errors.Is(err, statusBadNetworkName) {
		t.Errorf("got %v, want the refusal", err)
	}
}

func FuzzTheProbeFailsWithoutThreeReplies(f *testing.F) {
	f.Add(replies(0, statusMoreProcessing, 0, 0))
	f.Add(replies(0, 0)[:100])
	f.Add([]byte("\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, server []byte) {
		if openShareAt(server) == nil && len(server) < 3*smbHeaderSize {
			t.Errorf("the probe accepted %q", server)
		}
	})
}
