package forms

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// madeUpNode reads the documents of a made-up cluster, and cannot open a session.
type madeUpNode struct {
	offlineNode
	*madeUp
}

func (n madeUpNode) PageConn(client.Config, *report.Status) *admin.Conn {
	return (*admin.Conn)(adminconn.New(n, adminconn.Options{}))
}

func (madeUpNode) Close() {}

func canceled(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}

// Current returns the values that need no session.
func (m *madeUp) Current(ctx context.Context, call console.Call) map[string]string {
	return NewCommands(madeUpNode{madeUp: m}, NewRoot).Current(canceled(ctx), call)
}

// Tasks returns tasks whose forms lack the values that need a session.
func (m *madeUp) Tasks() []*console.Task {
	all := NewCommands(madeUpNode{madeUp: m}, NewRoot).Tasks()
	for _, t := range all {
		ask := t.Ask
		t.Ask = func(ctx context.Context, r *console.Request) (*console.Questions, error) {
			return ask(canceled(ctx), r)
		}
	}
	return all
}

func TestEveryCommandThatChangesSettingsShowsTheCurrentOnes(t *testing.T) {
	onlySecrets := []string{"export keytab set", "smb user set", "target account set"}
	for name, c := range offered() {
		if strings.HasSuffix(name, " set") && !c.Edits && !slices.Contains(onlySecrets, name) {
			t.Errorf("%q needs an entry in editors", name)
		}
	}
	for name, e := range editors {
		flags := offers[name].formFlags(find(t, name))
		for _, flag := range slices.Concat(e.together, strings.Fields(e.selects), slices.Collect(maps.Keys(e.emptied))) {
			if !slices.Contains(flags, flag) {
				t.Errorf("%q has no flag --%s", name, flag)
			}
		}
	}
}

func TestAnEditFormSendsOnlyTheChangedFields(t *testing.T) {
	share := &admin.Share{Name: "s", Volume: "main", Users: []string{"a", "b"}, Comment: "c", Options: map[string]string{"veto files": "/x/", "case sensitive": "yes"}}
	if err := share.Confine(admin.ShareRule{To: []string{"10.0.0.0/8"}, Squash: admin.SquashRoot, Encrypt: true}); err != nil {
		t.Fatal(err)
	}
	shareWas, keyWas := shareFields(share), command.SettingValues{"uid": "1", "gid": "2", "from": "10.0.0.0/8"}
	if shareWas["to"] != "10.0.0.0/8" || shareWas["squash"] != "root" || shareWas["encrypt"] != "true" || shareWas["option"] != "case sensitive=yes\nveto files=/x/" {
		t.Errorf("the share's fields are %q", shareWas)
	}
	for _, x := range []struct {
		command     string
		was, edited command.SettingValues
		want        string
	}{
		{"share set", shareWas, command.SettingValues{"users": "b\na"}, "ashlar share set s"},
		{"share set", shareWas, command.SettingValues{"read-only": "true"}, "ashlar share set s --read-only"},
		{"share set", shareWas, command.SettingValues{"users": "", "comment": "", "to": ""}, "ashlar share set s --clear users --comment '' --to ALL"},
		{"share set", shareWas, command.SettingValues{"option": "veto files=/y/"}, "ashlar share set s --clear 'case sensitive' --clear 'veto files' --option 'veto files=/y/'"},
		{"share set", shareWas, command.SettingValues{"path": ""}, `the field path cannot be empty: enter a value, such as the current "main:/"`},
		{"scrub set", command.SettingValues{"every": "30d"}, command.SettingValues{"every": ""}, `the field every cannot be empty: enter a value, such as the current "30d"`},
		{"pool set", command.SettingValues{"repair-bandwidth": "50MiB"}, command.SettingValues{"repair-bandwidth": ""}, `the field repair-bandwidth cannot be empty: enter a value, such as the current "50MiB"`},
		{"volume set", command.SettingValues{"rename": "s"}, command.SettingValues{"rename": ""}, `the field rename cannot be empty: enter a value, such as the current "s"`},
		{"disk set", command.SettingValues{"labels": "ssd"}, command.SettingValues{"labels": ""}, "ashlar disk set s --labels ''"},
		{"quota set", command.SettingValues{"bytes": "1GiB"}, command.SettingValues{"bytes": ""}, "ashlar quota set s --bytes none"},
		{"key set", keyWas, command.SettingValues{"uid": "5"}, "ashlar key set s --gid 2 --uid 5"},
		{"key set", keyWas, command.SettingValues{"uid": "", "gid": ""}, "ashlar key set s --clear uid"},
		{"key set", keyWas, command.SettingValues{"gid": ""}, "fill in or empty all of these fields: uid, gid"},
		{"backup set", command.SettingValues{"verify-every": "1d", "verify-parts": "60"}, command.SettingValues{"verify-every": "2d"}, "ashlar backup set s --verify-every 2d --verify-parts 60"},
	} {
		call, fields := console.Call{Name: x.command, Args: []string{"s"}, Was: x.was, Flags: map[string][]string{}}, maps.Clone(x.was)
		maps.Copy(fields, x.edited)
		for name, value := range fields {
			if value != "" {
				call.Flags[name] = strings.Split(value, "\n")
			}
		}
		got, err := NewCommands(nil, NewRoot).Text(call)
		if err != nil {
			got = err.Error()
		}
		if got != x.want {
			t.Errorf("%q: got %s, want %s", x.edited, got, x.want)
		}
	}
}

func TestOnlyAnAdminSeesTheFilesThatProblemsName(t *testing.T) {
	m, st := makeUp(3, 3, "a"), &report.Status{}
	if err := json.Unmarshal(m.status, st); err != nil {
		t.Fatal(err)
	}
	st.Problems = nil
	for _, kind := range []string{wire.ProblemBlocksLost, wire.ProblemBlocksAmbiguous, wire.ProblemBackupJobFailed, wire.ProblemSchedule, wire.ProblemS3Lifecycle} {
		st.Problems = append(st.Problems, report.Problem{Severity: "degraded", Kind: kind, What: "it fails: main:/salaries"})
	}
	m.status, _ = json.Marshal(st)
	for _, role := range []access.Role{access.Viewer, access.Operator, access.Admin} {
		get := m.openAs(t, role)
		for _, path := range []string{"/", "/disks"} {
			if got := strings.Contains(get(path), "salaries"); got != (role == access.Admin) {
				t.Errorf("%s shows the name to the role %s: %v", path, role, got)
			}
		}
	}
}
