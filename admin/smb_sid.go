package admin

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// The access control list of a file names local users by the server's security identifier (SID) and
// their user ID. Files that move to another cluster therefore need the same SID there.

const (
	sidFormat = "S-1-5-21-%d-%d-%d"
	// sidLabel separates the hash of a server's name from other hashes. It must not change.
	sidLabel = "ashlar smb server 1 "
)

type storedSID struct {
	SID string `json:"sid"`
}

func formatSID(b []byte) string {
	word := binary.BigEndian.Uint32
	return fmt.Sprintf(sidFormat, word(b[0:]), word(b[4:]), word(b[12:]))
}

// ServerSID returns the SID of the server in a cluster. It does not change when the server is renamed.
func (s *SMB) ServerSID(cluster ashlar.ClusterID) string {
	if s.SID != "" {
		return s.SID
	}
	return formatSID(cluster[:])
}

// CheckSMBSID fails with [ashlar.Invalid] unless sid is the SID of a server.
func CheckSMBSID(sid string) error {
	var a, b, c uint32
	if _, err := fmt.Sscanf(sid, sidFormat, &a, &b, &c); err != nil || fmt.Sprintf(sidFormat, a, b, c) != sid {
		return ashlar.E("SID", ashlar.Invalid, strconv.Quote(sid), errors.New("expected S-1-5-21 and three more numbers, such as S-1-5-21-1-2-3"))
	}
	return nil
}

// SetSMBSID replaces the SID of the server, which restarts Samba. Local users lose the rights that
// access control lists give them under the old SID.
func (c *Conn) SetSMBSID(ctx context.Context, sid string) error {
	if err := CheckSMBSID(sid); err != nil {
		return err
	}
	return state.Change(ctx, c, smbSIDDocument, func(s *storedSID) { s.SID = sid })
}

// ConfigureSMB is [ChangeSMBServer], but derives the SID from the server's name when SMB is enabled for
// the first time. A cluster that replaces a lost cluster under the same name thus accepts its files.
func (c *Conn) ConfigureSMB(ctx context.Context, edit func(*SMBServer)) error {
	all, err := ReadSMB(ctx, c)
	if err != nil {
		return err
	}
	unused := all.SID == "" && !all.Server.Enabled && len(all.Nodes) == 0
	if edit(&all.Server); unused && all.Server.Enabled && all.Server.Check() == nil {
		if err := c.deriveSID(ctx, all.Server.Name); err != nil {
			return err
		}
	}
	return ChangeSMBServer(ctx, c, edit)
}

// deriveSID stores the SID for a name, unless the cluster has one.
func (c *Conn) deriveSID(ctx context.Context, name string) error {
	sum := sha256.Sum256([]byte(sidLabel + name))
	return state.Change(ctx, c, smbSIDDocument, func(s *storedSID) {
		if s.SID == "" {
			s.SID = formatSID(sum[:])
		}
	})
}
