package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Limits of shares.
const (
	// SharesMax is how many there may be.
	SharesMax = 1024
	// ShareNameMax is how many characters a name may have ([MS-FSCC] 2.1.6).
	ShareNameMax = 80
)

// Share is a directory that gateways serve over SMB.
type Share struct {
	Name     string `json:"name"` // case does not tell two apart
	Volume   string `json:"volume"`
	Path     string `json:"path"` // in the volume, rooted
	Comment  string `json:"comment"`
	ReadOnly bool   `json:"read_only"`
	Guest    bool   `json:"guest"`  // no password is needed
	Hidden   bool   `json:"hidden"` // from who browses
	// Users may connect, and the members of those that begin with @. Without any, all may.
	Users []string  `json:"users"`
	Mode  ShareMode `json:"mode"`
	// Options are further parameters of smb.conf(5): those that ShareOption knows.
	Options map[string]string `json:"options"`
}

// ShareMode says which of two things a share has, of which Samba allows one.
type ShareMode string

// The values of ShareMode.
const (
	// ShareLocks has locks of byte ranges hold against NFS and mounts too. It is the default.
	ShareLocks ShareMode = "shared-locks"
	// ShareDurable keeps files open for a client that has lost its connection.
	ShareDurable ShareMode = "durable-handles"
)

// What values match. Samba refuses its whole configuration for one that it can not read.
const (
	confBool = "yes|no|true|false|on|off|1|0"
	confMode = "[0-7]{1,5}"
	confText = ".*"
)

// shareOptions neither run a program, nor name a file of the gateway, nor undo what the cluster needs.
var shareOptions = map[string]string{
	"access based share enum": confBool, "acl allow execute always": confBool, "delete veto files": confBool, "dos filemode": confBool,
	"guest only": confBool, "hide dot files": confBool, "hide unreadable": confBool, "inherit acls": confBool, "inherit permissions": confBool,
	"follow symlinks": confBool, "level2 oplocks": confBool, "map acl inherit": confBool, "oplocks": confBool, "preserve case": confBool, "short preserve case": confBool,
	"create mask": confMode, "directory mask": confMode, "force create mode": confMode, "force directory mode": confMode,
	"admin users": confText, "force group": confText, "force user": confText, "hide files": confText, "hosts allow": confText,
	"hosts deny": confText, "invalid users": confText, "read list": confText, "veto files": confText, "write list": confText,
	"case sensitive": "auto|" + confBool, "default case": "lower|upper", "inherit owner": "no|yes|windows and unix|unix only",
	"max connections": "[0-9]{1,9}", "server smb encrypt": "default|if_required|desired|required|mandatory|auto|enabled|disabled|" + confBool,
}

// ShareOptions lists the parameters that Share.Options may have.
func ShareOptions() []string { return slices.Sorted(maps.Keys(shareOptions)) }

// ShareOption returns the one form of a parameter's name, in which neither case nor blanks count,
// and whether a share may have it.
func ShareOption(name string) (string, bool) {
	bare := func(s string) string { return strings.ToLower(strings.Join(strings.Fields(s), "")) }
	for o := range shareOptions {
		if bare(o) == bare(name) {
			return o, true
		}
	}
	return name, false
}

// Source is the shared directory as VOLUME:/path.
func (s *Share) Source() string { return s.Volume + ":" + s.Path }

// confValue tells whether smb.conf can have a text as a value, and read it as it is.
func confValue(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl) && !strings.HasSuffix(s, `\`) && s == strings.TrimSpace(s)
}

// Check brings a share into its one form, or says what is wrong with it.
func (s *Share) Check() error {
	fail := func(format string, a ...any) error {
		return ashlar.E("share", ashlar.Invalid, s.Name, fmt.Errorf(format, a...))
	}
	const notInNames = `"\/[]:|<>+=;,*?%`
	s.Path, s.Mode, s.Comment = rooted(s.Path), cmp.Or(s.Mode, ShareLocks), strings.TrimSpace(s.Comment)
	switch {
	case s.Name == "" || utf8.RuneCountInString(s.Name) > ShareNameMax || !confValue(s.Name) || strings.ContainsAny(s.Name, notInNames) || strings.Contains(s.Name, "  "):
		return fail("a name has 1 to %d characters, single blanks, and none of %s", ShareNameMax, notInNames)
	case slices.Contains([]string{"global", "globals", "homes", "printers", "ipc$"}, shareKey(s.Name)):
		return fail("that name means something else to Samba")
	case s.Volume == "" || strings.Contains(s.Volume, "/") || strings.Trim(s.Volume, ".") == "":
		return fail("no volume is named")
	case !confValue(s.Source()) || strings.ContainsAny(s.Source(), `%"`) || strings.Contains(s.Path, "  "):
		return fail(`Samba would misread %q: it has %%, ", two blanks in a row, or ends with one`, s.Source())
	case !confValue(s.Comment):
		return fail(`a comment is one line that does not end with \`)
	case s.Mode != ShareLocks && s.Mode != ShareDurable:
		return fail("mode %q: want %s or %s", s.Mode, ShareLocks, ShareDurable)
	}
	for _, u := range s.Users {
		if u == "" || !confValue(u) || strings.Contains(u, `"`) {
			return fail("%q is neither a user nor a @group", u)
		}
	}
	options := map[string]string{}
	for name, value := range s.Options {
		name, known := ShareOption(name)
		if !known {
			return fail("it can not have the option %q; there are: %s", name, strings.Join(ShareOptions(), ", "))
		}
		if options[name] = strings.TrimSpace(value); !confValue(options[name]) {
			return fail(`%s: a value is one line that does not end with \`, name)
		}
		if !regexp.MustCompile("(?i)^(" + shareOptions[name] + ")$").MatchString(options[name]) {
			return fail("%s = %s: want %s", name, options[name], shareOptions[name])
		}
	}
	s.Users, s.Options = append([]string{}, s.Users...), options
	return nil
}

// shareKey is the same for names that Samba takes for the same.
func shareKey(name string) string { return strings.ToLower(strings.ReplaceAll(name, " ", "")) }

// AddShares has gateways share directories, all of them or, with an error, none. Each takes the place
// of a share of its name.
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
			return ashlar.E("share", ashlar.Exist, s.Name, errors.New("two have that name"))
		}
		if d.Value, err = json.Marshal(s); err != nil {
			return err
		}
		d.Version = versions[d.Name]
		if versions[d.Name] = d.Version; len(versions) > SharesMax {
			return ashlar.E("share", ashlar.TooBig, s.Name, fmt.Errorf("at most %d shares", SharesMax))
		}
		put = append(put, d)
	}
	if len(put) == 0 {
		return nil
	}
	return docs.PutDocuments(ctx, put...)
}

// ReadShares lists the shares by name.
func ReadShares(ctx context.Context, docs ashlar.DocumentReader) ([]Share, error) {
	return state.ReadAll[Share](ctx, docs, sharePrefix)
}

// RemoveShare has a directory be shared no more. It fails with ashlar.NotExist.
func RemoveShare(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	return state.Remove(ctx, docs, "remove share", sharePrefix, shareKey(name))
}
