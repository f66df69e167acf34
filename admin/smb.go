package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/netip"
	"regexp"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

// SMBDocuments is the common name prefix of the SMB documents:
//
//	smb/server          an SMBServer
//	smb/share/NAME      a Share, by its name in lower case and without spaces
//	smb/user/NAME       an SMBUser, by its name in lower case
//	smb/privilege/NAME  an SMBGrant, by its name in lower case
//	smb/sid             the server's SID, unless it follows from the cluster's ID
//	smb/nodes           the addresses of CTDB's nodes
const (
	SMBDocuments      = "smb/"
	smbServerDocument = SMBDocuments + "server"
	smbSIDDocument    = SMBDocuments + "sid"
	sharePrefix       = SMBDocuments + "share/"
	smbUserPrefix     = SMBDocuments + "user/"
	smbGrantPrefix    = SMBDocuments + "privilege/"
)

// SMBServer is the single SMB server that all gateways present to clients.
type SMBServer struct {
	// Enabled turns SMB on for every gateway that does not enable or disable SMB in its own
	// configuration file.
	Enabled   bool   `json:"enabled"`
	Name      string `json:"name"`      // NetBIOS name; ASHLAR by default
	Workgroup string `json:"workgroup"` // WORKGROUP by default
	// Realm is the Active Directory domain that the server has joined, or empty.
	Realm string `json:"realm"`
}

var (
	netbiosName = regexp.MustCompile(`^[A-Z0-9_][A-Z0-9_.-]{0,14}$`)
	realmName   = lazyregexp.New(`^[A-Z0-9_.-]{0,253}$`)
)

// Check validates the settings and normalizes them.
func (s *SMBServer) Check() error {
	s.Name, s.Workgroup = strings.ToUpper(cmp.Or(s.Name, "ASHLAR")), strings.ToUpper(cmp.Or(s.Workgroup, "WORKGROUP"))
	for _, name := range []string{s.Name, s.Workgroup} {
		if !netbiosName.MatchString(name) {
			return ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("invalid name %q: expected up to 15 letters, digits and hyphens", name))
		}
	}
	if s.Realm = strings.ToUpper(s.Realm); !realmName.MatchString(s.Realm) {
		return ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("invalid domain %q: expected a DNS name such as ad.example.com", s.Realm))
	}
	return nil
}

// ChangeSMBServer edits the server's settings. It may call edit more than once.
func ChangeSMBServer(ctx context.Context, docs ashlar.DocumentStore, edit func(*SMBServer)) error {
	var refused error
	err := state.Change(ctx, docs, smbServerDocument, func(s *SMBServer) {
		next := *s
		edit(&next)
		refused = next.Check()
		if s.Realm != "" && next.Realm != "" && (next.Name != s.Name || next.Workgroup != s.Workgroup) {
			refused = ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("the server has joined the domain %s as %s in workgroup %s; run `ashlar smb leave` before you change these names", s.Realm, s.Name, s.Workgroup))
		}
		if refused == nil {
			*s = next
		}
	})
	return cmp.Or(err, refused)
}

// SMB is a consistent snapshot of the SMB configuration.
type SMB struct {
	Server SMBServer  // settings of the server
	Shares []Share    // sorted by name
	Users  []SMBUser  // sorted by name
	Grants []SMBGrant // sorted by name
	// SID is the stored security identifier of the server, or empty. See [SMB.ServerSID].
	SID string
	// Nodes is CTDB's list of nodes. It only grows, because a node's number is its index.
	Nodes []netip.Addr
	// Revision is the revision from which to watch SMBDocuments.
	Revision uint64
	// Edition is a hash of the configuration's version. Equal editions mean equal configurations.
	Edition string
}

// ReadSMB returns the SMB configuration.
func ReadSMB(ctx context.Context, docs ashlar.DocumentReader) (*SMB, error) {
	list, revision, err := docs.Documents(ctx, SMBDocuments)
	if err != nil {
		return nil, err
	}
	all, edition := &SMB{Revision: revision}, fnv.New64a()
	for _, d := range list {
		fmt.Fprintln(edition, d.Name, d.Version)
		switch {
		case d.Name == smbServerDocument:
			err = json.Unmarshal(d.Value, &all.Server)
		case d.Name == smbSIDDocument:
			var stored storedSID
			err = json.Unmarshal(d.Value, &stored)
			all.SID = stored.SID
		case d.Name == state.SMBNodesDocument:
			err = json.Unmarshal(d.Value, &all.Nodes)
		case strings.HasPrefix(d.Name, sharePrefix):
			all.Shares = append(all.Shares, Share{})
			err = json.Unmarshal(d.Value, &all.Shares[len(all.Shares)-1])
		case strings.HasPrefix(d.Name, smbUserPrefix):
			all.Users = append(all.Users, SMBUser{})
			err = json.Unmarshal(d.Value, &all.Users[len(all.Users)-1])
		case strings.HasPrefix(d.Name, smbGrantPrefix):
			all.Grants = append(all.Grants, SMBGrant{})
			err = json.Unmarshal(d.Value, &all.Grants[len(all.Grants)-1])
		}
		if err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
		}
	}
	all.Edition = hex.EncodeToString(edition.Sum(nil))
	return all, all.Server.Check()
}
