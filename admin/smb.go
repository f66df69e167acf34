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
)

// The documents of SMB:
//
//	smb/server      an SMBServer
//	smb/share/NAME  a Share, by its name in lower case and without blanks
//	smb/user/NAME   an SMBUser, by its name in lower case
//	smb/nodes       the addresses of CTDB's nodes
//	smbhead/GATEWAY an SMBHead
const (
	SMBDocuments      = "smb/"
	smbServerDocument = SMBDocuments + "server"
	sharePrefix       = SMBDocuments + "share/"
	smbUserPrefix     = SMBDocuments + "user/"
)

// SMBServer is the one server that all gateways are to clients of SMB.
type SMBServer struct {
	// Enabled has gateways serve SMB whose configuration does not say whether they do.
	Enabled   bool   `json:"enabled"`
	Name      string `json:"name"` // Samba's netbios name
	Workgroup string `json:"workgroup"`
	// Realm is the domain of Active Directory that it has joined, "" if none.
	Realm string `json:"realm"`
}

var (
	netbiosName = regexp.MustCompile(`^[A-Z0-9_][A-Z0-9_.-]{0,14}$`)
	realmName   = regexp.MustCompile(`^[A-Z0-9_.-]{0,253}$`)
)

// Check brings a server into its one form, or says what is wrong with it.
func (s *SMBServer) Check() error {
	s.Name, s.Workgroup = strings.ToUpper(cmp.Or(s.Name, "ASHLAR")), strings.ToUpper(cmp.Or(s.Workgroup, "WORKGROUP"))
	for _, name := range []string{s.Name, s.Workgroup} {
		if !netbiosName.MatchString(name) {
			return ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("name %q: want up to 15 letters, digits and hyphens", name))
		}
	}
	if s.Realm = strings.ToUpper(s.Realm); !realmName.MatchString(s.Realm) {
		return ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("domain %q: want its name in the DNS, such as ad.example.com", s.Realm))
	}
	return nil
}

// ChangeSMBServer has edit change the server, maybe more than once.
func ChangeSMBServer(ctx context.Context, docs ashlar.DocumentStore, edit func(*SMBServer)) error {
	var refused error
	err := state.Change(ctx, docs, smbServerDocument, func(s *SMBServer) {
		next := *s
		edit(&next)
		refused = next.Check()
		if s.Realm != "" && next.Realm != "" && (next.Name != s.Name || next.Workgroup != s.Workgroup) {
			refused = ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("the domain %s knows the server as %s of %s; `ashlar smb leave` first", s.Realm, s.Name, s.Workgroup))
		}
		if refused == nil {
			*s = next
		}
	})
	return cmp.Or(err, refused)
}

// SMB is all that gateways go by to serve SMB, as of one moment.
type SMB struct {
	Server SMBServer
	Shares []Share
	Users  []SMBUser
	// Nodes is CTDB's list, which only grows: a node's number is its place.
	Nodes    []netip.Addr
	Revision uint64 // to watch SMBDocuments from
	// Edition is the same for all who have read the same.
	Edition string
}

// ReadSMB reads SMBDocuments.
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
		case d.Name == state.SMBNodesDocument:
			err = json.Unmarshal(d.Value, &all.Nodes)
		case strings.HasPrefix(d.Name, sharePrefix):
			all.Shares = append(all.Shares, Share{})
			err = json.Unmarshal(d.Value, &all.Shares[len(all.Shares)-1])
		case strings.HasPrefix(d.Name, smbUserPrefix):
			all.Users = append(all.Users, SMBUser{})
			err = json.Unmarshal(d.Value, &all.Users[len(all.Users)-1])
		}
		if err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
	}
	all.Edition = hex.EncodeToString(edition.Sum(nil))
	return all, all.Server.Check()
}
