package tgtadm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// fake is a cluster of which only the configuration is real.
type fake struct {
	*admin.TargetStore
	media    map[string]Medium
	units    map[string]UnitState // by key
	sessions []report.TargetSession
	listen   string // the one gateway's own portal
	tag      uint16
	deaf     bool // it can not listen anywhere else
	ended    []string
}

func newFake(t *testing.T) *fake {
	t.Helper()
	s, err := admin.NewTargetStore(new(documenttest.Memory), []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	return &fake{TargetStore: s, media: map[string]Medium{"default/sp": {Size: 100 << 20, BlockSize: 512, UUID: "sp"}}, listen: "127.0.0.1:3291", tag: 1}
}

func (f *fake) Cluster() ashlar.ClusterID { return ashlar.ClusterID{} }

func (f *fake) AllSessions(context.Context) ([]report.TargetSession, error) { return f.sessions, nil }

func (f *fake) Sessions(context.Context) ([]report.TargetSession, error) { return f.sessions, nil }

func (f *fake) EndSession(_ context.Context, s report.TargetSession, connection uint16, all bool) error {
	f.ended = append(f.ended, fmt.Sprint(s.Target, s.ID, connection, all))
	f.sessions = slices.DeleteFunc(f.sessions, func(o report.TargetSession) bool { return o.ID == s.ID })
	return nil
}

func (f *fake) Medium(_ context.Context, source string) (Medium, error) {
	if _, err := admin.ParseSource(source); err != nil {
		return Medium{}, err
	}
	m, ok := f.media[source]
	if !ok {
		return m, ashlar.E("image", ashlar.NotExist, source, nil)
	}
	return m, nil
}

func (f *fake) Unit(_ context.Context, key string) (UnitState, error) { return f.units[key], nil }

// Portals has those of the configuration, the newest first, and last the gateway's own.
func (f *fake) Portals(ctx context.Context) ([]Portal, error) {
	all, err := f.Read(ctx)
	if err != nil {
		return nil, err
	}
	out := []Portal{{f.listen, f.tag}}
	for _, p := range all.Portals {
		if !f.deaf {
			out = append([]Portal{{p.Addr, f.tag}}, out...)
		}
	}
	return out, nil
}

// tgt runs a command line and returns what it prints and its exit status, as
// the transcripts have them. Reasons, which tgt does not give, come apart.
// word is one of a command line, with quotes in it as a shell takes them.
var word = regexp.MustCompile(`(?:'[^']*'|[^\s'])+`)

func (f *fake) tgt(t *testing.T, line string) (shown, reasons string) {
	t.Helper()
	args := word.FindAllString(line, -1)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "'", "")
	}
	var out, errs bytes.Buffer
	std := Stdio{Out: &out, Err: &errs, Secret: func(string) ([]byte, error) { return []byte("typed"), nil }}
	code := Run(t.Context(), args[1:], std, func(context.Context) (Cluster, error) { return f, nil })
	for l := range strings.Lines(errs.String()) {
		if strings.HasPrefix(l, "  ") {
			reasons += l
		} else {
			shown += l
		}
	}
	return fmt.Sprintf("%s%s[exit %d]\n", &out, shown, code), reasons
}

// transcript runs the command lines of a file and compares what they print.
func (f *fake) transcript(t *testing.T, file string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for part := range strings.SplitSeq("\n"+string(b), "\n$ ") {
		line, want, _ := strings.Cut(part, "\n")
		if strings.HasPrefix(part, "#") || line == "" {
			continue
		}
		if line == "login" {
			f.login()
			continue
		}
		got, _ := f.tgt(t, line)
		if d := cmp.Diff(strings.TrimRight(want, "\n"), strings.TrimRight(got, "\n")); d != "" {
			t.Errorf("$ %s\n%s", line, d)
		}
	}
}

// login has an initiator use target 4 as the transcript says.
func (f *fake) login() {
	s := report.TargetSession{}
	s.Target, s.ID, s.Initiator = "iqn.2026-01.x:live", 1, "iqn.2026-01.lab.load:c0"
	s.Connections = []report.TargetConnection{{ID: 0, From: "127.0.0.1:40000", To: f.listen}}
	s.Connections[0].ConnectionUse = wire.ConnectionUse{SentBytes: 6787104, DataIn: 1658, Commands: 1664, Responses: 6}
	s.Units = []report.UnitUse{{LUN: 0}, {LUN: 1, Reads: 1658, ReadBytes: 6787104, Errors: 1}}
	f.sessions = []report.TargetSession{s}
}

// The transcripts are of tgt 1.0.85, but for what their first lines say.
func TestASessionWithTgtadmIsThatOfTgt(t *testing.T) {
	newFake(t).transcript(t, "testdata/session.txt")
	newFake(t).transcript(t, "testdata/live.txt")
}

func TestARedirectIsTakenInAnyOrder(t *testing.T) {
	want := "RedirectAddress=10.0.0.9\nRedirectPort=3261\nRedirectReason=Permanent\n[exit 0]\n"
	values := []string{"RedirectAddress --value 10.0.0.9", "RedirectPort --value 3261", "RedirectReason --value Permanent"}
	for first := range values {
		f := newFake(t)
		f.tgt(t, "tgtadm -m target -o new -t 1 -T iqn.2026-01.x:a")
		for i := range values {
			line := "tgtadm -m target -o update -t 1 --name " + values[(first+i)%len(values)]
			if shown, why := f.tgt(t, line); shown != "[exit 0]\n" {
				t.Errorf("$ %s\n%s%s", line, shown, why)
			}
			all, err := f.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			dumpedBack(t, f, all)
		}
		if shown, _ := f.tgt(t, "tgtadm -m target -o show -t 1"); shown != want {
			t.Errorf("from %s on: %s", values[first], shown)
		}
	}
}

func TestWhatIsShownIsAsItIs(t *testing.T) {
	f := newFake(t)
	f.tag = 3
	media(f, "default/sp@monday")
	f.units = map[string]UnitState{"iqn.2026-01.x:a,2": {Prevented: true}, "sp": {Protected: true}}
	err := f.Change(t.Context(), func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: "iqn.2026-01.x:a", LUNs: []admin.LUN{
			{Number: 1, Source: "default/sp"}, {Number: 2, Source: "default/sp", Removable: true}, {Number: 3, Source: "default/sp@monday"},
		}})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	shown, _ := f.tgt(t, "tgtadm -m target -o show")
	for i, want := range []string{"No No No", "No No Yes", "Yes No No", "No Yes No"} {
		_, lun, _ := strings.Cut(shown, fmt.Sprintf("        LUN: %d\n", i))
		var got []string
		for _, what := range []string{"Prevent removal", "Readonly", "SWP"} {
			_, value, _ := strings.Cut(lun, what+": ")
			value, _, _ = strings.Cut(value, "\n")
			got = append(got, value)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("LUN %d shows %q, want %s", i, got, want)
		}
	}
	if shown, _ := f.tgt(t, "tgtadm -m portal -o show"); !strings.HasPrefix(shown, "Portal: 127.0.0.1:3291,3\n") {
		t.Error(shown)
	}
}

// Who gives a name and an address together lets in who has both, not all from there.
func TestANameAndAnAddressAreBoundTogether(t *testing.T) {
	f := newFake(t)
	f.tgt(t, "tgtadm -m target -o new -t 1 -T iqn.2026-01.x:a")
	for _, c := range []struct{ line, shown, rules string }{
		{"bind -t 1 -I 10.0.0.0/8 -Q iqn.2026-01.x:me", "", "[10.0.0.0/8] [iqn.2026-01.x:me]"},
		{"bind -t 1 -I 10.1.0.0/16 -Q iqn.2026-01.x:me", "this access control rule already exists", "[10.0.0.0/8] [iqn.2026-01.x:me]"},
		{"unbind -t 1 -I 10.0.0.0/8 -Q iqn.2026-01.x:you", "this access control rule does not exist", "[10.0.0.0/8] [iqn.2026-01.x:me]"},
		{"unbind -t 1 -I 10.0.0.0/8 -Q iqn.2026-01.x:me", "", "[] []"},
	} {
		if shown, _ := f.tgt(t, "tgtadm -m target -o "+c.line); !strings.Contains(shown, c.shown) || c.shown == "" && shown != "[exit 0]\n" {
			t.Errorf("%s: %s", c.line, shown)
		}
		all, err := f.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if acl := all.ByID(1).ACL; fmt.Sprint(acl.Addresses, acl.Initiators) != c.rules {
			t.Errorf("%s: left %v, want %s", c.line, acl, c.rules)
		}
	}
}

func TestWhoOpensATargetIsTold(t *testing.T) {
	f := newFake(t)
	for _, c := range []struct{ line, says string }{
		{"target -o new -t 1 -T iqn.2026-01.x:a", ""}, {"account -o new -u a -p x", ""}, {"account -o new -u b -p y", ""},
		{"account -o bind -t 1 -u a", ""}, {"account -o bind -t 1 -u b", ""},
		{"account -o unbind -t 1 -u a", ""}, {"account -o delete -u b", "CHAP is no longer required for iqn.2026-01.x:a"},
		{"account -o bind -t 1 -u a", ""}, {"account -o unbind -t 1 -u a", "CHAP is no longer required for iqn.2026-01.x:a"},
	} {
		if shown, why := f.tgt(t, "tgtadm -m "+c.line); shown != "[exit 0]\n" || !strings.Contains(why, c.says) || c.says == "" && why != "" {
			t.Errorf("%s: %s%s", c.line, shown, why)
		}
	}
}

func TestRefusalsHaveTheReasonBesideTheWordsOfTgt(t *testing.T) {
	f := newFake(t)
	for line, why := range map[string]string{
		"tgtadm -L iscsi -m target -o new -t 1 -T iqn.2017.05.com.dtedu:disk1":   "followed by a date in the form YYYY-MM, for example iqn.2026-01.com.example:disk1; found",
		"tgtadm -L iscsi -m target -o new -t 1 -T iqn.2026-13.com.example:disk1": "13 is not a valid month",
		"tgtadm -L iscsi -m account -o new -u a,b -p x":                          "without spaces or commas",
		"tgtadm -L iscsi -m portal -o new -P portal=here":                        "expected an IP address",
		"tgtadm -m lu -o new -t 1 -l 1 -b default/sp -S conf=/etc/ceph.conf":     "--bsopts conf=/etc/ceph.conf is not supported",
		"tgtadm -m lu -o new -t 1 -l 1 -b default/sp -y 2048":                    "512 or 4096 bytes, not 2048",
		"tgtadm -m sys -o update -n debug -v on":                                 `cannot set "debug" with tgtadm`,
	} {
		if shown, reasons := f.tgt(t, line); shown != "tgtadm: invalid request\n[exit 22]\n" || !strings.Contains(reasons, why) {
			t.Errorf("$ %s\n%s%s", line, shown, reasons)
		}
	}
}

func TestNoAnswerIsWhatTgtadmSaysWithoutTgtd(t *testing.T) {
	var errs bytes.Buffer
	code := Run(t.Context(), []string{"-m", "target", "-o", "show"}, Stdio{Err: &errs}, func(context.Context) (Cluster, error) {
		return nil, ashlar.E("", ashlar.Unreachable, "", errors.New("no master answers"))
	})
	if want := "tgtadm: " + notConnected + "\n"; code != 107 || !strings.HasPrefix(errs.String(), want) {
		t.Errorf("%d %s", code, &errs)
	}
}
