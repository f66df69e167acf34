//go:build integration

package console

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

// form opens the form of a command, with the parameters that a button would give it.
func (u *user) form(command string, parameters ...string) {
	u.t.Helper()
	u.Open(u.base + "/run/" + strings.ReplaceAll(command, " ", "/") + "?" + strings.Join(parameters, "&"))
}

// asked submits a form that has no box to confirm, and expects a question with some texts.
func (u *user) asked(texts ...string) {
	u.t.Helper()
	u.Await(`!document.querySelector("[name=sure], [name='--force']")`)
	u.Follow("#run")
	u.Sees("#result .state", "Needs your confirmation")
	for _, text := range texts {
		u.Sees("#result .note", text)
	}
}

// confirm submits a form, answers its one question, and waits for its success.
func (u *user) confirm(texts ...string) {
	u.t.Helper()
	u.asked(texts...)
	u.Follow("#confirm")
	u.Sees("#result .state", "Done")
}

// iscsiHost is a QEMU that stays logged in to a LUN.
type iscsiHost struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

const hostName = "iqn.2026-01.test:web1"

func (c *cluster) lunURL() string {
	var gateways []admin.GatewayInfo
	c.JSON(&gateways, "gateway", "list")
	return "iscsi://" + gateways[0].Portals[0] + "/" + target + "/1"
}

func (c *cluster) logIn(t *testing.T) *iscsiHost {
	harness.Require(t, "qemu-io", "iscsi-readcapacity16")
	url := c.lunURL()
	c.Eventually("the target is served", func() bool { return exec.Command("iscsi-readcapacity16", url).Run() == nil })
	cmd := exec.CommandContext(t.Context(), "qemu-io", "--image-opts",
		"driver=iscsi,transport=tcp,lun=1,target="+target+",initiator-name="+hostName+",portal="+strings.Split(url, "/")[2])
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	h := &iscsiHost{t, in, bufio.NewReader(out)}
	h.do("write -P 7 8M 64k")
	return h
}

// do runs a command of qemu-io that transfers 64 KiB.
func (h *iscsiHost) do(command string) {
	h.t.Helper()
	_, err := fmt.Fprintln(h.in, command)
	check(h.t, err)
	for line := ""; !strings.Contains(line, "65536/65536"); {
		if line, err = h.out.ReadString('\n'); err != nil || strings.Contains(line, "failed") {
			h.t.Fatalf("qemu-io %s: %v: %s", command, err, line)
		}
	}
}

func TestAChangeNamesTheHostThatItWouldHarmAndWaitsForConsent(t *testing.T) {
	c := start(t, "--nodes", "1", "--target")
	host, u := c.logIn(t), c.user(t, "n1")

	u.form("target acl allow", "arg1="+target, "arg2=iqn.2026-01.test:web2")
	u.asked("are locked out", "allow its address instead", hostName+" at 127.0.0.1 is logged in")
	u.inspect("confirm/acl")
	u.form("target lun set", "arg1="+target, "arg2=1", "--block-size=4096")
	u.asked(hostName, "block size")
	u.form("target lun set", "arg1="+target, "arg2=1", "--read-only=true")
	u.asked(hostName, "can no longer write")
	u.form("image resize", "arg1=default/try", "arg2=512")
	u.asked("beyond 512 B would be lost", hostName)
	u.form("image delete", "arg1=default/try")
	u.Follow("#run")
	u.Sees("[role=alert]", "because it is in use")
	u.form("target delete", "arg1="+target)
	u.asked(hostName)
	for _, command := range []string{"lun remove 1 1", "lun set 1 1 --block-size 4096", "acl allow 1 iqn.2026-01.test:web2"} {
		if _, err := c.Try(strings.Fields("target " + command)...); err == nil || !strings.Contains(err.Error(), "add --force") {
			t.Errorf("%s in a terminal: %v", command, err)
		}
	}
	host.do("read -P 7 8M 64k")
	host.do("write -P 8 9M 64k")

	u.form("target lun remove", "arg1="+target, "arg2=1")
	u.confirm(hostName, "loses LUN 1 (default/try)")
	if out, err := exec.Command("iscsi-readcapacity16", c.lunURL()).CombinedOutput(); err == nil {
		t.Errorf("a host still sees the LUN: %s", out)
	}
	c.logged(`ashlar target lun remove \S+ 1 --force`)
}

func TestAChangeToTheFileOfALUNNamesItsHost(t *testing.T) {
	c := start(t, "--nodes", "1", "--gateways", "1")
	disk := filepath.Join(t.TempDir(), "disk")
	check(t, os.WriteFile(disk, make([]byte, 10<<20), 0o600))
	c.Ashlar("fs", "mkdir", "main:/disks")
	c.Ashlar("fs", "cp", disk, "main:/disks/web1")
	c.Ashlar("snapshot", "create", "main@monday")
	c.Ashlar("target", "create", target, "--lun", "main:/disks/web1", "--allow", "127.0.0.1")
	c.Ashlar("export", "add", "main:/disks", "--to", "192.0.2.0/24")
	host, u := c.logIn(t), c.user(t, "n1")

	u.form("fs rm", "arg1=main:/disks", "--recursive=true")
	u.asked("goes to the trash", hostName)
	u.form("snapshot restore", "arg1=main@monday", "arg2=/disks/web1", "--overwrite=true")
	u.asked("if its file is replaced", hostName)
	u.form("snapshot rollback", "arg1=main@monday")
	u.asked(hostName)
	u.form("volume delete", "arg1=main")
	u.asked("NFS export main:/disks stops working", hostName)
	u.form("export set", "arg1=main:/disks", "--read-only=true")
	u.asked("can no longer write")
	site := filepath.Join(t.TempDir(), "site.toml")
	check(t, os.WriteFile(site, fmt.Appendf(nil, "[[target]]\nname = %q\nacl.addresses = [\"127.0.0.1\"]\n", target), 0o600))
	for _, command := range []string{"fs rm main:/disks/web1", "fs cp doc.go main:/disks/web1", "fs cp -r main:/disks/web1 main:/disks", "snapshot restore main@monday / --overwrite", "config apply " + site} {
		if out, err := c.Try(strings.Fields(command)...); err == nil || !strings.Contains(out+err.Error(), hostName) {
			t.Errorf("%s in a terminal: %s%v", command, out, err)
		}
	}
	host.do("read -P 7 8M 64k")

	c.Ashlar("fs", "cp", disk, "main:/disks/web10")
	u.form("fs rm", "arg1=main:/disks/web10")
	u.confirm("main:/disks/web10 goes to the trash")
	c.logged(`ashlar fs rm main:/disks/web10`)
	host.do("write -P 8 9M 64k")
}

func TestConfigApplyKeepsTheLUNOfAGatewayThatDoesNotRespond(t *testing.T) {
	c := start(t, "--target", "--gateways", "1")
	c.logIn(t)
	site := filepath.Join(t.TempDir(), "site.toml")
	check(t, os.WriteFile(site, fmt.Appendf(nil, "[[target]]\nname = %q\nacl.addresses = [\"127.0.0.0/8\", \"::1\"]\n", target), 0o600))
	conf, err := client.LoadConfig(c.ClientFile())
	check(t, err)
	s, err := client.DialConfig(t.Context(), conf)
	check(t, err)
	defer s.Close(t.Context())
	// The gateway keeps serving and keeps its lock, but its record names an address at which nothing listens.
	records, _, err := s.Documents(t.Context(), admin.GatewayDocuments+"n1")
	check(t, err)
	var gateway admin.Gateway
	check(t, json.Unmarshal(records[0].Value, &gateway))
	records[0].Value = bytes.Replace(records[0].Value, []byte(gateway.Addr), []byte("127.0.0.1:1"), 1)
	check(t, s.PutDocuments(t.Context(), records[0]))
	if out, err := c.Try("config", "apply", site); err == nil || !strings.Contains(out+err.Error(), "a host that may be logged in") {
		t.Errorf("config apply: %s%v", out, err)
	}
}

func TestARollbackAndADeletionAskOnce(t *testing.T) {
	c := start(t, "--nodes", "1")
	c.Ashlar("fs", "cp", "doc.go", "main:/old")
	c.Ashlar("snapshot", "create", "main@monday")
	c.Ashlar("fs", "rm", "main:/old")
	u := c.user(t, "n1")

	u.Open(u.base + "/volume?name=main")
	u.press("Roll back main@monday")
	u.asked("undoes every change in volume main")
	u.inspect("confirm/rollback")
	if _, err := c.Try("fs", "cat", "main:/old"); err == nil {
		t.Fatal("the volume was rolled back without a confirmation")
	}
	question := u.Eval("location.href")
	u.Follow("#confirm")
	u.Sees("#result .state", "Done")
	first := u.Eval("location.href")
	c.Ashlar("fs", "cat", "main:/old")
	c.Ashlar("fs", "cp", "doc.go", "main:/new")
	u.Open(question)
	if u.Follow("#confirm"); u.Eval("location.href") != first {
		t.Error("a second confirmation has another result")
	}
	c.Ashlar("fs", "cat", "main:/new")

	c.Ashlar("disk", "set", "1", "--labels", "ssd")
	c.Ashlar("pool", "create", "fast", "--labels", "ssd")
	u.form("disk set", "arg1=1", "--labels=hdd")
	u.asked("disk 1 leaves pool fast")
	u.form("snapshot delete", "arg1=main@monday")
	u.confirm("lost permanently")
	c.Ashlar("fs", "rm", "main:/new")
	u.form("trash empty", "arg1=main")
	u.asked("permanently deletes")
	c.Ashlar("fs", "rm", "main:/old")
	u.Follow("#confirm")
	u.Sees("#result .note", "The effect has changed")
	if out := c.Ashlar("trash", "list", "main"); !strings.Contains(out, "/old") {
		t.Errorf("the trash has lost an entry that the question has not counted:\n%s", out)
	}
	u.Follow("#confirm")
	u.Sees("#result .state", "Done")
	if out := c.Ashlar("snapshot", "list", "main") + c.Ashlar("trash", "list", "main"); strings.Contains(out, "main@monday") || strings.Contains(out, "/new") {
		t.Errorf("the snapshots and the trash are\n%s", out)
	}
}

// s3Client returns a function that runs curl with a new key for a bucket, and returns its output.
func (c *cluster) s3Client(t *testing.T, bucket string) func(key string, args ...string) string {
	script := c.Ashlar("key", "create", bucket, "--s3", "--bucket", bucket)
	endpoint := exported(script, "AWS_ENDPOINT_URL")
	return func(key string, args ...string) string {
		t.Helper()
		return curlS3(t, exported(script, "AWS_ACCESS_KEY_ID"), exported(script, "AWS_SECRET_ACCESS_KEY"), endpoint+"/"+bucket+"/"+key, args...)
	}
}

func exported(script, name string) string {
	_, rest, _ := strings.Cut(script, "export "+name+"=")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.Trim(value, "'")
}

func curlS3(t *testing.T, id, secret, url string, args ...string) string {
	t.Helper()
	return output(t, exec.Command("curl", append(args, "-sSk", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3",
		"-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-u", id+":"+secret, url)...))
}

func TestABucketHidesNoObjectsAndLocksNoneWithoutConsent(t *testing.T) {
	c := start(t, "--nodes", "1", "--s3")
	c.Ashlar("bucket", "create", "photos", "main:/photos")
	s3, u := c.s3Client(t, "photos"), c.user(t, "n1")
	s3("2026/cat", "-f", "-X", "PUT", "-d", "picture")

	u.form("bucket create", "arg1=inner", "arg2=main:/photos/2026")
	u.asked("clients of bucket photos can no longer list, read or write its objects below 2026/")
	u.begin("bucket")
	u.Press("summary", "\r")
	u.fill("#q-name", "inner", "#q-folder", "photos/2026")
	u.refused("#q-folder", "clients of bucket photos")
	u.form("bucket set", "arg1=photos", "--object-lock=true", "--retention=compliance:10y")
	u.asked("can never be turned off", "for 3650 days")
	for _, command := range []string{"create inner main:/photos/2026", "set photos --object-lock --retention compliance:10y"} {
		if _, err := c.Try(strings.Fields("bucket " + command)...); err == nil || !strings.Contains(err.Error(), "add --force") {
			t.Errorf("%s in a terminal: %v", command, err)
		}
	}
	if got := s3("2026/cat") + s3("?object-lock="); !strings.HasPrefix(got, "picture") || strings.Contains(got, "COMPLIANCE") {
		t.Errorf("the client gets %s", got)
	}

	u.Follow("#confirm")
	u.Sees("#result .state", "Done")
	if got := s3("dog", "-X", "PUT", "-d", "picture") + s3("dog", "-I"); !strings.Contains(got, "COMPLIANCE") {
		t.Errorf("a new object is not locked: %s", got)
	}
}

func TestTheLastAdministratorIsWarnedAndSeesTheResultOfTheirOwnChange(t *testing.T) {
	c := start(t, "--nodes", "1")
	c.addUser("alice", "correct horse")
	c.Ashlar("console", "user", "set", "alice", "--role", "admin", "--force")
	u := c.user(t, "n1")
	signIn := func(password string) {
		t.Helper()
		u.fill("#name", "alice", "#password", password)
		u.Follow("button")
		u.Sees("footer", "alice, ")
	}
	u.Follow(`[action="/sign-out"] button`)
	signIn("correct horse")

	u.form("console user remove", "arg1=alice")
	u.asked("no console user has the role admin")
	u.form("console read-only", "arg1=on")
	u.asked("in a terminal")

	u.form("console user set", "arg1=alice", "back=/access")
	u.fill("#secret", "battery staple")
	u.Follow("#run")
	u.Await(`document.querySelector("#result .good, .note.good")`)
	result := u.Eval("location.href")
	c.Eventually("the login has ended", func() bool { u.Open(result); return u.Eval(`document.querySelector("#password")`) != "null" })
	u.Sees(".note", "Your change is saved")
	signIn("battery staple")
	u.Sees("h1", "Access")

	u.form("console user set", "arg1=alice", "--role=viewer")
	u.confirm("no console user has the role admin")
	result = u.Eval("location.href")
	c.Eventually("the role has changed", func() bool {
		u.Open(result)
		return strings.Contains(u.Eval(`document.querySelector("footer").textContent`), "alice, viewer")
	})
	u.Sees("#result .state", "Done")

	u.form("events", "--user=alice")
	u.Follow("#run")
	u.Sees("#result", "user/alice changed")
	u.Await(`!document.querySelector("#result").textContent.includes("volume main")`)
}
