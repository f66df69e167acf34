package tgtadm

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar/admin"
)

// texts are files in memory.
type texts map[string]string

func (t texts) ReadFile(name string) ([]byte, error) {
	if s, ok := t[name]; ok {
		return []byte(s), nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

func (t texts) Glob(pattern string) (out []string, err error) {
	for name := range t {
		if ok, err := path.Match(pattern, name); ok || err != nil {
			out = append(out, name)
		}
	}
	if len(out) == 0 && !strings.Contains(pattern, "*") {
		return nil, fs.ErrNotExist
	}
	return out, nil
}

// The tutorial's configuration, with a name that is one.
const tutorial = `
# targets.conf
default-driver iscsi
include conf.d/*.conf

<target iqn.2017-05.com.dtedu:disk1>
	backing-store default/b     # the second
	backing-store default/a
	<backing-store main:/vm/c.img>
		lun = 1
		vendor_id "ACME, Inc"
		write-cache off
		iops 500
	</backing-store>
	initiator-address 192.168.4.0/24
	incominguser gongbing 123123
	outgoinguser liu 123123
	MaxConnections \
		4
	sessions-max 2
	spread yes
</target>
`

func media(f *fake, names ...string) {
	for _, n := range names {
		f.media[n] = Medium{Size: 1 << 30, BlockSize: 512}
	}
}

func TestAConfigurationBecomesTargetsAndIsDumpedBack(t *testing.T) {
	f := newFake(t)
	media(f, "default/a", "default/b", "main:/vm/c.img")
	in := texts{"/etc/tgt/targets.conf": strings.Replace(tutorial, "ACME, Inc", "ACME", 1), "/etc/tgt/conf.d/x.conf": "<target iqn.2026-01.x:more>\ninitiator-name iqn.2026-01.me\n</target>"}
	c, err := readConfig(in, "/etc/tgt/targets.conf")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Apply(t.Context(), f, false); err != nil {
		t.Fatal(err)
	}
	all, err := f.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	x, err := all.Find("iqn.2017-05.com.dtedu:disk1")
	if err != nil {
		t.Fatal(err)
	}
	want := []admin.LUN{
		{Number: 1, Source: "main:/vm/c.img", Vendor: "ACME", WriteThrough: true, Limits: admin.IOLimits{IOPS: 500}},
		{Number: 2, Source: "default/a"}, {Number: 3, Source: "default/b"},
	}
	if d := cmp.Diff(want, x.LUNs); d != "" {
		t.Error(d)
	}
	if x.Settings["MaxConnections"] != "4" || x.SessionsMax != 2 || !x.Spread || x.Accounts[0] != "gongbing" || x.Outgoing != "liu" || x.ACL.Addresses[0] != "192.168.4.0/24" {
		t.Errorf("%+v", x)
	}
	if s, err := all.Secret("liu"); err != nil || string(s) != "123123" {
		t.Errorf("%q %v", s, err)
	}
	// Who gives a name only is let in from anywhere, and nobody else is.
	if m, err := all.Find("iqn.2026-01.x:more"); err != nil || !cmp.Equal(m.ACL, admin.ACL{Addresses: []string{"ALL"}, Initiators: []string{"iqn.2026-01.me"}}) {
		t.Errorf("%+v %v", m, err)
	}
	dumpedBack(t, f, all)
	var b bytes.Buffer
	if err := WriteConfig(&b, all); err != nil || strings.Contains(b.String(), "123123") {
		t.Errorf("%v; a secret is dumped:\n%s", err, &b)
	}
}

// dumpedBack reads what is dumped, which changes nothing.
func dumpedBack(t *testing.T, f *fake, all *admin.Targets) {
	t.Helper()
	var b bytes.Buffer
	if err := WriteConfig(&b, all); err != nil {
		t.Fatal(err)
	}
	c, err := readConfig(texts{"dump": b.String()}, "dump")
	if err != nil {
		t.Fatalf("%v\n%s", err, &b)
	}
	done, err := c.Apply(t.Context(), f, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range done {
		if !strings.HasSuffix(d, " unchanged") {
			t.Errorf("%s, by what was dumped:\n%s", d, &b)
		}
	}
}

// A targets.conf is long, and much of it was generated.
func TestErrorsOfAConfigurationHaveTheirLines(t *testing.T) {
	for text, want := range map[string]string{
		"\n<target iqn.2026-01.com.example:disk/1>\n</target>":                  `c:2: iSCSI name "iqn.2026-01.com.example:disk/1": invalid argument: the character '/' is not allowed`,
		"<target iqn.2026-01.x:a>":                                              "c:1: <target> is not closed",
		"</target>":                                                             "c:1: </target> has no matching opening tag",
		"<target iqn.2026-01.x:a>\nbacking-store\n</target>":                    "c:2: option backing-store has a missing value",
		"<target iqn.2026-01.x:a>\nbacking-store /dev/sdb\n</target>":           "c:2: source",
		"<target iqn.2026-01.x:a>\nincominguser joe\n</target>":                 "c:2: incominguser needs a user name and a secret",
		"<target iqn.2026-01.x:a>\nnaa 12\n\nbacking-store p/a\n</target>":      "c:4: NAA designator \"12\": invalid argument: expected 16 hexadecimal digits",
		"<target iqn.2026-01.x:a>\nbacking-store p/a\nburst-ms 5\n</target>":    "c:2: invalid argument: a burst setting requires an IOPS or bandwidth limit on the same LUN",
		"<target iqn.2026-01.x:a>\nbacking-store p/a\nbsopts conf=x\n</target>": "c:3: bsopts is not supported",
		"<target iqn.2026-01.x:a>\n<backing-store p/a>\nlun 1\n</backing-store>\n<backing-store p/b>\nlun 1\n</backing-store>\n</target>": "c:5: LUN 1 is already defined at c:2",
		"include nowhere.conf": "c:1: cannot include nowhere.conf",
		"default-driver iser":  "c:1: unsupported driver iser",
		"<target iqn.2026-01.x:a>\nMaxConnections 0\n</target>": "c:2: MaxConnections must be 1 to 65535",
		"<target iqn.2026-01.x:a>\nspread far\n</target>":       "c:2: spread must be on or off",
	} {
		_, err := readConfig(texts{"c": text}, "c")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n\t%v\n\twant %s", text, err, want)
		}
	}
}

// Files that tgt takes have ${tid} and ${lun} in texts of units, to keep them apart.
func TestNumbersStandInTextsOfUnits(t *testing.T) {
	f := newFake(t)
	const conf = "params scsi_id=t${tid}l${lun},scsi_sn=${tid}-${lun}\nbacking-store default/sp\nbacking-store default/a\n"
	media(f, "default/a")
	c, err := readConfig(texts{"c": "<target iqn.2026-01.x:a>\n</target>\n<target iqn.2026-01.x:b>\n" + conf + "</target>"}, "c")
	if err != nil {
		t.Fatal(err)
	}
	for _, update := range []bool{false, true} {
		if done, err := c.Apply(t.Context(), f, update); err != nil || update && !strings.HasSuffix(done[1], " unchanged") {
			t.Fatal(done, err)
		}
	}
	all, err := f.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if l := all.ByID(2).LUN(2); l.SCSIID != "t2l2" || l.Serial != "2-2" {
		t.Errorf("%+v", l)
	}
}

// What hosts have in /etc/tgt, as people, deployment tools and editors write it, is read as tgt
// reads it; what is passed over is said.
func TestWhatTgtReadsIsRead(t *testing.T) {
	const unit = "backing-store default/sp\n"
	in := func(lines string) string { return "<target iqn.2026-01.x:a>\n" + lines + "</target>\n" }
	type want struct {
		units    string // their numbers and sources
		acl      string
		settings string
		secret   string
		warn     string // "" for no warning at all
	}
	sp := "1 default/sp"
	for name, c := range map[string]struct {
		text string
		want want
	}{
		"a byte order mark and the line ends of Windows": {"\ufeff" + strings.ReplaceAll(in("backing-store\tdefault/sp\n"), "\n", "\r\n"), want{units: sp}},
		"UTF-16":                                {"\xff\xfe" + strings.Join(strings.Split(in(unit), ""), "\x00") + "\x00", want{units: sp}},
		"the end of a file of DOS":              {in(unit) + "\x1a", want{units: sp}},
		"the line ends of old Macs":             {strings.ReplaceAll(in(unit), "\n", "\r"), want{units: sp}},
		"capitals":                              {"Default-Driver ISCSI\n<Target iqn.2026-01.X:A>\nBacking-Store default/sp\nmaxconnections 4\n</TARGET>", want{units: sp, settings: "MaxConnections=4"}},
		"comments of C":                         {"/* one line */\n" + in("/* two\n"+"backing-store default/gone\n*/ "+unit+"vendor_id /* which? */ x\n"), want{units: sp}},
		"a file behind a pattern is no comment": {"include /etc/tgt/*/*.conf\n" + in(unit), want{units: sp}},
		"a comment without an end":              {in(unit) + "/* the rest is old\n" + in("backing-store default/gone\n"), want{units: sp, warn: "c:4: the comment that starts here is never closed"}},
		"a line that goes on within a word":     {in("backing-store default\\\n   /sp\n"), want{units: sp}},
		"a comment does not go on":              {in("# old: \\\n" + unit), want{units: sp}},
		"an escaped #":                          {in("incominguser joe blue\\#Kettle26\n"), want{secret: "blue#Kettle26"}},
		"a # within a word":                     {in("incominguser joe green#Kettle26\n"), want{secret: "green", warn: `c:2: a # starts a comment, even inside a word; write \# for a literal #`}},
		"an apostrophe":                         {in("vendor_id Joe's # is it?\n" + unit), want{units: sp}},
		"words behind a secret":                 {in("incominguser joe green from 2019\n"), want{secret: "green", warn: "c:2: incominguser takes only a user name and a secret"}},
		"a disk that is named twice":            {in(unit + unit + "<backing-store default/sp>\nlun 4\n</backing-store>\n"), want{units: "4 default/sp"}},
		"a block without entries":               {"<target iqn.2026-01.x:a/>", want{}},
		"a range with bits of a host":           {in("initiator-address 10.0.0.9/24\n"), want{acl: "-", warn: "c:2: 10.0.0.9/24 has host bits set, so it matches no initiator, as in tgt: write 10.0.0.0/24 for the network, or 10.0.0.9 for the host"}},
		"one of two ranges":                     {in("initiator-address 10.0.0.9/24\ninitiator-address 10.1.0.0/16\n"), want{acl: "10.1.0.0/16", warn: "c:2: 10.0.0.9/24"}},
		"words for on and off":                  {in("InitialR2T no\nImmediateData YES\n" + unit + "write-cache Off\nreadonly No\nallow-in-use Yes\n"), want{units: sp, settings: "ImmediateData=Yes InitialR2T=No"}},
		"an option that nobody has":             {in("initiator-adress 10.0.0.1\n"), want{warn: "c:2: ignoring unknown target option initiator-adress; did you mean initiator-address?"}},
		"and one of a disk":                     {in("<backing-store default/sp>\ncolour red\n</backing-store>\n"), want{units: sp, warn: "c:3: ignoring unknown logical unit option colour"}},
	} {
		t.Run(name, func(t *testing.T) {
			conf, err := readConfig(texts{"c": c.text}, "c")
			if err != nil {
				t.Fatal(err)
			}
			x := conf.targets[0]
			var units []string
			for _, l := range x.LUNs {
				units = append(units, fmt.Sprint(l.Number, " ", l.Source))
			}
			var set []string
			for _, k := range slices.Sorted(maps.Keys(x.Settings)) {
				set = append(set, k+"="+x.Settings[k])
			}
			got := want{units: strings.Join(units, ","), acl: strings.Join(x.ACL.Addresses, " "), settings: strings.Join(set, " "), secret: string(conf.accounts["joe"].secret)}
			if c.want.acl == "" {
				c.want.acl = "ALL"
			}
			c.want.acl = strings.TrimPrefix(c.want.acl, "-")
			w := c.want
			w.warn = ""
			if got != w {
				t.Errorf("got %+v, want %+v", got, w)
			}
			if all := strings.Join(conf.Warnings(), "\n"); (all == "") != (c.want.warn == "") || !strings.HasPrefix(all, c.want.warn) || strings.Contains(all, "\n") {
				t.Errorf("warned %q, want %q", all, c.want.warn)
			}
		})
	}
}

func TestIncludedFilesAreThoseOfTgt(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"one.conf": "one", ".two.conf": "hidden", "old/three.conf": "folder", "in [x]/four.conf": "brackets",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte("<target iqn.2026-01.x:"+text+">\n</target>"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for line, want := range map[string]string{
		"include DIR/*.conf":                "one",
		"include DIR/*":                     "one",
		`Include "DIR/one.conf"`:            "one",
		"include DIR/.t*.conf":              "hidden",
		"include one.conf":                  "one",
		"include DIR/o*/*":                  "folder",
		"include DIR/in [x]":                "brackets",
		"include DIR/none*.conf":            "",
		"IncludeOptional DIR/none.conf":     "",
		"include DIR/*.conf\ninclude DIR/*": "one",
	} {
		main := filepath.Join(dir, "old", "..", "main")
		if err := os.WriteFile(main, []byte(strings.ReplaceAll(line, "DIR", dir)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		conf, err := ReadConfig(main, nil)
		if err != nil {
			t.Errorf("%s: %v", line, err)
			continue
		}
		got := ""
		for _, x := range conf.targets {
			got += strings.TrimPrefix(x.Name, "iqn.2026-01.x:")
		}
		if got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

// What hosts know disks by is what tgt 1.0.85 says of them.
func TestADiskThatMovesKeepsItsNames(t *testing.T) {
	f := newFake(t)
	media(f, "default/a", "default/b", "default/c", "default/d")
	apply := func(text string, asTgt bool) *Config {
		t.Helper()
		c, err := readConfig(texts{"c": text}, "c")
		if err != nil {
			t.Fatal(err)
		}
		c.AsTgt = asTgt
		if _, err := c.Apply(t.Context(), f, true); err != nil {
			t.Fatal(err)
		}
		return c
	}
	unit := func(target string) admin.LUN {
		t.Helper()
		all, err := f.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		x, err := all.Find(target)
		if err != nil {
			t.Fatal(err)
		}
		return x.LUNs[0]
	}
	check := func(target, wwid, serial string) {
		t.Helper()
		if l := unit(target); admin.UnitWWID(&l, 1) != wwid || l.Serial != serial {
			t.Errorf("%s is %s, serial %q; want %s, %q", target, admin.UnitWWID(&l, 1), l.Serial, wwid, serial)
		}
	}
	const own = "33000000000000001"
	host := "<target iqn.2026-01.x:z>\nbacking-store default/a\n</target>\n<target iqn.2026-01.x:b>\nbacking-store default/b\n</target>\n"
	const volume = "<target iqn.2026-01.x:vol>\nbacking-store default/c\nscsi_id volume-6f1d2c3b-4a59-4e68-9b7a-8c9dae0bf1c2\n</target>\n"

	// Targets have the numbers of their names' order there.
	apply(host+volume, true)
	check("iqn.2026-01.x:b", "360000000000000000e00000000010001", "beaf11")
	check("iqn.2026-01.x:z", "360000000000000000e00000000030001", "beaf31")
	check("iqn.2026-01.x:vol", "36e06f1d2c3b04a5904e6809b7a08c9da", "beaf21")
	if l := unit("iqn.2026-01.x:b"); l.Vendor != "IET" || l.Product != "VIRTUAL-DISK" || l.Revision != "0001" {
		t.Errorf("%+v", l)
	}

	// Another that comes later takes nobody's, nor does anybody lose one; what says how a disk
	// is called is followed.
	c := apply(host+volume+"<target iqn.2026-01.x:a>\nbacking-store default/d\n</target>", true)
	check("iqn.2026-01.x:b", "360000000000000000e00000000010001", "beaf11")
	check("iqn.2026-01.x:a", own, "")
	if w := c.Warnings(); len(w) != 1 || !strings.Contains(w[0], "360000000000000000e00000000010001 is already used by LUN 1 of iqn.2026-01.x:b") {
		t.Errorf("warned %q", w)
	}

	// A unit that was stored with nothing but its scsi_id keeps the name that it has.
	if err := f.Change(t.Context(), func(all *admin.Targets) error {
		x, err := all.Find("iqn.2026-01.x:vol")
		if err != nil {
			return err
		}
		l := &x.LUNs[0]
		*l = admin.LUN{Number: l.Number, Source: l.Source, SCSIID: l.SCSIID[:scsiIDBefore]}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	apply(volume, true)
	check("iqn.2026-01.x:vol", "1ASHLAR_volume-6f1d2c3b-4a59-4e6", "")

	// Who does not ask for tgt's names has those of images.
	f = newFake(t)
	media(f, "default/a", "default/b")
	apply(host, false)
	check("iqn.2026-01.x:b", own, "")
}

// As in the example that comes with tgt.
func TestLongTextsAreCutAsByTgt(t *testing.T) {
	c, err := readConfig(texts{"c": "<target iqn.2026-01.x:a>\nbacking-store p/a\nvendor_id MyCompany Inc.\n</target>"}, "c")
	if err != nil {
		t.Fatal(err)
	}
	if got := c.targets[0].LUNs[0].Vendor; got != "MyCompan" {
		t.Errorf("vendor %q", got)
	}
}

func TestAConfigurationIsAppliedWholeOrNotAtAll(t *testing.T) {
	f := newFake(t)
	c, err := readConfig(texts{"c": "<target iqn.2026-01.x:a>\nbacking-store default/sp\nincominguser a b\n</target>\n<target iqn.2026-01.x:b>\nbacking-store default/gone\n</target>"}, "c")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Apply(t.Context(), f, true); err == nil || !strings.HasPrefix(err.Error(), "c:6: ") {
		t.Errorf("an image that is not there: %v", err)
	}
	if all, err := f.Read(t.Context()); err != nil || len(all.List)+len(all.Accounts) != 0 {
		t.Errorf("left %+v, %v", all, err)
	}
}

// Initiators could not log in any more to a target that was said to be left as it is.
func TestTargetsThatAreLeftAloneKeepTheirSecrets(t *testing.T) {
	f := newFake(t)
	const first = "<target iqn.2026-01.x:a>\nincominguser joe old\noutgoinguser us old\n</target>\n"
	apply := func(text string, update bool) error {
		t.Helper()
		c, err := readConfig(texts{"c": text}, "c")
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Apply(t.Context(), f, update)
		return err
	}
	has := func(want string) {
		t.Helper()
		all, err := f.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"joe", "us"} {
			if s, err := all.Secret(name); err != nil || string(s) != want {
				t.Errorf("%s has %q, %v; want %q", name, s, err, want)
			}
		}
	}
	if err := apply(first, false); err != nil {
		t.Fatal(err)
	}
	changed := strings.ReplaceAll(first, "old", "new")
	if err := apply(changed, false); err != nil {
		t.Error(err)
	}
	has("old")
	for _, more := range []string{"<target iqn.2026-01.x:b>\nincominguser joe new\n</target>", "incomingdiscoveryuser joe new"} {
		if err := apply(changed+more, false); err == nil || !strings.Contains(err.Error(), "joe already has a different secret, which iqn.2026-01.x:a uses") {
			t.Errorf("%s: %v", more, err)
		}
	}
	has("old")
	if err := apply(changed, true); err != nil {
		t.Error(err)
	}
	has("new")
}

func TestASecretThatWasLeftOutIsTheOneThereIs(t *testing.T) {
	f := newFake(t)
	c, err := readConfig(texts{"c": "<target iqn.2026-01.x:a>\nincominguser a " + SecretLeftOut + "\n</target>"}, "c")
	if err != nil {
		t.Fatal(err)
	}
	var ce confError
	if _, err := c.Apply(t.Context(), f, true); !errors.As(err, &ce) || ce.at != "c:2" {
		t.Errorf("without an account: %v", err)
	}
}

func TestOddTextsAreDumpedBack(t *testing.T) {
	f := newFake(t)
	const odd = `main:/it's a # 100% <odd> = name\\`
	media(f, odd)
	err := f.Change(t.Context(), func(all *admin.Targets) error {
		x, err := all.Add(admin.Target{Name: "iqn.2026-01.x:odd", ACL: admin.ACL{Addresses: []string{"ALL"}}})
		if err != nil {
			return err
		}
		return x.AddLUN(admin.LUN{Number: 9, Source: odd, Vendor: " #'=\\", Product: "a  b", Serial: "'", NAA: "60000000000000000e00000000010001"})
	})
	if err != nil {
		t.Fatal(err)
	}
	all, err := f.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	dumpedBack(t, f, all)
}

// In targets.conf a target without a rule lets everybody in, so that one for nobody needs
// a line that says so.
func TestATargetThatIsClosedStaysSoWhenItIsDumpedBack(t *testing.T) {
	f := newFake(t)
	err := f.Change(t.Context(), func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: "iqn.2026-01.x:closed"})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	all, err := f.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	dumpedBack(t, f, all)
}

func FuzzConfig(f *testing.F) {
	f.Add(tutorial)
	f.Add("<a b>\n<a b>\n\\\n</a>\nx='\"")
	f.Add("/* x\n*/ <Target iqn.2026-01.x:a/>\nincominguser a b\\#c#d\n\xff\xfe")
	f.Fuzz(func(t *testing.T, s string) {
		c, err := readConfig(texts{"c": s}, "c")
		if err != nil {
			return
		}
		// What was read is written so that it is read the same.
		k := newFake(t)
		for _, x := range c.targets {
			for _, u := range x.units {
				if u.Source != "" {
					media(k, u.Source)
				}
			}
		}
		if _, err := c.Apply(t.Context(), k, true); err != nil {
			return // such as two targets of one number
		}
		all, err := k.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		dumpedBack(t, k, all)
	})
}

func TestNamesWithoutAValidAddressRangeCauseAWarning(t *testing.T) {
	for address, want := range map[string]bool{"10.0.0.9/24": true, "10.0.0.9/24 10.1.0.0/16": false, "none": false} {
		text := "<target iqn.2026-01.x:a>\ninitiator-name iqn.2026-01.x:host\ninitiator-address " + address + "\n</target>\n"
		conf, err := readConfig(texts{"c": text}, "c")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(fmt.Sprint(conf.Warnings()), "from any address"); got != want {
			t.Errorf("%s: the warnings are %v", address, conf.Warnings())
		}
	}
}
