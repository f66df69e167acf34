package cli

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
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
	switch t.Answers["variant"] {
	case shareNFS:
		qs.Intro = "Shares a folder with Linux and Unix computers. NFS trusts the user IDs that these computers send, except for root."
		qs.List = append(qs.List, clients, console.Question{
			Key: "owner", Label: "Owner of a new folder", Example: "1000:1000",
			Help: "Only this user and group can then use the folder. If you leave it empty, every user can create files.",
		})
	case shareGuest:
		qs.Intro += " Guests need no password. Current versions of Windows refuse guest access by default."
		qs.List = append(qs.List, clients, name)
	default:
		clients.Required, clients.Advanced, clients.Help = false, true, "By default, the user can connect from every computer."
		users, _ := t.smbConfiguration(ctx) // the plan reports a failure
		qs.List = append(qs.List,
			console.Question{
				Key: "user", Label: "User", Example: "alice", Required: true, Choices: offerOf(smbUserNames(users)).Choices,
				Help: "A new or existing user, or an existing @group.",
			},
			console.Question{Key: "password", Label: "Password", Control: console.Password, Help: "Only for a user who has no SMB password yet."}, name, clients)
	}
	qs.List = append(qs.List, console.Question{Key: "read-only", Label: "Allow only reading", Control: console.Checkbox})
	return qs, nil
}

// smbConfiguration is empty if it fails.
func (t *task) smbConfiguration(ctx context.Context) (*admin.SMB, error) {
	all := &admin.SMB{}
	err := t.g.admin(func(a *admin.Conn) error {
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
	t.plan.Done, t.plan.Page, t.plan.PageName = ashlar.Printable(dir.text)+" is shared", "/shares", "Show all shares"
	if t.Answers["variant"] == shareNFS {
		return t.planExport(ctx, dir)
	}
	return t.planSMBShare(ctx, dir)
}

// planSharedFolder creates a missing folder for its users. An existing folder keeps its owner and
// mode, so the result has a warning if the users cannot write to it.
func (t *task) planSharedFolder(ctx context.Context, dir remote, users *ashlar.Cred, mode string) ([]console.Instruction, error) {
	fi, err := t.lstat(ctx, dir)
	switch {
	case err != nil:
		return nil, wrongIf("folder", err)
	case fi == nil:
		t.run("Create the folder", "fs mkdir", []string{dir.text}, "parents", "true", "owner", fmt.Sprintf("%d:%d", users.UID, users.GID), "mode", mode)
		return nil, nil
	case !fi.IsDir():
		return nil, wrongf("folder", "%s is a file or a link, not a folder.", dir.text)
	}
	a := attrOf(fi)
	t.keep("The folder exists, with the owner %d:%d and the permissions %s", a.UID, a.GID, modeText(fi.Mode()))
	granted, needed := fi.Mode().Perm(), fs.FileMode(0o7)
	if a.UID == users.UID && a.UID != 0 {
		granted >>= 6
	} else if a.GID != 0 && (a.GID == users.GID || slices.Contains(users.Groups, a.GID)) {
		granted >>= 3
	}
	if t.Answers["read-only"] != "" {
		needed = 0o5
	}
	if granted&needed == needed {
		return nil, nil
	}
	return []console.Instruction{{
		Title: "Check the folder's permissions", Link: "Edit the owner and permissions", LinkURL: console.TaskURL("permissions", "path", dir.text, "back", console.FilesURL(dir.text)),
		Note: fmt.Sprintf("The folder belongs to %d:%d and has the permissions %s. They may keep your users from reading or writing.", a.UID, a.GID, modeText(fi.Mode())),
	}}, nil
}

func (t *task) planExport(ctx context.Context, dir remote) error {
	users, mode := &ashlar.Cred{}, "1777"
	if text := t.Answers["owner"]; text != "" {
		if !strings.Contains(text, ":") {
			text += ":" // the user's primary group
		}
		owner, err := parseOwner(ctx, text)
		if err != nil {
			return wrongIf("owner", err)
		}
		users, mode = &ashlar.Cred{UID: uint32(max(owner.uid, 0)), GID: uint32(owner.gid)}, "2770"
	}
	warnings, err := t.planSharedFolder(ctx, dir, users, mode)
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
		t.run("Export the folder", "export add", []string{dir.text}, append(repeated("to", missing), "read-only", t.Answers["read-only"])...)
	}
	t.plan.Finish = func(ctx context.Context, _ string) ([]console.Instruction, error) {
		e, err := t.findExport(ctx, dir)
		rule := e.RuleFor(t.list("clients")[0])
		if err != nil || rule == nil {
			return nil, cmp.Or(err, failf(ashlar.NotExist, "the export of %s was removed meanwhile", dir.text))
		}
		err = t.g.admin(func(a *admin.Conn) error {
			line, fixed := mountLine(ctx, a, e, rule)
			warnings = append(warnings, console.Instruction{Title: "Linux", Note: "Run this as root on the client.", Text: line})
			warnings = append(warnings, failoverAdvice(fixed)...)
			return nil
		})
		return warnings, err
	}
	return nil
}

// findExport returns an export without rules if the directory has none.
func (t *task) findExport(ctx context.Context, dir remote) (*admin.Export, error) {
	found := &admin.Export{}
	err := t.g.admin(func(a *admin.Conn) error {
		all, _, err := admin.ReadExports(ctx, a)
		if i := slices.IndexFunc(all, func(e admin.Export) bool { return e.Source() == dir.text }); i >= 0 {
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

func (t *task) planSMBShare(ctx context.Context, dir remote) error {
	want, err := t.wantedShare(dir)
	if err != nil {
		return err
	}
	all, err := t.smbConfiguration(ctx)
	if err != nil {
		return err
	}
	old := slices.IndexFunc(all.Shares, func(s admin.Share) bool { return s.HasName(want.Name) })
	if old >= 0 && len(changedSettings(shareSettings(&all.Shares[old]), shareSettings(want))) > 0 {
		return wrongf("name", "A share named %s exists with other settings. Enter another name, or edit that share under Exports and shares.", want.Name)
	}
	user, account := t.Answers["user"], &ashlar.Cred{UID: ashlar.Nobody, GID: ashlar.Nobody}
	if !want.Guest {
		if account, err = t.unixAccount(ctx, all, user); err != nil {
			return err
		}
	}
	mode, provided := "2770", account.UID == admin.SMBAccountUID(user)
	if provided {
		mode = "2700" // all such accounts have the same group
	}
	// The user comes first, so that a refused name leaves no folder with a wrong owner.
	userErr := t.planSMBUser(all, user, provided)
	warnings, err := t.planSharedFolder(ctx, dir, account, mode)
	if err = cmp.Or(err, userErr); err != nil {
		return err
	}
	if old >= 0 {
		t.keep("The share %s exists with these settings", want.Name)
	} else {
		flags := append(repeated("to", t.list("clients")), "users", user, "guest", map[bool]string{true: "true"}[want.Guest], "read-only", t.Answers["read-only"])
		t.run("Share the folder", "share add", []string{want.Name, dir.text}, flags...).Quiet = !all.Server.Enabled
	}
	if !all.Server.Enabled {
		t.run("Start the SMB service", "smb enable", nil).Quiet = true
	}
	t.plan.Finishing = "Waiting for the gateways to serve the share. This can take a minute."
	t.plan.Finish = func(ctx context.Context, _ string) ([]console.Instruction, error) {
		instructions, err := t.smbInstructions(ctx, want, user)
		return append(warnings, instructions...), err
	}
	return nil
}

// wantedShare returns the share that "share add" makes of the answers.
func (t *task) wantedShare(dir remote) (*admin.Share, error) {
	s := &admin.Share{
		Name: cmp.Or(t.Answers["name"], path.Base(dir.volume+"/"+strings.TrimPrefix(dir.text, dir.volume+":/"))), Volume: dir.volume, Path: dir.name,
		Guest: t.Answers["variant"] == shareGuest, ReadOnly: t.Answers["read-only"] != "", Options: map[string]string{},
	}
	if !s.Guest {
		s.Users = []string{t.Answers["user"]}
	}
	switch {
	case strings.Contains(dir.name, "%"):
		return nil, wrongf("folder", "Samba reads a percent sign as a variable. Choose a folder without one.")
	case s.IsHomes():
		return nil, wrongf("name", "The name homes is reserved for home directories. Enter another name.")
	case strings.Contains(t.Answers["user"], ","):
		return nil, wrongf("user", "Enter one user or one @group. You can add others afterwards, with the share's Edit button.")
	}
	return s, wrongIf("name", s.Confine(admin.ShareRule{To: t.list("clients")}))
}

// unixAccount returns the account of a user or an @group. For a new user without one, it returns the
// account that the gateways will create.
func (t *task) unixAccount(ctx context.Context, all *admin.SMB, user string) (*ashlar.Cred, error) {
	provided := &ashlar.Cred{UID: admin.SMBAccountUID(user), GID: admin.SMBAccountGID}
	old := slices.IndexFunc(all.Users, func(u admin.SMBUser) bool { return strings.EqualFold(u.Name, user) })
	if old >= 0 && all.Users[old].CreateAccount {
		return provided, nil
	}
	kind, create := "user", "useradd --uid 2001 --shell /usr/sbin/nologin "
	name, isGroup := strings.CutPrefix(user, "@")
	if isGroup {
		kind, create = "group", "groupadd --gid 2001 "
	}
	account, err := findAccount(ctx, kind, name, "the numeric ID")
	if exitOf(err) == exitUsage {
		if !isGroup && old < 0 && all.Server.Realm == "" {
			return provided, nil
		}
		return nil, wrongf("user", "Node %s has no Unix %s %s. Create it on this node and on every gateway, with the same unused ID, and then try again:\n%s%s",
			t.Node, kind, name, create, shellQuoted(name))
	}
	return account, err
}

func (t *task) planSMBUser(all *admin.SMB, user string, createAccount bool) error {
	switch {
	case user == "" || user[0] == '@' || all.Server.Realm != "" && t.Answers["password"] == "":
	case slices.ContainsFunc(all.Users, func(u admin.SMBUser) bool { return strings.EqualFold(u.Name, user) }):
		t.keep("%s already has an SMB password, which stays unchanged", user)
	case t.Answers["password"] == "":
		return wrongf("password", "%s has no SMB password yet. Enter one.", user)
	default:
		step := t.run("Set the SMB password of "+user, "smb user add", []string{user}, "create-account", map[bool]string{true: "true"}[createAccount])
		step.Call.Secret, step.Quiet = t.Answers["password"], !all.Server.Enabled
	}
	return nil
}

// smbInstructions waits until the gateways serve SMB, and returns what to enter on the clients.
func (t *task) smbInstructions(ctx context.Context, s *admin.Share, user string) ([]console.Instruction, error) {
	host, fixed := "", false
	st, err := t.g.awaitSMB(ctx, smbStartMax, func(a *admin.Conn, st *smb.Status) bool {
		host, fixed = gatewayHost(ctx, a)
		return st.Count(smb.Serves) > 0 && st.Count(smb.Behind, smb.Starts, smb.Fails) == 0
	})
	if err != nil {
		return nil, err
	}
	if st.Count(smb.Serves) == 0 {
		var problems []string
		for _, o := range st.Gateways {
			problems = append(problems, o.Name+": "+cmp.Or(o.Problem, string(o.State)))
		}
		return nil, fmt.Errorf("the share is stored, but no gateway serves SMB; each gateway needs the package ashlar-smb\n%s", strings.Join(problems, "\n"))
	}
	var warnings []console.Instruction
	for _, o := range st.Gateways {
		if o.Problem != "" {
			warnings = append(warnings, console.Instruction{Title: "Gateway " + o.Name + " has a problem", Note: o.Problem})
		}
	}
	login, option := "Sign in as "+user+".", "username="+user
	if s.Guest {
		login, option = "Connect as a guest.", "guest"
	} else if user[0] == '@' {
		login, option = "Sign in as a member of "+user[1:]+" who has an SMB password.", "username=USER"
	}
	windows, unix := host, host
	if strings.Contains(host, ":") { // IPv6
		windows, unix = strings.ReplaceAll(host, ":", "-")+".ipv6-literal.net", "["+host+"]"
	}
	return slices.Concat(warnings, []console.Instruction{
		{Title: "Windows", Note: "Enter this in the address bar of File Explorer. " + login, Text: `\\` + windows + `\` + s.Name},
		{Title: "macOS", Note: "In the Finder, choose Go, and then Connect to Server. " + login, Text: "smb://" + unix + "/" + url.PathEscape(s.Name)},
		{Title: "Linux", Note: "Run this as root. It needs the package cifs-utils.", Text: "mount -t cifs " + shellQuoted("//"+host+"/"+s.Name) + " /mnt -o " + shellQuoted(option+",nosuid,nodev")},
	}, failoverAdvice(fixed)), nil
}
