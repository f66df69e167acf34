package client

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The documents of SMB:
//
//	smb/server      an SMBServer
//	smb/share/NAME  a Share, by its name in lower case and without blanks
const (
	SMBDocuments      = "smb/"
	smbServerDocument = SMBDocuments + "server"
	sharePrefix       = SMBDocuments + "share/"
)

// SMBServer is the one server that all gateways are to clients of SMB.
type SMBServer struct {
	// Enabled has gateways serve SMB whose configuration does not say whether they do.
	Enabled   bool   `json:"enabled"`
	Name      string `json:"name"` // Samba's netbios name
	Workgroup string `json:"workgroup"`
}

var netbiosName = regexp.MustCompile(`^[A-Z0-9_][A-Z0-9_.-]{0,14}$`)

// Check brings a server into its one form, or says what is wrong with it.
func (s *SMBServer) Check() error {
	s.Name, s.Workgroup = strings.ToUpper(cmp.Or(s.Name, "ASHLAR")), strings.ToUpper(cmp.Or(s.Workgroup, "WORKGROUP"))
	for _, name := range []string{s.Name, s.Workgroup} {
		if !netbiosName.MatchString(name) {
			return ashlar.E("SMB", ashlar.Invalid, "", fmt.Errorf("name %q: want up to 15 letters, digits and hyphens", name))
		}
	}
	return nil
}

// ChangeSMBServer has edit change the server, maybe more than once.
func ChangeSMBServer(ctx context.Context, docs Documents, edit func(*SMBServer)) error {
	var refused error
	err := changeDocument(ctx, docs, smbServerDocument, func(s *SMBServer) {
		next := *s
		edit(&next)
		if refused = next.Check(); refused == nil {
			*s = next
		}
	})
	return cmp.Or(err, refused)
}
