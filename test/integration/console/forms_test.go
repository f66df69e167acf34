//go:build integration

package console

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5/krb5test"
)

const keepalivedText = `global_defs {
	notification_email {
		ops@example.test
	}
	smtp_server 127.0.0.1 PORT
}
vrrp_script well {
	script "/bin/true"
}
vrrp_instance one {
	interface nowhere0
	virtual_ipaddress {
		192.0.2.100/24
	}
	track_script {
		well
	}
}
`

func TestFormsTakeFilesAndShowWhatIsThere(t *testing.T) {
	const secret = "twelve-letters"
	c := start(t, "--target")
	c.Ashlar("pool", "set", "default", "--repair-after", "47m")
	b := c.browse("n1")
	form := func(command string) { b.Open(c.url("n1") + "/run/" + strings.ReplaceAll(command, " ", "/")) }
	done := func(want string) {
		t.Helper()
		b.Follow("#run")
		b.Sees("#result", want)
		b.Sees("#result [role=status]", "Done")
		if strings.Contains(b.Eval("document.documentElement.outerHTML"), secret) {
			t.Error("a page has the secret")
		}
	}
	targets := func(name, image string) []byte {
		c.Ashlar("image", "create", image, "--size", "1GiB")
		return []byte("<target " + name + ">\r\nbacking-store default/" + image + "\r\nincominguser host1 " + secret + "\r\n</target>\r\n")
	}

	form("target apply")
	b.Choose("#arg1", "my targets.conf", targets(target+"1", "vm"))
	b.Sees("#text", "ashlar target apply 'my targets.conf'")
	inspect(t, b, "form/file", screens[0])
	done(target + "1")
	c.logged(`ashlar target apply 'my targets.conf'`)
	form("target import")
	b.Choose("#arg1", "targets.conf", targets(target+"2", "vm2"))
	done(target + "2")

	form("image resize")
	b.Press("#arg1", "default/vm")
	b.Sees("#now dd", "1 GiB")
	form("pool set?arg1=default")
	b.Sees("#now dd", "47m")
	inspect(t, b, "form/now", screens[1])

	form("disk set")
	b.Press("#arg1", "2")
	b.Press("[name='--labels']", "ssd")
	b.Sees("#text", "ashlar disk set 2 --labels ssd")
	done("changed the labels of disk 2")
	form("pool create")
	b.Press("#arg1", "fast")
	b.Press("select[name='--domain']", "disk")
	b.Press("[type=checkbox][value=ssd]", " ")
	b.Sees("#text", "ashlar pool create fast --domain disk --labels ssd")
	inspect(t, b, "form/choices", screens[:2]...)

	// The rest is done without JavaScript.
	b.NoScripts()
	for _, x := range [][3]string{{"export import", "exports", "/srv 127.0.0.1(rw)\n"}, {"share import", "smb.conf", "[projects]\npath = /srv\n"}} {
		form(x[0])
		b.Choose("#arg1", x[1], []byte(x[2]))
		b.Follow("#run")
		b.Sees("[role=alert] b", "map")
		b.Sees(".note", "Choose "+x[1]+" again")
		b.Choose("#arg1", x[1], []byte(x[2]))
		b.Press("[name='--map']", "/srv=main:/")
		done("main:/ is ")
	}
	form("export keytab set")
	b.Choose("#arg1", "nas.keytab", krb5test.Keytab(t, secret))
	done("nfs/nas@EXAMPLE.TEST")
	mail, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer mail.Close()
	_, port, _ := net.SplitHostPort(mail.Addr().String())
	keepalivedConf := strings.Replace(keepalivedText, "PORT", port, 1)
	form("address import")
	b.Choose("#arg1", "keepalived.conf", []byte(keepalivedConf))
	done("which the console cannot install")
	form("alert import")
	b.Choose("#arg1", "keepalived.conf", []byte(keepalivedConf))
	b.Choose("[name='--ca-file']", "ca.pem", []byte(c.Ashlar("trust", "authority")))
	b.Press("[name='--tls']", "starttls")
	done("receiver keepalived is added")
	if out := c.Ashlar("alert", "list", "-json"); !strings.Contains(out, "BEGIN CERTIFICATE") {
		t.Errorf("the receivers are %s", out)
	}
	form("export import")
	b.Choose("#arg1", "large", make([]byte, 16<<20))
	b.Follow("#run")
	b.Sees("main", "files of up to 1 MiB")

	c.Ashlar("quota", "set", "main:/", "--bytes", "9GiB")
	c.Ashlar("alert", "set", "--name", "berlin")
	for _, x := range [][2]string{
		{"quota set?arg1=main:/", "9 GiB"}, {"alert set", "berlin"}, {"address set?arg1=192.0.2.100", "failback"}, {"target lun set?arg1=" + target + "1", "default/vm"},
	} {
		form(x[0])
		b.Sees("#now", x[1])
	}
	b.Open(c.url("n1") + "/nodes")
	b.Sees("#nodes", "chunkserver, gateway")
	if log, _ := os.ReadFile(filepath.Join(c.Dir, "n1", "log")); strings.Contains(c.Ashlar("events")+string(log), secret) {
		t.Error("a log has the secret")
	}
}
