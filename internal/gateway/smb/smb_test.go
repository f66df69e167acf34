package smb

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Access control lists on volumes have it.
func TestTheSIDOfAClusterStays(t *testing.T) {
	id, err := ashlar.ParseClusterID("00000001-0000-4000-8000-000000000003")
	check(t, err)
	if got := new(admin.SMB).ServerSID(id); got != "S-1-5-21-1-16384-3" {
		t.Error(got)
	}
}

func TestAPasswordIsKeptAsItsHashUnderTheSecret(t *testing.T) {
	docs, secret := new(documenttest.Memory), []byte("secret")
	check(t, admin.PutSMBUser(t.Context(), docs, secret, "User", "Password"))
	all, err := admin.ReadSMB(t.Context(), docs)
	check(t, err)
	if hash, err := all.Users[0].Hash(secret); hex.EncodeToString(hash) != "a4f49c406510bdcab6824ee7c30fd852" { // [MS-NLMP] 4.2.2.1.2
		t.Errorf("%x, %v", hash, err)
	}
	if _, err := all.Users[0].Hash([]byte("another")); err == nil {
		t.Error("another secret opens it")
	}
}

func TestStatusTellsWhatEachGatewayLacks(t *testing.T) {
	ctx, docs := t.Context(), new(documenttest.Memory)
	check(t, admin.PutSMBUser(ctx, docs, []byte("secret"), "alice", "password"))
	all, err := admin.ReadSMB(ctx, docs)
	check(t, err)
	cases := []struct {
		instance state.SMBGateway
		want     string
	}{
		{state.SMBGateway{Gateway: "a", Serves: true, Edition: all.Edition, Accounts: map[string]uint32{"alice": 1}}, "serves: ."},
		{state.SMBGateway{Gateway: "b", Serves: true, Edition: all.Edition, Accounts: map[string]uint32{"alice": 2}}, "2 on this gateway and 1 on another"},
		{state.SMBGateway{Gateway: "c", Serves: true, Edition: all.Edition}, "no account alice"},
		{state.SMBGateway{Gateway: "d", Serves: true}, "behind: ."},
		{state.SMBGateway{Gateway: "e"}, "starts: ."},
		{state.SMBGateway{Gateway: "f", Problem: "why"}, "fails: why."},
		{state.SMBGateway{Gateway: "gone", Serves: true, Problem: "old"}, "silent: ."},
	}
	var gateways []admin.GatewayInfo
	for _, c := range cases {
		check(t, state.PutSMBGateway(ctx, docs, c.instance))
		gateways = append(gateways, admin.GatewayInfo{Gateway: admin.Gateway{Name: c.instance.Gateway}, Answers: c.instance.Gateway != "gone"})
	}
	st, err := ReadStatus(ctx, docs, gateways)
	check(t, err)
	for i, c := range cases {
		if g := st.Gateways[i]; !strings.Contains(g.State+": "+g.Problem+".", c.want) {
			t.Errorf("%+v, want %q", g, c.want)
		}
	}
	locks := []ashlar.LockStatus{{Name: state.GatewayLocks + "a"}, {Name: state.GatewayLocks + "d"}, {Name: state.GatewayLocks + "gone"}}
	for held, want := range map[int]string{2: "d", 3: "d gone"} {
		if got := strings.Join(st.Unconfirmed(locks[:held]), " "); got != want {
			t.Errorf("with %d locks, a change waits for %q, want %q", held, got, want)
		}
	}
}

func TestOnlyClientsOfAnSMBOnlyShareMayCacheFiles(t *testing.T) {
	const uncached, cached, durable = "oplocks=false level2=false durable=false locks=true", "oplocks= level2= durable=false locks=true", "oplocks= level2= durable=true locks=false"
	for name, c := range map[string]struct {
		share admin.Share
		want  string
	}{
		"default":          {admin.Share{}, uncached},
		"imported":         {admin.Share{Options: map[string]string{"oplocks": "yes", "level2 oplocks": "yes"}}, uncached},
		"durable":          {admin.Share{Mode: admin.ShareDurable}, uncached},
		"SMB-only":         {admin.Share{SMBOnly: true}, cached},
		"SMB-only durable": {admin.Share{SMBOnly: true, Mode: admin.ShareDurable}, durable},
		"Time Machine":     {admin.Share{Mode: admin.ShareDurable, Options: map[string]string{admin.TimeMachineOption: "yes"}}, durable},
	} {
		c.share.Name, c.share.Volume = "s", "v"
		check(t, c.share.Check())
		last := map[string]string{}
		for line := range strings.Lines(smbConf(admin.SMBServer{}, []admin.Share{c.share}, "")) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), " = ")
			last[key] = value
		}
		got := "oplocks=" + last["oplocks"] + " level2=" + last["level2 oplocks"] + " durable=" + last["durable handles"] + " locks=" + last["posix locking"]
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestClientsLoseTheirCachesWhenAShareStopsBeingSMBOnly(t *testing.T) {
	if got := closing(&admin.Share{Name: "s", SMBOnly: true}, []admin.Share{{Name: "s"}}); got != "close-share" {
		t.Errorf("the clients get %q", got)
	}
}

func FuzzAShareIsOneSection(f *testing.F) {
	f.Add("pub", "/a b", "text", "@staff", "/*.tmp/")
	f.Add("homes", "/it's/%D/%U", `%U"`, "%S", "")
	f.Add("a]", "/a\n[b]", `c\`, `"`, "\r")
	f.Fuzz(func(t *testing.T, name, path, comment, user, value string) {
		s := admin.Share{Name: name, Volume: "v", Path: path, Comment: comment, Users: []string{user}, Options: map[string]string{"hide files": value}}
		if s.Check() != nil {
			return
		}
		text := smbConf(admin.SMBServer{}, []admin.Share{s}, "")
		if strings.Count(text, "\n[") != 3 || strings.Contains(text, "\\\n") || !strings.Contains(text, "path = "+volumesDir+"/v") {
			t.Error(text)
		}
	})
}
