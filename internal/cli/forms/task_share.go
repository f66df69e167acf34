package forms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/fscmd"
	"github.com/ashlarfs/ashlar/internal/cli/nfscmd"
	"github.com/ashlarfs/ashlar/internal/cli/smbcmd"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/sharedir"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

// The variants of the task "share".
const (
	shareSMB   = "smb"
	shareGuest = "guest"
	shareNFS   = "nfs"
)

func (t *task) askShare(ctx context.Context) (*console.Questions, error) {
	volume, err := t.volumeQuestion()
	if err = cmp.Or(t.needGateway("SMB or NFS"), err); err != nil {
		return nil, err
	}
	qs := &console.Questions{
		Intro: "Shares a folder with Windows, macOS and Linux computers, and starts the SMB service if it is off.", Button: "Share the folder",
		Variants: []console.Choice{{Value: shareSMB, Note: "SMB with a password"}, {Value: shareGuest, Note: "SMB for guests"}, {Value: shareNFS, Note: "NFS"}},
		List: []console.Question{
			{Key: "variant", Control: console.Hidden, Default: shareSMB}, volume,
			{Key: "folder", Label: "Folder", Control: console.FileName, Example: "projects", Required: true, Help: "A missing folder is created. Enter / for the whole volume."},
		},
	}
	clients := console.Question{
		Key: "clients", Label: "Allowed computers", Example: "10.0.0.0/24", Required: true, Help: "IP addresses or networks, with commas between them. ALL allows every computer.",
	}
	name := console.Question{Key: "name", Label: "Name of the share", Advanced: true, Help: "By default, the share has the name of its folder."}
	team := console.Question{
		Key: "team", Label: "Give the share's users access to all files in an existing folder", Control: console.Checkbox, Advanced: true,
		Help: "This changes the permissions of the folder and its files. The users of a new folder can always work on each other's files.",
	}
	switch t.Answers["variant"] {
	case shareNFS:
		qs.Intro = "Shares a folder with Linux and Unix computers. NFS trusts the user IDs that these computers send, except for root."
		qs.List = append(qs.List, clients, console.Question{
			Key: "owner", Label: "Owner of a new folder", Example: "1000:1000",
			Help: "Only this user and group can then use the folder. If you leave it empty, every user can create files.",
		}, console.Question{Key: "weaken", Label: "Give the computers this additional access", Control: console.Checkbox, OnError: true})
	case shareGuest:
		qs.Intro += " Guests need no password. Current versions of Windows refuse guest access by default."
		qs.List = append(qs.List, clients, team, name)
	default:
		clients.Required, clients.Advanced, clients.Help = false, true, "By default, the users can connect from every computer."
		users, _ := t.smbConfiguration(ctx) // the plan reports a failure
		qs.List = append(qs.List,
			console.Question{
				Key: "user", Label: "Users", Example: "alice, bob", Required: true, Choices: offerOf(smbcmd.UserNames(users)).Choices,
				Help: "Users and @groups, with commas between them. One of the users may be new.",
			},
			console.Question{Key: "password", Label: "Password", Control: console.Password, Help: "Only for a user who has no SMB password yet."}, team, name, clients)
	}
	qs.List = append(qs.List, console.Question{Key: "read-only", Label: "Allow only reading", Control: console.Checkbox})
	return qs, nil
}

// smbConfiguration is empty if it fails.
func (t *task) smbConfiguration(ctx context.Context) (*admin.SMB, error) {
	all := &admin.SMB{}
	err := t.inv.Admin(func(a *admin.Conn) error {
		read, err := admin.ReadSMB(ctx, a)
		if err == nil {
			all = read
		}
		return err
	})
	return all, err
}

func (t *task) planShare(ctx context.Context) error {
	dir, err := t.folder("folder", "")
	if err != nil {
		return err
	}
	for _, to := range t.list("clients") {
		if _, err := admin.ParseAddressRule(to); err != nil {
			return wrongf("clients", "%q is not an IP address, a network such as 10.0.0.0/24, or ALL.", to)
		}
	}
	if t.Answers["clients"] != "" && len(t.list("clients")) == 0 {
		return wrongf("clients", "Enter an IP address, a network such as 10.0.0.0/24, or ALL.")
	}
	t.plan.Done, t.plan.Page, t.plan.PageName = ashlar.Printable(dir.Text)+" is shared", "/shares", "Show all shares"
	if t.Answers["variant"] == shareNFS {
		return t.planExport(ctx, dir)
	}
	return t.planSMBShare(ctx, dir)
}

// planExportedFolder creates a missing folder for its users. An existing folder keeps its owner and mode, so the
// result has a warning if they may lock out users.
func (t *task) planExportedFolder(ctx context.Context, dir command.VolumePath) ([]console.Instruction, error) {
	owner, mode := fscmd.FileOwner{}, "1777"
	text := t.Answers["owner"]
	if text != "" {
		if !strings.Contains(text, ":") {
			text += ":" // the user's primary group
		}
		var err error
		if owner, err = fscmd.ParseOwner(ctx, text); err != nil {
			return nil, wrongIf("owner", err)
		}
		if mode = "2770"; owner.GID == admin.SMBAccountGID { // all SMB users without a Unix account have this group
			mode = "700"
		}
	}
	fi, err := t.lstat(ctx, dir)
	switch {
	case err != nil:
		return nil, wrongIf("folder", err)
	case fi == nil:
		t.run("Create the folder", "fs mkdir", []string{dir.Text}, "parents", "true", "owner", fmt.Sprintf("%d:%d", max(owner.UID, 0), owner.GID), "mode", mode)
		return nil, nil
	case !fi.IsDir():
		return nil, wrongf("folder", "%s is a file or a link, not a folder.", dir.Text)
	}
	a, granted, needed := command.AttrOf(fi), fi.Mode().Perm(), fs.FileMode(0o7)
	if text != "" && (owner.UID >= 0 && owner.UID != int(a.UID) || owner.GID != int(a.GID)) {
		return nil, wrongf("owner", "The folder exists, and belongs to %d:%d. Empty this field to keep that owner, or first edit the folder's owner under Files.", a.UID, a.GID)
	}
	t.keep("The folder exists, with the owner %d:%d and the permissions %s", a.UID, a.GID, fscmd.ModeText(fi.Mode()))
	if owner.UID > 0 {
		granted >>= 6
	} else if owner.GID > 0 {
		granted >>= 3
	}
	if t.Answers["read-only"] != "" {
		needed = 0o5
	}
	if granted&needed == needed {
		return nil, nil
	} else if text != "" {
		return nil, wrongf("owner", "The folder's permissions %s lock out this owner. First edit them under Files.", fscmd.ModeText(fi.Mode()))
	}
	return []console.Instruction{{
		Title: "Check the folder's permissions", Link: "Edit the owner and permissions", LinkURL: console.TaskURL("permissions", "path", dir.Text, "back", console.FilesURL(dir.Text)),
		Note: fmt.Sprintf("The folder belongs to %d:%d and has the permissions %s. They may keep your users from reading or writing.", a.UID, a.GID, fscmd.ModeText(fi.Mode())),
	}}, nil
}

func (t *task) planExport(ctx context.Context, dir command.VolumePath) error {
	warnings, err := t.planExportedFolder(ctx, dir)
	if err != nil {
		return err
	}
	e, err := t.findExport(ctx, dir)
	if err != nil {
		return err
	}
	var missing []string
	for _, to := range t.list("clients") {
		switch r := e.RuleFor(to); {
		case r == nil:
			missing = append(missing, to)
		case r.ReadOnly != (t.Answers["read-only"] != ""):
			return wrongf("clients", "The folder is already exported to %s with other settings. Edit them under Exports and shares.", to)
		default:
			t.keep("The folder is already exported to %s", to)
		}
	}
	if len(missing) > 0 {
		if err := t.checkNewRules(ctx, dir, missing); err != nil {
			return err
		}
		t.run("Export the folder", "export add", []string{dir.Text}, append(command.RepeatFlag("to", missing), "read-only", t.Answers["read-only"], "force", t.Answers["weaken"])...)
	}
	t.plan.Finish = func(ctx context.Context, _ string) ([]console.Instruction, error) {
		e, err := t.findExport(ctx, dir)
		rule := e.RuleFor(t.list("clients")[0])
		if err != nil || rule == nil {
			return nil, cmp.Or(err, command.Failf(ashlar.NotExist, "the export of %s was removed meanwhile", dir.Text))
		}
		err = t.inv.Admin(func(a *admin.Conn) error {
			line, fixed := nfscmd.MountLine(ctx, a, e, rule)
			warnings = append(warnings, console.Instruction{Title: "Linux", Note: "Run this as root on the client.", Text: line})
			warnings = append(warnings, failoverAdvice(fixed)...)
			return nil
		})
		return warnings, err
	}
	return nil
}

// checkNewRules asks before the rules for some clients weaken the restrictions of an export.
func (t *task) checkNewRules(ctx context.Context, dir command.VolumePath, clients []string) error {
	return t.inv.Admin(func(a *admin.Conn) error {
		e := admin.Export{Volume: dir.Volume, Path: dir.Name}
		nfscmd.AddRules(&e, admin.ExportRule{ReadOnly: t.Answers["read-only"] != "", UID: ashlar.Nobody, GID: ashlar.Nobody}, clients)
		var effects []string
		rehearsed := errors.New("nothing is written")
		err := admin.AddExports(ctx, command.CheckedStore(a, nfscmd.ReadExports, func(was, now []admin.Export) error {
			for _, effect := range weakening.Exports(was, now).WithoutGrants() {
				effects = append(effects, effect.Text)
			}
			return rehearsed
		}), e)
		if len(effects) > 0 && t.Answers["weaken"] == "" {
			return wrongf("weaken", "This export would weaken a restriction: %s.", strings.Join(effects, "; "))
		} else if errors.Is(err, rehearsed) {
			return nil
		}
		return wrongIf("folder", err)
	})
}

// findExport returns an export without rules if the directory has none.
func (t *task) findExport(ctx context.Context, dir command.VolumePath) (*admin.Export, error) {
	found := &admin.Export{}
	err := t.inv.Admin(func(a *admin.Conn) error {
		all, _, err := admin.ReadExports(ctx, a)
		if i := slices.IndexFunc(all, func(e admin.Export) bool { return e.Source() == dir.Text }); i >= 0 {
			found = &all[i]
		}
		return err
	})
	return found, err
}

func failoverAdvice(fixed bool) []console.Instruction {
	if !fixed {
		return nil
	}
	return []console.Instruction{{
		Title: "If this gateway fails", Note: "The address above belongs to one gateway. Give clients a floating address instead, which moves to another gateway.",
		Link: "Add a floating address", LinkURL: "/run/address/add?back=/addresses",
	}}
}

func (t *task) planSMBShare(ctx context.Context, dir command.VolumePath) error {
	want, err := t.wantedShare(dir)
	if err != nil {
		return err
	}
	return t.inv.WithFiles(ctx, func(f *command.Files) error {
		accounts, err := smbcmd.ReadAccounts(ctx, t.inv, f.Client.Admin())
		if err != nil {
			return err
		}
		if err := t.planSMBUsers(ctx, accounts, want); err != nil {
			return err
		}
		if err := t.planShareAdd(ctx, f, accounts, want); err != nil {
			return err
		}
		if !accounts.Server.Enabled {
			t.run("Start the SMB service", "smb enable", nil).Quiet = true
		}
		t.plan.Finishing = "Waiting for the gateways to serve the share. This can take a minute."
		t.plan.Finish = func(ctx context.Context, _ string) ([]console.Instruction, error) {
			return t.smbInstructions(ctx, accounts, want)
		}
		return nil
	})
}

// wantedShare returns the share that "share add" makes of the answers, without its users and its team.
func (t *task) wantedShare(dir command.VolumePath) (*admin.Share, error) {
	s := &admin.Share{
		Name: cmp.Or(t.Answers["name"], path.Base(dir.Volume+"/"+strings.TrimPrefix(dir.Text, dir.Volume+":/"))), Volume: dir.Volume, Path: dir.Name,
		Guest: t.Answers["variant"] == shareGuest, ReadOnly: t.Answers["read-only"] != "", Options: map[string]string{},
	}
	switch {
	case strings.Contains(dir.Name, "%"):
		return nil, wrongf("folder", "Samba reads a percent sign as a variable. Choose a folder without one.")
	case s.IsHomes():
		return nil, wrongf("name", "The name homes is reserved for home directories. Enter another name.")
	}
	return s, wrongIf("name", s.Confine(admin.ShareRule{To: t.list("clients")}))
}

// planSMBUsers sets the users of a share. It adds a user who is new to the plan and to accounts.
func (t *task) planSMBUsers(ctx context.Context, accounts *smbcmd.Accounts, s *admin.Share) (err error) {
	if s.Guest {
		return nil
	}
	if s.Users, err = accounts.Split(ctx, strings.Split(t.Answers["user"], ","), nil); err == nil {
		err = s.Check()
	}
	if err != nil {
		return wrongIf("user", err)
	}
	password := t.Answers["password"]
	var added []string
	for _, name := range s.Users {
		switch {
		case accounts.User(name) != nil:
			t.keep("%s already has an SMB password, which stays unchanged", name)
		case !strings.ContainsAny(name, `@\`) && (accounts.Server.Realm == "" || password != ""):
			added = append(added, name)
		}
	}
	switch {
	case len(added) > 1:
		return wrongf("user", "There are no SMB users named %s. Enter at most one new user, or first add them under Exports and shares.", strings.Join(added, " or "))
	case len(added) == 1 && password == "":
		return wrongf("password", "%s has no SMB password yet. Enter one, or correct the name.", added[0])
	case len(added) == 1:
		account, err := accounts.LookUp(ctx, added[0])
		if err != nil {
			return err
		}
		accounts.Users = append(accounts.Users, admin.SMBUser{Name: added[0], CreateAccount: account == nil})
		step := t.run("Add the user "+added[0], "smb user add", added)
		step.Call.Secret, step.Quiet = password, !accounts.Server.Enabled
	}
	if err := accounts.CheckNames(ctx, nil, s.Users); err != nil {
		return wrongf("user", "%s", failureOf(err, nil))
	}
	return nil
}

// planShareAdd makes a team share of a new folder. It changes the permissions of an existing folder only if the
// user has asked for that.
func (t *task) planShareAdd(ctx context.Context, f *command.Files, accounts *smbcmd.Accounts, s *admin.Share) error {
	dir, err := sharedir.Find(ctx, f.Client, s.Volume, s.Path)
	if err != nil {
		return wrongIf("folder", err)
	}
	old, prepares := smbcmd.FindShare(accounts.Shares, s.Name), !dir.Exists() || t.Answers["team"] != ""
	if s.Team = prepares; old != nil && !prepares {
		s.Team, s.TeamGID = old.Team, old.TeamGID
	}
	if old != nil && len(command.ChangedSettings(smbcmd.ShareSettings(old), smbcmd.ShareSettings(s))) > 0 {
		return wrongf("name", "A share named %s exists with other settings. Enter another name, or edit that share under Exports and shares.", s.Name)
	}
	if !prepares {
		if err := accounts.CheckAccess(ctx, dir, nil, s); smbcmd.IsUnusable(err) {
			return wrongf("team", "The folder exists, and %s. Tick this box, or choose another folder.", command.PrintableError(err))
		} else if err != nil {
			return err
		}
	}
	if old != nil && !prepares {
		t.keep("The share %s exists with these settings", s.Name)
		return nil
	}
	on := map[bool]string{true: "true"}
	t.run("Share the folder", "share add", []string{s.Name, s.Source()},
		slices.Concat(command.RepeatFlag("to", t.list("clients")), command.RepeatFlag("users", s.Users), []string{"team", on[s.Team], "force", t.Answers["team"], "guest", on[s.Guest], "read-only", on[s.ReadOnly]})...)
	return nil
}

// smbInstructions waits until the gateways serve a share to its users, and returns what to enter on the clients.
// It does not wait for a gateway that fails while another one serves.
func (t *task) smbInstructions(ctx context.Context, accounts *smbcmd.Accounts, s *admin.Share) ([]console.Instruction, error) {
	host, fixed := "", false
	st, err := smbcmd.Await(ctx, t.inv, smbcmd.StartMax, func(a *admin.Conn, st *smb.Status) bool {
		var others []string
		for _, g := range t.Gateways {
			if !slices.ContainsFunc(st.Gateways, func(o smb.GatewayStatus) bool { return o.Name == g.Name && o.State == smb.Serves }) {
				others = append(others, g.Name)
			}
		}
		host, fixed = nfscmd.GatewayHost(ctx, a, others...)
		return st.Count(smb.Serves) > 0 && st.Count(smb.Behind, smb.Starts) == 0
	})
	if err != nil {
		return nil, err
	}
	if st.Count(smb.Serves) == 0 {
		var problems []string
		for _, o := range st.Gateways {
			problems = append(problems, o.Name+": "+cmp.Or(o.Problem, string(o.State)))
		}
		return nil, fmt.Errorf("no gateway serves SMB; each gateway needs the package ashlar-smb\n%s", strings.Join(problems, "\n"))
	}
	if err := st.CheckShare(s.Name); err != nil {
		return nil, err
	}
	for _, name := range s.Users {
		if u := accounts.User(name); u != nil && st.CheckUser(u.Name) != nil {
			return nil, fmt.Errorf("the user %s cannot log in: %w", name, st.CheckUser(u.Name))
		}
	}
	var warnings []console.Instruction
	for _, o := range st.Gateways {
		if o.Problem != "" {
			warnings = append(warnings, console.Instruction{Title: "Gateway " + o.Name + " has a problem", Note: o.Problem})
		}
	}
	login, option := "Sign in as "+strings.ReplaceAll(" "+strings.Join(s.Users, " or "), " @", " a member of ")[1:]+".", "username=USER"
	if s.Guest {
		login, option = "Connect as a guest.", "guest"
	} else if len(s.Users) == 1 && s.Users[0][0] != '@' {
		option = "username=" + s.Users[0]
	}
	windows, unix := host, host
	if strings.Contains(host, ":") { // IPv6
		windows, unix = strings.ReplaceAll(host, ":", "-")+".ipv6-literal.net", "["+host+"]"
	}
	return slices.Concat(warnings, []console.Instruction{
		{Title: "Windows", Note: "Enter this in the address bar of File Explorer. " + login, Text: `\\` + windows + `\` + s.Name},
		{Title: "macOS", Note: "In the Finder, choose Go, and then Connect to Server. " + login, Text: "smb://" + unix + "/" + url.PathEscape(s.Name)},
		{Title: "Linux", Note: "Run this as root. It needs the package cifs-utils.", Text: "mount -t cifs " + command.ShellQuoted("//"+host+"/"+s.Name) + " /mnt -o " + command.ShellQuoted(option+",nosuid,nodev")},
	}, failoverAdvice(fixed)), nil
}
