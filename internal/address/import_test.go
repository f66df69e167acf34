package address

import (
	"errors"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

const publicAddresses = "\ufeff# of the office\r\n\r\n192.0.2.100/24 eth0\r\n  2001:DB8::100/64\teth0,eth1 # both\r\n"

const keepalivedConf = `! Configuration File for keepalived
global_defs {
   notification_email { root@localhost }
}
vrrp_script chk_http { script "/usr/local/bin/check -q" interval 2 }
vrrp_instance VI_1
{
    state MASTER
    interface ens192
    virtual_router_id 51
    authentication { auth_type PASS
        auth_pass 1111 }
    virtual_ipaddress {
        192.0.2.61/24 brd 192.0.2.255 label ens192:1
        192.0.2.62/24 dev ens224 # another
        192.0.2.63
    }
    notify_master "/etc/keepalived/master.sh"
    notify_fault "/etc/keepalived/fault.sh"
}
`

// keepalivedUsers has programs that run as others than root, and more that has no place here.
const keepalivedUsers = `vrrp_script chk_a
{
    script "/bin/a"
    user nobody
}
vrrp_script chk_b {
    user root
    script "/bin/b"
    weight -20
}
static_ipaddress {
    192.0.2.9/24 dev eth0
}
vrrp_instance VI_1 {
    interface eth0
    track_script {
        chk_a
    }
    virtual_routes {
        198.51.100.0/24 via 192.0.2.1
    }
    virtual_ipaddress {
        192.0.2.61/24
    }
    notify_master "/bin/m" nobody nogroup
    notify_backup "/bin/n"
}
`

func TestAddressesOfOthersAreImported(t *testing.T) {
	for text, want := range map[string]string{
		publicAddresses: "192.0.2.100/24 eth0, 2001:db8::100/64 eth0; line 4: 2001:db8::100/64 is on eth0, not on eth1",
		keepalivedConf: "192.0.2.61/24 ens192, 192.0.2.62/24 ens224, 192.0.2.63/32 ens192; " +
			"checks.d/keepalived-5 exec /usr/local/bin/check -q, " +
			"address.d/keepalived-18 [ \"$1\" != taken ] || /etc/keepalived/master.sh || :, " +
			"address.d/keepalived-19 [ \"$5\" != fault ] || /etc/keepalived/fault.sh || :",
		keepalivedUsers: "192.0.2.61/24 eth0; line 4: programs that run as nobody are not written, " +
			"line 9: weight -20: a check that fails keeps addresses away, line 11: static_ipaddress, " +
			"line 16: track_script, line 19: virtual_routes, line 25: programs that run as nobody are not written, " +
			"checks.d/keepalived-8 exec /bin/b, address.d/keepalived-26 [ \"$1\" != release ] || /bin/n || :",
		"global_defs {\nscript_user nobody\n}\n" + keepalivedConf: "192.0.2.61/24 ens192, 192.0.2.62/24 ens224, 192.0.2.63/32 ens192; " +
			"line 2: programs that run as nobody are not written",
		"192.0.2.100/24":                        "! want ADDRESS/LENGTH INTERFACE",
		"\n192.0.2.300/24 eth0":                 "! line 2",
		"# nothing":                             "! no address is in it",
		"vrrp_instance a { virtual_ipaddress {": "! a { is not closed",
		"}":                                     "! } without {",
		"vrrp_instance a { virtual_ipaddress { 192.0.2.1/24 } }": "! is on no interface",
	} {
		in, err := Import(text)
		if why, bad := strings.CutPrefix(want, "! "); bad {
			if !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), why) {
				t.Errorf("%q: %v; want an error with %q", text, err, why)
			}
			continue
		}
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		var all []string
		for _, a := range in.Addresses {
			all = append(all, a.Net.String()+" "+a.Interface)
		}
		for _, p := range in.Programs {
			lines := strings.Split(strings.TrimSpace(p.Text), "\n")
			in.Left = append(in.Left, p.Name+" "+lines[len(lines)-1])
		}
		if got := strings.Join(all, ", ") + "; " + strings.Join(in.Left, ", "); got != want {
			t.Errorf("%q is\n%s, want\n%s", text, got, want)
		}
	}
}

func FuzzImport(f *testing.F) {
	f.Add(publicAddresses)
	f.Add(keepalivedConf)
	f.Add(keepalivedUsers)
	f.Fuzz(func(t *testing.T, text string) {
		in, err := Import(text)
		if err != nil {
			return
		}
		for _, a := range in.Addresses {
			if again, err := Parse(a.Net.String()); err != nil || again != a.Net || !InterfaceRE.MatchString(a.Interface) {
				t.Errorf("%q has %+v: %v", text, a, err)
			}
		}
	})
}
