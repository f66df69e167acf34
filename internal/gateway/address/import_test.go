package address

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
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
    track_script { chk_http }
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
        chk_b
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

// keepalivedMachines is one for several machines, of which not all is in the file.
const keepalivedMachines = `$DIR=/opt
include checks.conf
vrrp_script unused { script "/bin/false" }
vrrp_instance VI_6 {
    interface eth0
@a  priority 200
    virtual_ipaddress {
        fe80::1/64
        2001:db8::1/64
    }
    notify ${DIR}/notify.sh
    track_script { elsewhere }
}
`

func TestAddressesOfOthersAreImported(t *testing.T) {
	const asNobody = "the script is not imported because it runs as user nobody, and here it would run as the node's user"
	var many strings.Builder
	for i := range admin.AddressesMax + 1 {
		fmt.Fprintf(&many, "2001:db8::1:%x/64 eth0\n", i)
	}
	for text, want := range map[string]string{
		publicAddresses: "192.0.2.100/24 eth0, 2001:db8::100/64 eth0; line 4: 2001:db8::100/64 uses only its first interface, eth0; ignoring eth1",
		keepalivedConf: "192.0.2.61/24 ens192, 192.0.2.62/24 ens224, 192.0.2.63/32 ens192; " +
			"address.d/keepalived-18 sh -c '/etc/keepalived/master.sh' || :, address.d/keepalived-19 sh -c '/etc/keepalived/fault.sh' || :, " +
			"checks.d/keepalived-5 exec sh -c '/usr/local/bin/check -q'",
		keepalivedUsers: "192.0.2.61/24 eth0; line 11: static_ipaddress, line 20: virtual_routes, " +
			"line 26: " + asNobody + ", line 3: " + asNobody + ", " +
			"line 9: weight -20 is ignored: a gateway that fails this check holds no address, even if the check fails on all gateways, " +
			"address.d/keepalived-27 sh -c '/bin/n' || :, checks.d/keepalived-8 exec sh -c '/bin/b'",
		"global_defs {\nscript_user nobody\n}\n" + keepalivedConf: "192.0.2.61/24 ens192, 192.0.2.62/24 ens224, 192.0.2.63/32 ens192; " +
			"line 21: " + asNobody + ", line 22: " + asNobody + ", " +
			"line 8: " + asNobody,
		"global_defs {\nrouter_id a\nstartup_script /s\nnotify_fifo /f\n}\nvrrp_instance a { virtual_ipaddress { 192.0.2.1 dev eth0 } }": "192.0.2.1/32 eth0; " +
			"line 3: startup_script, line 4: notify_fifo",
		keepalivedMachines: "2001:db8::1/64 eth0; line 2: include is not followed: import the included files separately, line 6: @a: conditional lines, which apply to some machines only, are not imported, " +
			"line 8: fe80::1: a link-local address cannot be a floating address, line 1: $DIR=/opt, line 11: the script is not imported because it uses a keepalived parameter ($NAME), " +
			"line 3: vrrp_script unused is skipped: no track_script in this file uses it, line 12: elsewhere",
		"# {site}\r192.0.2.1/24 eth0\r192.0.2.1/24 eth1\r\x1a":                                 "192.0.2.1/24 eth0; line 3: 192.0.2.1/24 on eth1 is skipped: an earlier line defines it as 192.0.2.1/24 on eth0",
		"\xff\xfe" + strings.Join(strings.Split("192.0.2.1/24 eth0\r\n", ""), "\x00") + "\x00": "192.0.2.1/24 eth0; ",
		many.String():                           "! the limit is 800",
		"include /etc/keepalived/conf.d/*.conf": "! import each included file",
		"$I= \\\nvrrp_instance a { \\\n}":       "! multi-line keepalived parameters",
		"192.0.2.100/24":                        "! expected ADDRESS/LENGTH INTERFACE",
		"\n192.0.2.300/24 eth0":                 "! line 2",
		"vrrp_instance a {\nno_accept\n}":       "! no_accept blocks traffic",
		"# nothing":                             "! contains no floating address",
		"vrrp_instance a { virtual_ipaddress {": "! has no closing }",
		"}":                                     "! no block is open",
		"vrrp_instance a { virtual_ipaddress { 192.0.2.1/24 } }": "! invalid interface name",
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

// ran imports a configuration that has one program, and runs that.
func ran(t *testing.T, conf string, args ...string) (string, error) {
	t.Helper()
	in, err := Import(conf)
	if err != nil || len(in.Programs) != 1 {
		t.Fatalf("%q is %+v: %v", conf, in, err)
	}
	out, err := exec.Command("sh", append([]string{"-c", in.Programs[0].Text, "program"}, args...)...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// One that fails for how it was written would take all addresses from all gateways.
func TestAnImportedCheckFailsWhenKeepalivedsDid(t *testing.T) {
	for script, healthy := range map[string]bool{
		`/bin/true`:                               true,
		`"true && false"`:                         false,
		`'test 1 = 1'`:                            true,
		`"sh -c \"exit 3\""`:                      false,
		`"sh -c \"exit 0\"" # quoted`:             true,
		`"[[ -f /nowhere ]] && exit 1 || exit 0"`: true,
		"\"exit 1\"\nweight 0 reverse":            true,
	} {
		conf := "vrrp_script c {\nscript " + script + "\n}\nvrrp_instance a {\ninterface eth0\nvirtual_ipaddress { 192.0.2.1 }\ntrack_script { c } }"
		if out, err := ran(t, conf); (err == nil) != healthy || out != "" {
			t.Errorf("%s says %q: %v", script, out, err)
		}
	}
}

// What makes a machine the master, such as mounting a disk, is done on one.
func TestAnImportedProgramIsToldOfOneAddress(t *testing.T) {
	const instances = "vrrp_instance a {\ninterface eth0\nvirtual_ipaddress { 192.0.2.1/24 } }\n" +
		"vrrp_instance b {\ninterface eth0\nvirtual_ipaddress { 192.0.2.2/24\n192.0.2.3/24 }\n"
	for rest, want := range map[string]string{
		`notify_master "echo one; echo two" }`:                 "taken 2 one\ntwo",
		`notify_backup "echo gone; exit 1" }`:                  "release 2 gone",
		"}\nvrrp_sync_group g {\ngroup { b a }\nnotify echo }": "taken 2 GROUP g MASTER 100release 2 GROUP g BACKUP 100",
	} {
		got := ""
		for _, what := range []string{"take", "taken", "release"} {
			for i := 1; i <= 3; i++ {
				out, err := ran(t, instances+rest, what, fmt.Sprintf("192.0.2.%d/24", i), "eth0", "n1")
				if err != nil {
					t.Errorf("%s: %s: %v", rest, what, err)
				}
				if out != "" {
					got += fmt.Sprint(what, " ", i, " ", out)
				}
			}
		}
		if got != want {
			t.Errorf("%s says %q, want %q", rest, got, want)
		}
	}
}

func FuzzImport(f *testing.F) {
	f.Add(publicAddresses)
	f.Add(keepalivedConf)
	f.Add(keepalivedUsers)
	f.Add(keepalivedMachines)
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

func TestTheTimingOfKeepalivedIsImported(t *testing.T) {
	for settings, want := range map[string]checkTiming{
		"": programTiming,
		"interval 30\ntimeout 20\nfall 10\nrise 2": {30 * time.Second, 20 * time.Second, 10, 2},
		"interval 30":         {30 * time.Second, 30 * time.Second, 3, 1},
		"interval 0.5 fall 1": {500 * time.Millisecond, 5 * time.Second, 1, 1},
		"fall many":           programTiming,
	} {
		in, err := Import("vrrp_script s {\nscript /bin/true\n" + settings + "\n}\n" +
			"vrrp_instance A {\ninterface eth0\nnopreempt\nvirtual_ipaddress { 192.0.2.100/24 }\ntrack_script { s }\n}")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := parseTiming(in.Programs[0].Text); got != want || err != nil || !in.Addresses[0].NoFailback {
			t.Errorf("%q gives %v (%v) and %+v, want %v without failback", settings, got, err, in.Addresses[0], want)
		}
		if ignored := len(in.Left) > 0; ignored != (settings == "fall many") {
			t.Errorf("%q leaves %q", settings, in.Left)
		}
	}
}

func TestAnImportStatesTheTimeLimitOfNotifyScripts(t *testing.T) {
	in, err := Import(keepalivedConf)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"notify_master", "notify_fault"} {
		if !strings.Contains(strings.Join(in.Notes, "\n"), name+" becomes a hook with a time limit of 5s") {
			t.Errorf("the notes %q lack the limit of %s", in.Notes, name)
		}
	}
}
