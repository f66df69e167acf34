package released

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

// What a stored cluster serves over iSCSI, and to whom.
const (
	Target = "iqn.2026-01.com.example:released"
	Host   = "iqn.2026-01.com.example:host"
	User   = "user"
	Secret = "twelveletters"
)

// LUN is number 1.
var LUN = [8]byte{1: 1}

// Initiator is a port of the host that may use the target.
func (c *Cluster) Initiator(port byte) (*iscsitest.Path, error) {
	_, portal, ok := strings.Cut(c.Ready, "portal=")
	if !ok {
		return nil, fmt.Errorf("there is no portal in %q", c.Ready)
	}
	portal, _, _ = strings.Cut(portal, " ")
	return &iscsitest.Path{Addr: portal, Patience: 10 * time.Second, Login: iscsitest.Options{
		Initiator: Host, ISID: [6]byte{0x80, 5: port}, Target: Target, User: User, Secret: Secret,
	}}, nil
}

// reservations describes who is registered with the unit, and the reservation
// (PERSISTENT RESERVE IN, SPC-4 §6.15).
func (c *Cluster) reservations(ctx context.Context) (lines []string, err error) {
	p, err := c.Initiator(3)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	for action, of := range []string{"keys", "reservation"} {
		in, err := p.Do(ctx, &iscsitest.Command{LUN: LUN, CDB: []byte{0x5e, byte(action), 0, 0, 0, 0, 0, 1, 0, 0}, In: 256})
		if err != nil {
			return nil, err
		}
		lines = append(lines, fmt.Sprintf("%s %x", of, in))
	}
	return lines, nil
}
