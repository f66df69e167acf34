//go:build integration

package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/browser"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

const smbPassword = "twelve-letters"

// office is three gateways with the Unix account alice, a client machine, and an administrator at the console.
type office struct {
	*user
	*address.Machines
}

func startOffice(t *testing.T) *office {
	harness.Require(t, "ctdbd", "smbclient", "nfs-cp")
	m := address.StartMachines(t, map[string]string{
		"/etc/passwd":    "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\nalice:x:2001:2001::/absent:/bin/false\n",
		"/etc/group":     "root:x:0:\nnogroup:x:65534:\nalice:x:2001:\nHead Office:x:3000:alice\n",
		"/var/lib/samba": "", "/var/cache/samba": "", "/etc/samba": "",
	})
	o := &office{&user{t: t}, m}
	for _, machine := range append(m.Nodes, m.Client) {
		o.on(machine, "mkdir /var/log/samba /var/lib/samba/private; touch /etc/samba/smb.conf")
	}
	o.sh("ashlar volume create main")
	o.Browser = browser.Start(t)
	o.signIn(m.Nodes[0], o.sh("ashlar console login n1"))
	return o
}

// signIn follows a login link to the console on a machine.
func (o *office) signIn(machine address.Machine, login string) {
	link, err := url.Parse(strings.TrimSpace(login))
	check(o.t, err)
	link.Scheme, link.Host = "http", tunnel(o.t, machine, link.Host)
	o.base = "http://" + link.Host
	o.SignIn(link.String())
}

func (o *office) on(machine address.Machine, script string) string {
	o.t.Helper()
	return output(o.t, machine.Command(o.t.Context(), "bash", "-ec", script))
}

// sh runs a script on the first node.
func (o *office) sh(script string) string {
	o.t.Helper()
	return o.on(o.Nodes[0], script)
}

// smb runs smbclient against the second gateway, and returns its output. An empty user is a guest.
func (o *office) smb(share, user, commands string) (out string, ok bool) {
	login := "--user=" + user + "%" + smbPassword
	if user == "" {
		login = "--no-pass"
	}
	b, err := o.Client.Command(o.t.Context(), "smbclient", fmt.Sprintf("//%s/%s", o.Nodes[1].Addr, share), login, "-c", commands).CombinedOutput()
	return string(b), err == nil && !strings.Contains(string(b), "NT_STATUS")
}

func (o *office) can(share, user, commands string) {
	o.t.Helper()
	if out, ok := o.smb(share, user, commands); !ok {
		o.t.Fatalf("%q in %s: %s: %s", user, share, commands, out)
	}
}

func (o *office) cannot(share, user, commands string) {
	o.t.Helper()
	if out, _ := o.smb(share, user, commands); !strings.Contains(out, "NT_STATUS_ACCESS_DENIED") {
		o.t.Fatalf("%q in %s: %s was not denied: %s", user, share, commands, out)
	}
}

// button opens the form of a command as its button on the page of shares does.
func (o *office) button(command, name string) {
	o.t.Helper()
	o.Open(o.base + "/shares")
	if name == "" {
		o.Follow(`main [href^="/run/` + command + `?"]`)
	} else {
		o.Follow(`main [href^="/run/` + command + `?arg1=` + name + `&"]`)
	}
}

// setUsers replaces the users of the open form with typed text.
func (o *office) setUsers(text string) {
	o.t.Helper()
	o.Eval(`document.querySelectorAll("[name='--users'][type=checkbox]").forEach(e => e.checked = false)`)
	o.fill("[name='--users']:not([type=checkbox])", text)
}

// fails submits a form, and expects an error.
func (o *office) fails(text string) {
	o.t.Helper()
	o.Follow("#run")
	o.Sees(".error", text)
}

func TestTheUsersOfAShareCanWorkInIt(t *testing.T) {
	o := startOffice(t)
	for _, part := range []struct {
		name string
		run  func(*office)
	}{
		{"a team works on each other's files", teamFolder},
		{"a folder inside another share", innerFolder},
		{"a share stops allowing guests", formerGuestFolder},
		{"an existing folder is opened only on request", existingFolder},
		{"a home directory has a quota before the first login", homeWithQuota},
		{"a new object never replaces another", takenNames},
		{"a failed export leaves nothing behind", failedExport},
		{"a quota gets the limits that the form shows", prefilledQuota},
		{"a later team at the same path gets no earlier files", reusedPath},
		{"a replaced folder of an inner team is reported", replacedInnerFolder},
		{"an NFS folder admits exactly its owner and group", exportedFolderOwners},
	} {
		if t.Log(part.name); !t.Failed() { // each part builds on the earlier ones
			part.run(o)
		}
	}
}

func teamFolder(o *office) {
	o.begin("share")
	o.fill("#q-folder", "team", "#q-user", "carol", "#q-password", smbPassword)
	o.submit()
	o.can("team", "carol", "mkdir plans; put /etc/passwd plans/first")
	for _, name := range []string{"bob", "alice"} {
		o.button("smb/user/add", "")
		o.fill("#arg1", name, "[name=secret]", smbPassword)
		o.submit()
	}
	o.button("share/set", "team")
	o.setUsers("carol, bobb")
	o.fails(`no SMB user "bobb"`)
	o.setUsers("carol bob, @Head Office")
	o.confirm("also admits bob")
	o.can("team", "bob", "put /etc/group plans/first; mkdir plans/more; put /etc/passwd plans/more/second; put /etc/passwd top")
	o.can("team", "alice", "put /etc/group plans/more/second; rename plans/first plans/more/first; put /etc/passwd plans/more/third")
	o.can("team", "carol", "put /etc/group plans/more/third; put /etc/group top; del plans/more/second")
	if got := o.sh("ashlar fs stat main:/team/plans/more/third"); !strings.Contains(got, "owner 2001:") {
		o.t.Errorf("alice has not got her Unix account: %s", got)
	}

	o.button("share/set", "team")
	o.setUsers("bob, @Head Office")
	o.confirm("no longer admits carol")
	o.cannot("team", "carol", "ls")
	o.sh("ashlar share add all main:/")
	o.cannot("all", "carol", "get team/plans/more/first /dev/null")
	o.can("team", "bob", "deltree plans")
}

func innerFolder(o *office) {
	o.begin("share")
	o.fill("#q-folder", "team/private/hr", "#q-user", "carol, dave", "#q-password", smbPassword)
	o.submit()
	o.Sees("#steps", "may now pass through main:/team")
	o.inspect("task/smb-inner")
	o.can("hr", "dave", "put /etc/passwd file")
	o.can("hr", "carol", "put /etc/group file")
	o.cannot("all", "dave", "get team/top /dev/null")
	o.cannot("team", "bob", "get private/hr/file /dev/null")
	o.can("team", "bob", "put /etc/passwd top; put /etc/passwd new")
	o.can("team", "alice", "put /etc/group new")
}

func formerGuestFolder(o *office) {
	o.begin("share")
	o.Follow(`.choice [href*="variant=guest"]`)
	o.fill("#q-folder", "public", "#q-clients", "ALL")
	o.submit()
	o.can("public", "", "put /etc/passwd file")
	o.button("share/set", "public")
	o.Press("[name='--guest']", " ")
	o.confirm("no longer admits guests")
	o.can("public", "bob", "put /etc/group file")
	if out, ok := o.smb("public", "", "ls"); ok {
		o.t.Errorf("a guest sees %s", out)
	}
}

func existingFolder(o *office) {
	o.sh("ashlar fs mkdir main:/notes main:/notes/old --owner alice: --mode 2700; ashlar share add notes main:/notes --users alice")
	o.can("notes", "alice", "mkdir new; put /etc/passwd new/file; put /etc/passwd old/file")
	o.sh("ashlar share add secret main:/notes/secret --team --users dave")
	o.button("share/set", "notes")
	o.setUsers("alice, bob")
	o.fails("bob could not write")
	o.inspect("form/share-locked-out")
	o.cannot("notes", "bob", "ls")
	o.Press("[name='--team']", " ")
	o.confirm("get access to all files in main:/notes")
	o.can("notes", "bob", "put /etc/group new/file; put /etc/group old/file; put /etc/passwd new/other")
	o.can("notes", "alice", "put /etc/group new/other")
	o.cannot("notes", "bob", "ls secret/*")
	o.can("secret", "dave", "put /etc/passwd file")
	o.cannot("all", "carol", "ls notes/*")

	o.sh("ashlar fs mkdir main:/scans")
	o.begin("share")
	o.fill("#q-folder", "scans", "#q-user", "erin", "#q-password", smbPassword)
	o.refused("#q-team", "erin could not write")
	o.inspect("task/smb-existing")
	o.fill("#q-password", smbPassword)
	o.Press("#q-team", " ")
	o.submit()
	o.can("scans", "erin", "put /etc/passwd file")
}

func homeWithQuota(o *office) {
	o.sh(`echo 'quota = [{ volume = "main", path = "/people/alice", inodes = 2 }]' | ashlar config apply -
		ashlar fs mkdir -p main:/people/bob/kept; ashlar share add homes main:/people`)
	o.can("alice", "alice", "put /etc/passwd file")
	if out, _ := o.smb("alice", "alice", "mkdir a; mkdir b"); !strings.Contains(out, "DISK_FULL") {
		o.t.Errorf("the quota does not apply: %s", out)
	}
	if got := o.sh("ashlar fs stat main:/people/alice"); !strings.Contains(got, "drwx------, owner 2001") {
		o.t.Errorf("the home directory is %s", got)
	}
	o.sh("ashlar share remove homes; ashlar share add own main:/people/%U")
	o.cannot("own", "bob", "put /etc/passwd file") // root's files stay root's
}

func takenNames(o *office) {
	o.sh("ashlar fs mkdir main:/builds --mode 777; ashlar export add main:/builds --to ALL --read-only")
	before := o.sh("ashlar config export")
	o.button("share/add", "")
	o.fill("#arg1", "TEAM", "#arg2", "main:/builds")
	o.fails("already exists")
	o.button("smb/user/add", "")
	o.fill("#arg1", "Bob", "[name=secret]", "another-password")
	o.fails("already exists")
	o.button("export/add", "")
	o.fill("#arg1", "main:/builds", "[name='--to']:not([type=checkbox])", "ALL")
	o.fails("already exists")
	if after := o.sh("ashlar config export"); settingsOf(after) != settingsOf(before) {
		o.t.Errorf("the configuration was\n%s\nand is\n%s", before, after)
	}
	o.can("team", "bob", "get top /dev/null")
	o.cannot("team", "carol", "ls")
	o.on(o.Client, fmt.Sprintf("nfs-ls nfs://%s/main/builds; ! nfs-cp /etc/passwd nfs://%[1]s/main/builds/file", o.Nodes[1].Addr))
}

// settingsOf drops the heading of an exported configuration, which has the time.
func settingsOf(file string) string { return file[strings.Index(file, "\n["):] }

func failedExport(o *office) {
	client := o.Client.Addr.String()
	fill := func(folder, owner string) {
		o.begin("share")
		o.Follow(`.choice [href*="variant=nfs"]`)
		o.fill("#q-folder", folder, "#q-clients", client+", "+client, "#q-owner", owner)
	}
	o.sh("ashlar fs mkdir main:/full; ashlar quota set main:/full --inodes 2")
	fill("full/a/b/c/d", "")
	o.fails("quota")
	o.sh("ashlar fs stat main:/full; ! ashlar fs stat main:/full/a")
	fill("builds/new/out", "") // the export of builds is read-only
	o.refused("#q-weaken", "may write")
	o.sh("! ashlar fs stat main:/builds/new")
	o.Press("#q-weaken", " ")
	o.submit()
	o.on(o.Client, fmt.Sprintf("nfs-cp /etc/passwd nfs://%s/main/builds/new/out/file", o.Nodes[1].Addr))
	fill("builds", "alice")
	o.refused("#q-owner", "The folder exists")

	fill("team/out", "alice")
	o.submit()
	o.on(o.Client, fmt.Sprintf(`nfs-cp /etc/passwd 'nfs://%s/main/team/out/file?uid=2001&gid=2001'
		! nfs-cp /etc/passwd 'nfs://%[1]s/main/team/out/other?uid=2002&gid=2002'`, o.Nodes[1].Addr))
}

// shareWith runs the task for a new folder and a user who exists.
func (o *office) shareWith(folder, user string) {
	o.t.Helper()
	o.begin("share")
	o.fill("#q-folder", folder, "#q-user", user)
	o.submit()
}

func reusedPath(o *office) {
	o.shareWith("company", "dave")
	o.shareWith("company/dept", "carol")
	o.can("dept", "carol", "put /etc/passwd salaries")
	o.sh("ashlar snapshot create main@earlier")
	listed, _ := o.smb("dept", "carol", "allinfo salaries")
	version := regexp.MustCompile(`@GMT-[0-9.-]+`).FindString(listed)
	o.can("dept", "carol", "get "+version+"/salaries /dev/null")
	o.sh("ashlar share remove dept")
	o.can("company", "dave", "rename dept archive")

	o.shareWith("company/dept", "bob")
	o.can("dept", "bob", "put /etc/passwd new")
	// Samba does not find a previous version that the user may not open.
	if out, _ := o.smb("dept", "bob", "get "+version+"/salaries /dev/null"); !strings.Contains(out, "NT_STATUS_OBJECT_NAME_NOT_FOUND") {
		o.t.Fatalf("bob asks for the file of the earlier team: %s", out)
	}
}

func replacedInnerFolder(o *office) {
	reports := func(text string) func() bool {
		return func() bool { return strings.Contains(o.sh("ashlar smb status || true"), text) }
	}
	o.can("company", "dave", "rename dept moved; mkdir dept")
	check(o.t, harness.Await(o.t.Context(), "the replaced folder is reported", reports("the team of share dept cannot use main:/company/dept")))
	o.sh("ashlar share set company --team --force")
	o.cannot("company", "dave", "get moved/new /dev/null")
	o.can("company", "dave", "rmdir dept; rename moved dept")
	check(o.t, harness.Await(o.t.Context(), "the problem has ended", func() bool { return !reports("cannot use")() }))
	o.can("dept", "bob", "get new /dev/null")
}

func exportedFolderOwners(o *office) {
	export := func(folder, owner string) {
		o.begin("share")
		o.Follow(`.choice [href*="variant=nfs"]`)
		o.fill("#q-folder", folder, "#q-clients", o.Client.Addr.String(), "#q-owner", owner)
		o.submit()
	}
	url := func(file string, uid, gid uint32) string {
		return fmt.Sprintf("'nfs://%s/main/%s?uid=%d&gid=%d'", o.Nodes[1].Addr, file, uid, gid)
	}
	export("company/nfs", "1500:1500") // it inherits the team's ACL
	o.on(o.Client, "nfs-cp /etc/passwd "+url("company/nfs/first", 1501, 1500)+"; nfs-cat "+url("company/nfs/first", 1502, 1500))

	export("of-carol", "carol") // all SMB users without a Unix account have her group
	o.on(o.Client, "nfs-cp /etc/passwd "+url("of-carol/private", admin.SMBAccountUID("carol"), admin.SMBAccountGID))
	o.cannot("all", "bob", "get of-carol/private /dev/null")
}

func prefilledQuota(o *office) {
	o.sh("ashlar volume create small; ashlar share add small small:/ --team --users alice --force; ashlar quota set small:/ --bytes 1MiB")
	o.Open(o.base + "/run/quota/set?arg1=small:/")
	o.Await(`document.querySelector("[name='--bytes']").value === "1MiB"`)
	o.fill("[name='--user']", "alice", "[name='--inodes']", "50")
	o.submit()
	o.sh("ashlar quota remove small:/")
	o.on(o.Client, "head -c 2M /dev/zero >/run/large")
	o.can("small", "alice", "put /etc/passwd file")
	if out, _ := o.smb("small", "alice", "put /run/large large"); !strings.Contains(out, "DISK_FULL") {
		o.t.Errorf("the size limit does not apply: %s", out)
	}
	if got := o.sh("ashlar quota report small -json"); !strings.Contains(got, `"inodes_limit": 50`) {
		o.t.Errorf("the quotas are %s", got)
	}
}

func TestAShareThatNoGatewayCanServeIsUndone(t *testing.T) {
	o := startOffice(t)
	for _, n := range o.Nodes { // as without libnss-systemd
		o.on(n, "touch /run/userdb")
	}
	o.on(o.Nodes[2], "mkdir -p /run/ashlar; touch /run/ashlar/smb") // Samba never starts there
	o.begin("share")
	o.fill("#q-folder", "teams/sales", "#q-user", "carol", "#q-password", smbPassword)
	o.fails("libnss-systemd")
	o.Await(`[...document.querySelectorAll("#steps .state")].map(e => e.textContent).join() === "undone,undone,undone"`)
	o.inspect("task/smb-undone")
	if got := o.sh("ashlar share list -json; ashlar smb user list -json; ! ashlar fs stat main:/teams 2>/dev/null"); got != "[]\n[]\n" {
		t.Errorf("the task has left %s", got)
	}

	for _, n := range o.Nodes {
		o.on(n, "rm /run/userdb")
	}
	o.begin("share")
	o.fill("#q-folder", "teams/sales", "#q-user", "carol", "#q-password", smbPassword)
	o.submit()
	o.Sees("#result", "Gateway n3 has a problem")
	o.can("sales", "carol", "put /etc/passwd file")

	o.begin("share")
	o.fill("#q-folder", "teams/web", "#q-user", "carol")
	began := time.Now()
	if o.submit(); time.Since(began) >= time.Minute {
		t.Error("the task has waited for the gateway that fails")
	}
	o.on(o.Client, `echo `+smbPassword+` | ashlar smb user add dave; ashlar share set web --users dave --force`) // not on a gateway
	o.can("web", "dave", "put /etc/passwd file")
}

func TestOneGatewayOfALocalClusterServesSMB(t *testing.T) {
	o := startOffice(t)
	dir := harness.TempDir(t)
	up := o.Client.Command(context.Background(), "ashlar", "dev", "up", "--dir", dir, "--gateways", "3")
	out, err := up.StdoutPipe()
	check(t, err)
	check(t, up.Start())
	t.Cleanup(func() { check(t, errors.Join(up.Process.Signal(os.Interrupt), up.Wait())) })
	if line, err := bufio.NewReader(out).ReadString('\n'); !strings.HasPrefix(line, "ready") {
		t.Fatalf("got %q: %v", line, err)
	}
	local := "ashlar --cluster " + dir + "/client.toml "
	o.signIn(o.Client, o.on(o.Client, local+"console login n2"))
	o.begin("share")
	o.fill("#q-folder", "team", "#q-user", "carol", "#q-password", smbPassword)
	o.submit()
	o.on(o.Client, "smbclient '"+o.text("Windows")+"' -U carol%"+smbPassword+" -c 'put /etc/passwd file'")
	if got := o.on(o.Client, local+"smb status --wait"); strings.Contains(got, "fails") {
		t.Errorf("the status is %s", got)
	}
}
