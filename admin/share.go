package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Limits of SMB shares.
const (
	SharesMax    = 1024 // shares in a cluster
	ShareNameMax = 80   // characters of a name ([MS-FSCC] 2.1.6)
)

// Share is a directory that the gateways serve over SMB.
type Share struct {
	Name     string `json:"name"`      // name of the share; case-insensitive; see also HomesShare
	Volume   string `json:"volume"`    // volume that contains the directory
	Path     string `json:"path"`      // absolute path in the volume; empty is the root; see also SplitPath
	Comment  string `json:"comment"`   // description that clients see
	ReadOnly bool   `json:"read_only"` // deny write access
	Guest    bool   `json:"guest"`     // require no password
	Hidden   bool   `json:"hidden"`    // omit the share when clients browse
	// Users lists the users and @groups that may connect. Empty allows all.
	Users []string `json:"users"`
	// Team gives each connected user the group [Share.TeamGID], so that the users can work on each other's
	// files. The ACLs of the files must name that group. "ashlar share add --team" sets them.
	Team bool `json:"team"`
	// TeamGID is the team's group. [Share.Check] chooses it for a new team.
	TeamGID uint32 `json:"team_gid,omitempty"`
	// Mode selects shared locks or durable handles. The default is ShareLocks.
	Mode ShareMode `json:"mode"`
	// SMBOnly declares that only SMB clients use the directory's files. Only then may they cache
	// files (oplocks and leases), because other protocols cannot invalidate those caches.
	SMBOnly bool `json:"smb_only"`
	// Options holds further parameters of smb.conf(5). ShareOptions lists the allowed ones.
	Options map[string]string `json:"options"`
}

// ShareMode selects one of two features that Samba cannot combine.
type ShareMode string

// The values of ShareMode.
const (
	// ShareLocks makes byte-range locks also exclude NFS clients and mounts. It is the default.
	ShareLocks ShareMode = "shared-locks"
	// ShareDurable keeps files open for a client that has lost its connection. It takes effect
	// only if the share is SMB-only or for Time Machine.
	ShareDurable ShareMode = "durable-handles"
)

// Patterns of option values. One malformed value makes Samba reject its whole configuration.
const (
	confBool = "yes|no|true|false|on|off|1|0"
	confMode = "[0-7]{1,5}"
	confText = ".*"
	confSize = "[0-9]{1,19}" // Check converts a size with a unit
)

// shareOptions maps the allowed parameters to their patterns. None of them runs a program, names a
// file on the gateway, or overrides a setting that the cluster needs.
var shareOptions = map[string]string{
	"access based share enum": confBool, "acl allow execute always": confBool, "delete veto files": confBool, "dos filemode": confBool,
	"guest only": confBool, "hide dot files": confBool, "hide unreadable": confBool, "inherit acls": confBool, "inherit permissions": confBool,
	"follow symlinks": confBool, "level2 oplocks": confBool, "map acl inherit": confBool, "oplocks": confBool, "preserve case": confBool, "short preserve case": confBool,
	"create mask": confMode, "directory mask": confMode, "force create mode": confMode, "force directory mode": confMode,
	"admin users": confText, "force group": confText, "force user": confText, "hide files": confText, "hosts allow": confText,
	"hosts deny": confText, "invalid users": confText, "read list": confText, "veto files": confText, "write list": confText,
	"case sensitive": "auto|" + confBool, "default case": "lower|upper", "inherit owner": "no|yes|windows and unix|unix only",
	TimeMachineOption: confBool, TimeMachineSizeOption: confSize,
	"max connections": "[0-9]{1,9}", "server smb encrypt": "default|if_required|desired|required|mandatory|auto|enabled|disabled|" + confBool,
}

// ShareOptions lists the parameters that Share.Options may have.
func ShareOptions() []string { return slices.Sorted(maps.Keys(shareOptions)) }

// ShareOption returns the canonical name of a parameter, ignoring case and spaces. It reports
// whether Share.Options may have the parameter.
func ShareOption(name string) (string, bool) {
	bare := func(s string) string { return strings.ToLower(strings.Join(strings.Fields(s), "")) }
	for o := range shareOptions {
		if bare(o) == bare(name) {
			return o, true
		}
	}
	return name, false
}

// Source returns the shared directory as VOLUME:/path.
func (s *Share) Source() string { return s.Volume + ":" + s.Path }

// ClientsCache reports whether SMB clients may get oplocks and leases.
func (s *Share) ClientsCache() bool { return s.SMBOnly || s.TimeMachine() }

// Durable reports whether the share has durable handles. SMB grants one only with an oplock or lease.
func (s *Share) Durable() bool { return s.Mode == ShareDurable && s.ClientsCache() }

// confValue reports whether Samba reads a value back from smb.conf unchanged.
func confValue(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl) && !strings.HasSuffix(s, `\`) && s == strings.TrimSpace(s)
}

// Check validates a share and normalizes it.
func (s *Share) Check() error {
	fail := func(format string, a ...any) error {
		return ashlar.E("share", ashlar.Invalid, s.Name, fmt.Errorf(format, a...))
	}
	const notInNames = `"\/[]:|<>+=;,*?%`
	s.Path, s.Mode, s.Comment = rooted(s.Path), cmp.Or(s.Mode, ShareLocks), strings.TrimSpace(s.Comment)
	if s.IsHomes() && !s.PerUser() {
		s.Path = path.Join(s.Path, "%S")
	}
	switch {
	case s.Name == "" || utf8.RuneCountInString(s.Name) > ShareNameMax || !confValue(s.Name) || strings.ContainsAny(s.Name, notInNames) || strings.Contains(s.Name, "  "):
		return fail("a share name must have 1 to %d characters, no consecutive spaces, and none of %s", ShareNameMax, notInNames)
	case slices.Contains([]string{"global", "globals", HomesShare, "printers", "ipc$"}, shareKey(s.Name)) && !s.IsHomes():
		return fail("this share name is reserved by Samba; choose another name")
	case s.Volume == "" || strings.Contains(s.Volume, "/") || strings.Trim(s.Volume, ".") == "":
		return fail("the share names no volume; specify the volume that contains the shared directory")
	case !confValue(s.Source()) || strings.Contains(s.Volume, "%") || strings.Contains(s.Source(), `"`) || strings.Contains(s.Path, "  "):
		return fail("Samba cannot use the path %q: it must not contain \" or consecutive spaces or end with a space, and the volume's name must not contain %%", s.Source())
	case !confValue(s.Comment):
		return fail("the share's comment must be a single line and must not end with a backslash")
	case s.Mode != ShareLocks && s.Mode != ShareDurable:
		return fail("invalid mode %q: expected %s or %s", s.Mode, ShareLocks, ShareDurable)
	}
	if err := s.checkVariables(); err != nil {
		return fail("%w", err)
	}
	for _, u := range s.Users {
		if u == "" || !confValue(u) || strings.Contains(u, `"`) {
			return fail("%q is not a valid user name or @group", u)
		}
	}
	options := map[string]string{}
	for name, value := range s.Options {
		name, known := ShareOption(name)
		if !known {
			return fail("the option %q is not supported; supported options: %s", name, strings.Join(ShareOptions(), ", "))
		}
		if options[name] = strings.TrimSpace(value); !confValue(options[name]) {
			return fail("the value of %s must be a single line and must not end with a backslash", name)
		}
		if shareOptions[name] == confSize {
			n, err := config.ParseSize(value)
			if err != nil {
				return fail("invalid option %s: %w", name, err)
			}
			options[name] = strconv.FormatUint(n, 10)
		}
		if !regexp.MustCompile("(?i)^(" + shareOptions[name] + ")$").MatchString(options[name]) {
			return fail("invalid option %s = %s: expected %s", name, options[name], shareOptions[name])
		}
	}
	s.Users, s.Options = append([]string{}, s.Users...), options
	if err := cmp.Or(s.checkTimeMachine(), s.checkTeam()); err != nil {
		return fail("%w", err)
	}
	return nil
}

// shareKey returns the same key for all names that Samba treats as equal.
func shareKey(name string) string { return strings.ToLower(strings.ReplaceAll(name, " ", "")) }

// HasName reports whether a name refers to the share. Case and spaces do not matter.
func (s *Share) HasName(name string) bool { return shareKey(s.Name) == shareKey(name) }

// AddShares shares directories over SMB. It adds either all shares or none, and replaces existing
// shares with the same names.
func AddShares(ctx context.Context, docs ashlar.DocumentStore, add ...Share) error {
	list, _, err := docs.Documents(ctx, sharePrefix)
	if err != nil {
		return err
	}
	versions := map[string]uint64{}
	for _, d := range list {
		versions[d.Name] = d.Version
	}
	var put []ashlar.Document
	for _, s := range add {
		if err := s.Check(); err != nil {
			return err
		}
		d := ashlar.Document{Name: sharePrefix + shareKey(s.Name)}
		if slices.ContainsFunc(put, func(o ashlar.Document) bool { return o.Name == d.Name }) {
			return ashlar.E("share", ashlar.Exist, s.Name, errors.New("the request contains two shares with this name"))
		}
		if d.Value, err = json.Marshal(s); err != nil {
			return err
		}
		d.Version = versions[d.Name]
		if versions[d.Name] = d.Version; len(versions) > SharesMax {
			return ashlar.E("share", ashlar.TooBig, s.Name, fmt.Errorf("the cluster can have at most %d shares", SharesMax))
		}
		put = append(put, d)
	}
	if len(put) == 0 {
		return nil
	}
	return docs.PutDocuments(ctx, put...)
}

// ChangeShare edits a share by compare-and-swap, so it may call change more than once. It cannot rename
// the share. It fails with [ashlar.NotExist] if there is no such share.
func ChangeShare(ctx context.Context, docs ashlar.DocumentStore, name string, change func(*Share) error) error {
	return state.Edit(ctx, docs, sharePrefix+shareKey(name), func(s *Share, exists bool) error {
		if !exists {
			return cmderr.Hintf(ashlar.E("share", ashlar.NotExist, name, nil), "run `ashlar share list` to see the shares")
		}
		if err := change(s); err != nil {
			return err
		}
		if !s.HasName(name) {
			return ashlar.E("share", ashlar.Invalid, name, errors.New("a share cannot be renamed"))
		}
		return s.Check()
	})
}

// ReadShares lists the shares by name.
func ReadShares(ctx context.Context, docs ashlar.DocumentReader) ([]Share, error) {
	return state.ReadAll[Share](ctx, docs, sharePrefix)
}

// RemoveShare removes a share but keeps its files. It fails with [ashlar.NotExist] if there is no
// such share.
func RemoveShare(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	return state.Remove(ctx, docs, "remove share", sharePrefix, shareKey(name))
}
