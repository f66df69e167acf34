package weakening

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/exportfs"
	"github.com/ashlarfs/ashlar/report"
)

// The outcomes of a comparison.
const (
	safe   = "safe"
	grant  = "grant"
	weaker = "weaker"
)

func check(t *testing.T, name any, e Effects, want string) {
	t.Helper()
	got := safe
	if len(e.WithoutGrants()) > 0 {
		got = weaker
	} else if len(e) > 0 {
		got = grant
	}
	if got != want {
		t.Errorf("%q is %s, want %s: %v", name, got, want, e)
	}
	if err := e.Confirm(false); errors.Is(err, ashlar.Conflict) != (want != safe) || e.Confirm(true) != nil {
		t.Errorf("%q without --force: %v", name, err)
	}
}

func TestEveryShareOptionIsClassified(t *testing.T) {
	if got := slices.Sorted(maps.Keys(shareOptions)); !slices.Equal(got, admin.ShareOptions()) {
		t.Errorf("got %q, want %q", got, admin.ShareOptions())
	}
}

func TestWeakerSharesAreFound(t *testing.T) {
	share := func(text string) *admin.Share {
		s := &admin.Share{Options: map[string]string{}}
		for setting := range strings.SplitSeq(text, "|") {
			name, value, _ := strings.Cut(setting, "=")
			s.Options[name] = value
		}
		s.Users, s.Path, s.Comment = strings.Fields(s.Options["users"]), s.Options["path"], s.Options["comment"]
		s.ReadOnly, s.Guest = s.Options["ro"] != "", s.Options["guest"] != ""
		return s
	}
	// Each change weakens the share. The last field is the outcome of the reverse change.
	for _, c := range [][3]string{
		{"users=anna", "", safe}, {"users=anna", "users=Anna bob", safe}, {"ro=1", "comment=x", safe}, {"", "guest=1", safe},
		{"path=/a", "path=/", weaker},
		{"hosts allow=10.0.0.9|hosts deny=ALL", "", safe},
		{"hosts allow=10.0.0.9|hosts deny=ALL", "hosts allow=10.0.0.0/255.255.255.0|hosts deny=ALL", safe},
		{"hosts allow=10.0.0.9", "hosts allow=10.0.0.9|hosts deny=10.0.0.5", safe},
		{"hosts deny=10.0.0.0/24", "hosts deny=10.0.0.5", safe},
		{"hosts deny=10.0.0.0/24", "hosts deny=10.0.0.0/24|hosts allow=10.0.0.5", safe},
		{"hosts allow=10. EXCEPT 10.0.0.5", "hosts allow=10.", weaker},
		{"server smb encrypt=required", "server smb encrypt=desired", safe}, {"", "server smb encrypt=off", safe},
		{"", "admin users=anna", safe}, {`write list="a b"`, "write list=a b", weaker}, {"invalid users=root, bob", "invalid users=bob", safe},
		{"force user=nobody", "", safe}, {"", "force user=root", weaker}, {"veto files=/a/b/", "veto files=/a/", safe},
		{"create mask=0600", "", safe}, {"", "force directory mode=0777", safe}, {"follow symlinks=no", "", safe}, {"hide unreadable=yes", "", safe},
	} {
		check(t, c[:2], Share(share(c[0]), share(c[1])), weaker)
		check(t, []string{c[1], c[0]}, Share(share(c[1]), share(c[0])), c[2])
	}
}

func TestWeakerExportsAreFound(t *testing.T) {
	exports := func(text string) (all []admin.Export) {
		entries, _, err := exportfs.Parse([]byte(strings.ReplaceAll(text, ";", "\n")+"\n"), nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			all = append(all, admin.Export{Volume: "v", Path: e.Path, Rules: e.Rules})
		}
		return all
	}
	// The fields are two versions, and the outcomes of the change and of its reverse.
	for _, c := range [][4]string{
		{"/a *(ro)", "/a *(rw)", weaker, safe},
		{"/a *(all_squash)", "/a *(root_squash)", weaker, safe},
		{"/a *(ro)", "/a *(no_root_squash)", weaker, safe},
		{"/a *(ro)", "/a *(anonuid=0)", weaker, safe},
		{"/a *(ro)", "/a *(insecure)", weaker, safe},
		{"/a *(sec=krb5p)", "/a *(sec=krb5p:krb5i)", weaker, safe},
		{"/a *(sec=krb5)", "/a *(sec=krb5:sys)", weaker, safe},
		{"/a *(xprtsec=mtls)", "/a *(xprtsec=tls)", weaker, safe},
		{"/a *(xprtsec=tls)", "/a *(ro)", weaker, safe},
		{"/a 10.0.0.9(ro)", "/a 10.0.0.9(ro) 10.0.1.0/24(rw)", grant, safe},
		{"/a 10.0.0.9(ro)", "/a 10.0.0.9(ro) *(ro)", weaker, safe},
		{"/a 10.0.0.0/24(ro)", "/a 10.0.0.0/24(ro) 10.0.0.9(rw)", weaker, safe},
		{"/a 10.0.0.0/24(rw) 10.0.0.9(ro)", "/a 10.0.0.0/24(rw)", weaker, safe},
		{"/a *(rw);/a/b *(ro)", "/a *(rw)", weaker, safe},
		{"/a *(ro)", "/a *(ro);/a/b/c *(rw)", weaker, safe},
		{"/a/b 10.0.0.9(rw)", "/a/b 10.0.0.9(rw);/a 10.0.1.0/24(ro)", weaker, safe},
		{"/a/b *(ro)", "/a/b *(ro);/a *(rw)", safe, safe},
		{"/a/b *(ro)", "/a/b *(ro);/a *(rw,insecure)", weaker, safe},
		{"/a 10.0.0.9(rw)", "/a 10.0.0.9(rw);/a/b 10.0.1.0/24(rw);/ab *(rw)", safe, safe},
	} {
		check(t, c[:2], Exports(exports(c[0]), exports(c[1])), c[2])
		check(t, []string{c[1], c[0]}, Exports(exports(c[1]), exports(c[0])), c[3])
	}
}

func TestWeakerTargetsAreFound(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*admin.Target)
		want   string
	}{
		"another network":   {func(x *admin.Target) { x.ACL.Addresses = append(x.ACL.Addresses, "10.1.0.0/16") }, grant},
		"a wider network":   {func(x *admin.Target) { x.ACL.Addresses[0] = "10.0.0.0/8" }, weaker},
		"a smaller network": {func(x *admin.Target) { x.ACL.Addresses[0] = "10.0.0.9" }, safe},
		"any address":       {func(x *admin.Target) { x.ACL.Addresses = nil }, weaker},
		"any name":          {func(x *admin.Target) { x.ACL.Initiators = nil }, weaker},
		"nobody":            {func(x *admin.Target) { x.ACL = admin.ACL{} }, safe},
		"no CHAP":           {func(x *admin.Target) { x.Accounts = nil }, weaker},
		"another account":   {func(x *admin.Target) { x.Accounts[0] = "other" }, grant},
		"no mutual CHAP":    {func(x *admin.Target) { x.Outgoing = "" }, weaker},
		"writable":          {func(x *admin.Target) { x.LUNs[0].ReadOnly = false }, weaker},
		"unmasked":          {func(x *admin.Target) { x.LUNs[0].ACL = admin.ACL{} }, weaker},
		"renumbered":        {func(x *admin.Target) { x.LUNs[0].Number, x.LUNs[0].ReadOnly = 2, false }, weaker},
		"a new disk":        {func(x *admin.Target) { x.LUNs = append(x.LUNs, admin.LUN{Number: 2, Source: "p/new"}) }, safe},
	} {
		x := &admin.Target{
			Name: "t", Accounts: []string{"in"}, Outgoing: "out", ACL: admin.ACL{Addresses: []string{"10.0.0.0/24"}, Initiators: []string{"iqn.a"}},
			LUNs: []admin.LUN{{Number: 1, Source: "p/disk", ReadOnly: true, ACL: admin.ACL{Initiators: []string{"iqn.a"}}}},
		}
		effects := WatchTargets(&admin.Targets{List: []*admin.Target{x}})
		c.change(x)
		e, _ := effects()
		check(t, name, e, c.want)
	}
}

func TestOnlyTheHostsThatAChangeAffectsAreNamed(t *testing.T) {
	sessions := func() ([]report.TargetSession, error) {
		return []report.TargetSession{
			{Target: "t", Initiator: "iqn.a", Connections: []report.TargetConnection{{From: "10.0.0.1:5"}}},
			{Target: "t", Initiator: "iqn.b", Connections: []report.TargetConnection{{From: "10.0.0.2:5"}}},
			{Target: "other", Initiator: "iqn.c", Connections: []report.TargetConnection{{From: "10.0.0.3:5"}}},
		}, nil
	}
	for name, c := range map[string]struct {
		change     func(*admin.Target)
		hosts      string
		needsForce bool
	}{
		"a limit":          {func(x *admin.Target) { x.LUNs[0].Limits.IOPS = 5 }, "", false},
		"a new LUN":        {func(x *admin.Target) { x.LUNs = append(x.LUNs, admin.LUN{Number: 3, Source: "p/new"}) }, "", false},
		"a removed LUN":    {func(x *admin.Target) { x.LUNs = x.LUNs[1:] }, "iqn.a iqn.b", true},
		"a masked LUN":     {func(x *admin.Target) { x.LUNs = x.LUNs[:1] }, "iqn.b", true},
		"another image":    {func(x *admin.Target) { x.LUNs[0].Source = "p/other" }, "iqn.a iqn.b", true},
		"the block size":   {func(x *admin.Target) { x.LUNs[0].BlockSize = 4096 }, "iqn.a iqn.b", true},
		"the serial":       {func(x *admin.Target) { x.LUNs[1].Serial = "1" }, "iqn.b", true},
		"read-only":        {func(x *admin.Target) { x.LUNs[1].ReadOnly = true }, "iqn.b", false},
		"a narrower range": {func(x *admin.Target) { x.ACL.Addresses = []string{"10.0.0.2"} }, "iqn.a", false},
		"offline":          {func(x *admin.Target) { x.Offline = true }, "iqn.a iqn.b", false},
	} {
		x := &admin.Target{Name: "t", ACL: admin.ACL{Addresses: []string{"10.0.0.0/24"}}, LUNs: []admin.LUN{
			{Number: 1, Source: "p/disk"}, {Number: 2, Source: "p/masked", ACL: admin.ACL{Initiators: []string{"iqn.b"}}},
		}}
		compare := WatchTargets(&admin.Targets{List: []*admin.Target{x}})
		c.change(x)
		_, d := compare()
		e := d.Effects(sessions)
		hosts := strings.Join(regexp.MustCompile(`iqn\.\w`).FindAllString(fmt.Sprint(e), -1), " ")
		if needsForce := len(e.WithoutNotices()) > 0; hosts != c.hosts || needsForce != c.needsForce {
			t.Errorf("%s: got %v", name, e)
		}
		unknown := d.Effects(func() ([]report.TargetSession, error) { return nil, ashlar.Unreachable })
		if (len(unknown) > 0) != (c.hosts != "") {
			t.Errorf("%s, without an answer from the gateways: got %v", name, unknown)
		}
	}
}

func TestWeakerPoliciesAreFound(t *testing.T) {
	bucket := func(statements string) *admin.BucketInfo {
		b := &admin.BucketInfo{Bucket: admin.Bucket{Name: "b"}}
		if statements != "" {
			b.Policy = `{"Statement":[` + strings.NewReplacer(
				"allow", `{"Effect":"Allow"`, "deny", `{"Effect":"Deny"`, " app", `,"Principal":{"AWS":"app"}`, " all", `,"Principal":"*"`,
				" get", `,"Action":"s3:GetObject"`, " both", `,"Action":["s3:GetObject","s3:PutObject"]`,
				" local", `,"Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/24"}}`, ".", `,"Resource":"arn:aws:s3:::b/*"}`,
			).Replace(statements) + `]}`
		}
		return b
	}
	for _, c := range [][3]string{
		{"", "allow app get.", grant}, {"", "allow all get.", weaker}, {"", "allow all get local.", weaker},
		{"allow app get.", "allow app both.", weaker}, {"allow app get local.", "allow app get.", weaker},
		{"deny all both.", "", weaker}, {"deny all both.", "deny all get.", weaker}, {"deny app get.", "deny app get local.", weaker},
	} {
		check(t, c[:2], Bucket(bucket(c[0]), bucket(c[1])), c[2])
		check(t, []string{c[1], c[0]}, Bucket(bucket(c[1]), bucket(c[0])), safe)
	}
}

func TestWeakerBucketsAreFound(t *testing.T) {
	was := admin.BucketInfo{
		Bucket:    admin.Bucket{PublicAccessBlock: &admin.PublicAccessBlock{BlockPublicPolicy: true}},
		Retention: admin.Retention{Mode: admin.RetentionCompliance, Years: 1},
	}
	for name, change := range map[string]func(*admin.BucketInfo){
		"public":     func(b *admin.BucketInfo) { b.PublicRead = true },
		"ACLs":       func(b *admin.BucketInfo) { b.ACLs = true },
		"no block":   func(b *admin.BucketInfo) { b.PublicAccessBlock = nil },
		"an owner":   func(b *admin.BucketInfo) { b.Owner = "app" },
		"shorter":    func(b *admin.BucketInfo) { b.Retention.Years, b.Retention.Days = 0, 30 },
		"governance": func(b *admin.BucketInfo) { b.Retention.Mode = admin.RetentionGovernance },
	} {
		now := was
		change(&now)
		check(t, name, Bucket(&was, &now), weaker)
		check(t, "the reverse of "+name, Bucket(&now, &was).WithoutNotices(), safe)
	}
}
