//go:build integration

package console

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/browser"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

// user operates the console with the keyboard.
type user struct {
	*browser.Browser
	t    *testing.T
	base string
}

func (c *cluster) user(t *testing.T, node string) *user { return &user{c.browse(node), t, c.url(node)} }

// fill replaces the contents of fields. It takes pairs of a selector and a text.
func (u *user) fill(fields ...string) {
	u.t.Helper()
	for i := 0; i < len(fields); i += 2 {
		u.Eval(fmt.Sprintf(`document.querySelector(%q).value = ""`, fields[i]))
		u.Press(fields[i], fields[i+1])
	}
}

// begin opens a task from the menu.
func (u *user) begin(task string) {
	u.t.Helper()
	u.Follow(`nav [href="/tasks"]`)
	u.Follow(`main [href="/task/` + task + `"]`)
}

// refused submits a task, and expects an error at a field, which then has the focus.
func (u *user) refused(field, text string) {
	u.t.Helper()
	u.Follow("#run")
	u.Sees(field+"-help [role=alert]", text)
	u.Await(fmt.Sprintf(`document.activeElement.matches(%q)`, field+"[aria-invalid]"))
}

// submit submits a form, and waits for its success.
func (u *user) submit() {
	u.t.Helper()
	u.Follow("#run")
	u.Await(`document.querySelector(".error, #result .state:not(.busy)")`)
	if failure := u.Eval(`document.querySelector(".error")?.textContent ?? ""`); failure != "" {
		u.t.Fatalf("%s\n%s", failure, u.Eval(`document.querySelector("main").innerText`))
	}
}

// text returns what the result of a task offers to copy under a heading.
func (u *user) text(heading string) string {
	u.t.Helper()
	return u.Eval(fmt.Sprintf(`[...document.querySelectorAll(".instruction")].find(e => e.querySelector("h2").textContent === %q).querySelector("pre").textContent`, heading))
}

func (u *user) inspect(name string) {
	u.t.Helper()
	inspect(u.t, u.Browser, name, screens[0])
	u.Screen(1440, 900, "light")
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v: %s", cmd, err, out)
	}
	return string(out)
}

// tunnel forwards a local port to a node's console, as ssh -L does.
func tunnel(t *testing.T, node address.Machine, console string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	forward := func(from net.Conn) {
		defer from.Close()
		var to net.Conn
		if node.Inside(func() (err error) {
			to, err = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}).Dial("tcp", console)
			return err
		}) == nil {
			defer to.Close()
			go io.Copy(to, from)
			io.Copy(from, to)
		}
	}
	go func() {
		for from, err := l.Accept(); err == nil; from, err = l.Accept() {
			go forward(from)
		}
	}()
	return l.Addr().String()
}

func TestTheTasksEndWithTextThatWorksOnAClient(t *testing.T) {
	harness.Require(t, "ctdbd", "smbclient", "nfs-cp", "iscsi-readcapacity16", "curl")
	m := address.StartMachines(t, map[string]string{
		"/etc/passwd":    "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\nalice:x:2001:2001::/:/bin/false\n",
		"/var/lib/samba": "", "/var/cache/samba": "", "/etc/samba": "", "/mnt": "",
	})
	on := func(machine address.Machine, script string) string {
		t.Helper()
		return output(t, machine.Command(t.Context(), "bash", "-ec", script))
	}
	for _, machine := range append(m.Nodes, m.Client) {
		on(machine, "mkdir /var/log/samba /var/lib/samba/private; touch /etc/samba/smb.conf")
	}
	floating, client := m.Floating(101).String(), m.Client.Addr.String()
	on(m.Nodes[0], "ashlar volume create main; ashlar address add "+floating+"/24 --interface eth0")
	link, err := url.Parse(strings.TrimSpace(on(m.Nodes[0], "ashlar console login n1")))
	check(t, err)
	link.Scheme, link.Host = "http", tunnel(t, m.Nodes[0], link.Host)
	u := &user{browser.Start(t), t, "http://" + link.Host}
	u.SignIn(link.String())
	u.Follow(`nav [href="/tasks"]`)
	u.inspect("task/list")

	u.begin("share")
	u.inspect("task/smb-form")
	u.fill("#q-folder", "team/Q1 plans", "#q-user", "@sales")
	u.refused("#q-user", "groupadd")
	u.inspect("task/smb-error")
	u.fill("#q-user", "alice")
	u.refused("#q-password", "no SMB password yet")
	u.fill("#q-password", "twelve-letters")
	u.submit()
	u.inspect("task/smb-done")
	if got, want := u.text("Linux"), "mount -t cifs '//"+floating+"/Q1 plans' /mnt -o username=alice,nosuid,nodev"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	on(m.Client, "smbclient '"+u.text("Windows")+"' -U alice%twelve-letters -c 'put /etc/passwd file'")
	if got := on(m.Nodes[0], "ashlar fs stat 'main:/team/Q1 plans/file'"); !strings.Contains(got, "owner 2001:") {
		t.Errorf("the uploaded file is %s", got)
	}
	u.begin("share") // carol has no Unix account
	u.fill("#q-folder", "notes", "#q-user", "carol", "#q-password", "twelve-letters")
	u.submit()
	u.inspect("task/smb-new-user")
	on(m.Client, "smbclient '"+u.text("Windows")+"' -U carol%twelve-letters -c 'put /etc/passwd file'")
	on(m.Nodes[0], "echo another-password | ashlar smb user set carol; ashlar config export | grep 'create_account *= true'")
	for _, node := range m.Nodes {
		on(m.Client, "smbclient //"+node.Addr.String()+"/notes -U carol%another-password -c 'get file /dev/null'")
	}
	on(m.Nodes[0], "ashlar smb user remove carol; ! getent passwd carol")
	u.begin("share") // a repetition changes nothing, and another share cannot take the name
	u.fill("#q-folder", "team/Q1 plans", "#q-user", "alice")
	u.submit()
	u.Await(`[...document.querySelectorAll("#steps .state")].every(e => e.textContent === "kept")`)
	u.begin("share")
	u.Follow(`.choice [href*="variant=guest"]`)
	u.fill("#q-folder", "Q1 plans", "#q-clients", client)
	u.refused("#q-name", "exists with other settings")
	u.fill("#q-name", "public")
	u.submit()
	on(m.Client, "smbclient '"+u.text("Windows")+"' -N -c 'put /etc/passwd file'")

	u.begin("share")
	u.Follow(`.choice [href*="variant=nfs"]`)
	u.fill("#q-folder", "builds", "#q-clients", "my-laptop")
	u.refused("#q-clients", "not an IP address")
	u.fill("#q-clients", client)
	u.submit()
	u.inspect("task/nfs-done")
	if got, want := u.text("Linux"), "mount -t nfs -o vers=4.2,nosuid,nodev "+floating+":/main/builds /mnt"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	on(m.Client, "nfs-cp /etc/passwd 'nfs://"+floating+"/main/builds/file'")
	u.begin("share")
	u.Follow(`.choice [href*="variant=nfs"]`)
	u.fill("#q-folder", "private", "#q-clients", client, "#q-owner", "3000")
	u.refused("#q-owner", "user and group ID")
	u.fill("#q-owner", "alice")
	u.submit()
	u.Sees("#steps", "--owner 2001:2001")

	on(m.Nodes[0], "ashlar image create web1 --size 1GiB") // as after an attempt that has failed halfway
	u.begin("disk")
	u.fill("#q-name", "web1", "#q-host", client)
	u.refused("#q-existing", "may contain data")
	u.inspect("task/disk-form")
	u.Press("#q-existing", " ")
	u.submit()
	u.Sees("#steps", "keeps its size of 1 GiB")
	u.begin("disk")
	u.fill("#q-name", "web2", "#q-size", "2GiB", "#q-host", client)
	u.submit()
	u.inspect("task/disk-done")
	lines := strings.Split(u.text("Linux"), "\n")
	portal, name := strings.Fields(lines[0])[6], strings.Fields(lines[2])[4]
	if got := on(m.Client, "iscsi-readcapacity16 iscsi://"+portal+"/"+name+"/1"); !strings.Contains(got, "Total size:2147483648") {
		t.Errorf("the host sees %s", got)
	}

	u.begin("bucket")
	u.fill("#q-name", "My Photos")
	u.refused("#q-name", "lowercase letters")
	u.fill("#q-name", "photos")
	u.submit()
	u.inspect("task/bucket-done")
	u.Press(".copy", "\r")
	u.Await(`getSelection().toString().includes("Secret key")`)
	u.Sees("#result pre", "https://"+floating)
	aws := "cd /run\n" + u.text("Trust the cluster's CA") + "\n" +
		`aws() { curl -fsS --cacert "$AWS_CA_BUNDLE" --noproxy '*' --aws-sigv4 aws:amz:$AWS_DEFAULT_REGION:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" -T /etc/passwd "$2/${5#s3://}/file"; }` + "\n"
	on(m.Client, aws+u.text("AWS command line"))
	on(m.Nodes[0], "ashlar fs stat main:/photos/file")
	u.begin("bucket")
	u.fill("#q-name", "photos")
	u.refused("#q-key", "cannot be shown again")
	u.fill("#q-key", "photos2")
	u.refused("#q-existing", "already exists")
	u.Press("#q-existing", " ")
	u.submit()
	on(m.Client, aws+u.text("AWS command line"))

	u.begin("backup")
	u.Follow(`.choice [href*="variant=directory"]`)
	u.Press("#q-source", "Volume main")
	u.fill("#q-public-key", strings.TrimSpace(on(m.Nodes[0], `ashlar backup keygen /run/ashlar-backup.key | grep -o 'age1.*'`)))
	u.Press("#q-saved", " ")
	u.inspect("task/directory-form")
	u.Follow("#run")
	u.Sees(".error", "first mount the backup disk")            // the node does not create the mount point
	if u.Eval(`document.querySelector("#result")`) != "null" { // the machine is slow
		u.press("Try again")
	}
	on(m.Nodes[0], "mkdir /mnt/ashlar-backup")
	u.submit()
	u.inspect("task/directory-done")
	on(m.Nodes[0], "ashlar backup run main; cd /run; "+u.text("If you lose the cluster")+"; cmp restored/photos/file /etc/passwd")

	if events := on(m.Nodes[0], "ashlar events"); !strings.Contains(events, "ashlar fs mkdir main:/builds") || strings.Contains(events, "twelve-letters") {
		t.Errorf("the events are\n%s", events)
	}
}
