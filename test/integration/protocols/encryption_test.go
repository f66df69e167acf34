//go:build integration

package protocols

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

// marker fills every piece, so that any 30 bytes of clear data contain it.
const marker = "salary of anna "

// tap captures the packets that arrive at each machine of a site.
type tap struct {
	*site
	captures []*harness.Capture
}

func (s *site) tap() *tap {
	t := &tap{site: s}
	for _, m := range append(slices.Clone(s.Nodes), s.Client) {
		s.check(m.Inside(func() error {
			c, err := harness.StartCapture()
			if err == nil {
				t.captures = append(t.captures, c)
				s.Cleanup(c.Close)
			}
			return err
		}))
	}
	return t
}

// clusterPort returns the number of bytes on the cluster port since the last call, and the number
// of those packets that contain the marker.
func (t *tap) clusterPort() (size, marked int) {
	t.Helper()
	for _, c := range t.captures {
		packets, err := c.Packets()
		t.check(err)
		for _, p := range packets {
			if !p.UsesTCPPort(config.DefaultPort) {
				continue
			}
			if size += len(p); bytes.Contains(p, []byte(marker)) {
				marked++
			}
		}
	}
	return size, marked
}

// expectEncrypted checks that an activity has moved data through the cluster port, and none in clear text.
func (t *tap) expectEncrypted(activity string) {
	t.Helper()
	if size, marked := t.clusterPort(); size < pieceSize || marked > 0 {
		t.Errorf("%s: %d bytes crossed the cluster port, and %d packets had data in clear text", activity, size, marked)
	}
}

func TestNoDataCrossesTheClusterPortInClearText(t *testing.T) {
	const pieces = 4
	s := startSite(t)
	network := s.tap()
	clients := s.connect(s.configure(""))
	// The gateway of the address must forward the LUN's commands to their owner.
	gateway, owner, absent := s.Nodes[0], s.Nodes[1], s.Nodes[2]
	s.eventually(fmt.Sprintf("ashlar address move $ADDRESS %s; ashlar image own iscsi %s; smbclient -N //$ADDRESS/smb -c ls", gateway.Name, owner.Name))
	data := bytes.Repeat([]byte(marker), pieceSize/len(marker)+1)[:pieceSize]

	for _, c := range clients {
		for i := range pieces {
			s.check(c.write(t.Context(), i, data))
		}
		got, err := c.read(t.Context(), pieces)
		if s.check(err); !bytes.Equal(got, bytes.Repeat(data, pieces)) {
			t.Errorf("wrong data through %s", c.name)
		}
		network.expectEncrypted(c.name)
	}

	mount := clients[0]
	s.check(syscall.Kill(absent.NodePID(), syscall.SIGKILL))
	for i := range pieces {
		s.check(mount.write(t.Context(), pieces+i, data))
	}
	network.expectEncrypted("failover")
	s.check(absent.Start())
	s.eventually("ashlar status --wait")
	network.expectEncrypted("resynchronization")

	s.sh("ashlar tier set default --code 2+1 --force; ashlar tier flush default --wait")
	var tier report.TierStatus
	if s.check(json.Unmarshal(s.sh("ashlar tier status -json default"), &tier)); tier.ColdBytes == 0 {
		t.Error("no data has moved to the cold tier")
	}
	network.expectEncrypted("erasure coding")

	// The capture does see the data when encryption is off.
	s.sh("ashlar trust encrypt off --force")
	harness.EventuallySucceeds(t, "unencrypted data is captured", func() error {
		s.check(mount.write(t.Context(), 0, data))
		if _, marked := network.clusterPort(); marked == 0 {
			return errors.New("no packet contains the marker")
		}
		return nil
	})
}
