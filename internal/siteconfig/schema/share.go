package schema

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Shares describes an SMB share.
var Shares = field.NewTable(func(s *admin.Share) field.Fields {
	return field.Fields{
		{Var: &s.Name, Is: field.Required, Help: "name of the share"},
		{Var: &s.Volume, Is: field.Required, Help: "volume that contains the directory"},
		{Var: &s.Path, Is: field.Required, Help: "path of the directory in the volume"},
		{Var: &s.Comment, Flag: "comment", Is: field.Clearable, Help: "description that users see when they browse the server"},
		{Var: &s.Users, Flag: "users", Help: "allow only these users and @groups"},
		{Var: &s.Team, Flag: "team", Help: "let the users work on all files in the directory, regardless of their owners; creates a missing directory"},
		{Var: &s.TeamGID, Is: field.Assigned, Help: "group ID of the team"},
		{Var: &s.ReadOnly, Flag: "read-only", Help: "share the directory read-only"},
		{Var: &s.Guest, Flag: "guest", Help: "allow guests without an account, as the user nobody, unless --users excludes that user"},
		{Var: &s.Hidden, Flag: "hidden", Help: "hide the share from users who browse the server"},
		{Var: &s.Mode, Flag: "mode", Default: admin.ShareLocks, Choices: words(admin.ShareLocks, admin.ShareDurable), Help: "feature to enable: shared-locks or durable-handles"},
		{Var: &s.SMBOnly, Flag: "smb-only", Help: "let clients cache files, because no other protocol or command uses the directory"},
		{Var: &s.Options, Help: "parameters of smb.conf(5)"},
	}
})

// Parameters has the settings that a share stores as parameters of smb.conf(5), in [admin.Share.Options].
type Parameters struct {
	admin.ShareRule
	TimeMachine     bool
	TimeMachineSize string
	Others          map[string]string
}

// ShareParameters describes the flags for the parameters of a share.
var ShareParameters = field.NewTable(func(p *Parameters) field.Fields {
	return field.Fields{
		{Var: &p.To, Flag: "to", Omitted: admin.AllAddresses, Zero: admin.AllAddresses, Help: "allow only clients from this IP address or network; may be repeated"},
		{Var: &p.Squash, Flag: "squash", Default: admin.SquashNone, Choices: squashes, Help: "which users to restrict: root (deny access to root), all (map all users to nobody) or none"},
		{Var: &p.Encrypt, Flag: "encrypt", Help: "require SMB encryption, and reject clients that do not support it"},
		{Var: &p.TimeMachine, Flag: "time-machine", Help: "offer the share to macOS as a Time Machine disk; implies --smb-only and --mode durable-handles"},
		{
			Var: &p.TimeMachineSize, Flag: "time-machine-size", Check: satisfies(isSize, "must be a size such as 1TiB"),
			Help: "with --time-machine: size of the disk, such as 1TiB; macOS deletes old backups to stay within it",
		},
		{Var: &p.Others, Flag: "option", Type: field.Repeated, Syntax: field.Custom(formatOptions, parseOptions), Help: "set an smb.conf parameter, as `NAME=VALUE`; may be repeated"},
	}
})

// ParametersOf turns the parameters of a share back into the settings that have caused them.
func ParametersOf(s *admin.Share) *Parameters {
	p := &Parameters{TimeMachine: s.TimeMachine(), TimeMachineSize: s.Options[admin.TimeMachineSizeOption], Others: maps.Clone(s.Options)}
	if s.Options["hosts deny"] == "ALL" && s.Options["hosts allow"] != "" {
		p.To = strings.Fields(s.Options["hosts allow"])
		delete(p.Others, "hosts allow")
		delete(p.Others, "hosts deny")
	}
	if p.Encrypt = s.Options["server smb encrypt"] == "required"; p.Encrypt {
		delete(p.Others, "server smb encrypt")
	}
	if p.TimeMachine {
		delete(p.Others, admin.TimeMachineOption)
	}
	delete(p.Others, admin.TimeMachineSizeOption)
	p.Squash = TakeSquash(p.Others)
	return p
}

// Options returns the parameters of smb.conf(5), except for those that [admin.Share.Confine] adds.
func (p *Parameters) Options() map[string]string {
	options := map[string]string{}
	maps.Copy(options, p.Others)
	if p.TimeMachine {
		options[admin.TimeMachineOption] = "yes"
	}
	if p.TimeMachineSize != "" {
		options[admin.TimeMachineSizeOption] = p.TimeMachineSize
	}
	return options
}

// TakeSquash removes the parameters that squash users, and returns the mode that they stand for.
func TakeSquash(options map[string]string) admin.Squash {
	switch first, others, _ := strings.Cut(options["invalid users"], " "); {
	case options["force user"] == "nobody":
		delete(options, "force user")
		return admin.SquashAll
	case first != "root":
		return admin.SquashNone
	case others == "":
		delete(options, "invalid users")
	default:
		options["invalid users"] = others
	}
	return admin.SquashRoot
}

func isSize(text string) bool {
	_, err := config.ParseSize(text)
	return err == nil
}

func formatOptions(options map[string]string) string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(options)) {
		lines = append(lines, name+"="+options[name])
	}
	return strings.Join(lines, "\n")
}

func parseOptions(text string) (map[string]string, error) {
	options := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, errors.New("must be NAME=VALUE")
		}
		if strings.Trim(value, " \t,;\"") == "" { // Samba reads each of these as an empty list
			return nil, fmt.Errorf("the value of %q is empty (is a shell variable unset?)", name)
		}
		name, _ = admin.ShareOption(name)
		if _, twice := options[name]; twice { // the second list would replace the first
			return nil, fmt.Errorf("%q is given twice: put all its values in one flag", name)
		}
		options[name] = value
	}
	return options, nil
}
