package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/google/go-cmp/cmp"
)

const testCluster = "0123abcd-4567-89ab-cdef-0123456789ab"

// dir makes a directory with a secret and a configuration file in it.
func dir(t *testing.T, name, text string) string {
	t.Helper()
	d := t.TempDir()
	write(t, filepath.Join(d, "secret"), strings.Repeat("s", 32), 0o600)
	file := filepath.Join(d, name)
	write(t, file, text, 0o644)
	return file
}

func write(t *testing.T, file, text string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

const good = `cluster = "` + testCluster + `"
secret_file = "secret"
name = "n1"
listen = "127.0.0.1:9501"
data = "data"
masters = ["n1=127.0.0.1:9501", "n2=127.0.0.1:9502"]
[[disk]]
path = "d1"
labels = ["ssd"]
reserve = "64MiB"
`

func TestAGoodFileFillsInDefaultsAndResolvesPaths(t *testing.T) {
	file := dir(t, "ashlar.toml", good)
	c, err := LoadServe(file)
	if err != nil {
		t.Fatal(err)
	}
	d := filepath.Dir(file)
	id, _ := ashlar.ParseClusterID(testCluster)
	want := &Serve{
		File: file, Cluster: id, Secret: []byte(strings.Repeat("s", 32)), SecretFile: d + "/secret", Name: "n1",
		Listen: "127.0.0.1:9501", Advertise: "127.0.0.1:9501", Data: d + "/data",
		Master: true, Chunkserver: true,
		Masters: []Master{{"n1", "127.0.0.1:9501"}, {"n2", "127.0.0.1:9502"}},
		Disks:   []Disk{{Path: d + "/d1", Labels: []string{"ssd"}, Reserve: 64 << 20}},
		Timing:  defaultTiming,
		Pool:    Pool{RepairAfter: 10 * time.Minute},
		Console: Console{Listen: "127.0.0.1:9425"},
	}
	if diff := cmp.Diff(want, c); diff != "" {
		t.Error(diff)
	}
}

func TestAGatewayListensAtTheUsualPort(t *testing.T) {
	c, err := LoadServe(dir(t, "ashlar.toml", strings.Replace(good, "[[disk]]", "roles = [\"master\", \"chunkserver\", \"gateway\"]\n[[disk]]", 1)))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{":3260"}, c.Gateway.Portals); diff != "" || c.Gateway.NFS != ":2049" {
		t.Error(diff, c.Gateway.NFS)
	}
}

func TestAWrongFileIsRefusedByLineWithWhatWouldBeRight(t *testing.T) {
	for _, tt := range []struct{ name, replace, by, want string }{
		{"unknown key", "listen =", "lisen =", `:4:1: lisen: unknown setting; did you mean "listen"?`},
		{"unknown key in a table", "labels =", "lables =", `:9:1: disk.lables: unknown setting; did you mean "disk.labels"?`},
		{"not TOML", `name = "n1"`, `name = n1`, `:3:`},
		{"wrong type", `name = "n1"`, `name = 7`, `:3:`},
		{"no cluster", "cluster = \"" + testCluster + "\"\n", "", "cluster: missing; set it to the cluster's UUID"},
		{"bad cluster", testCluster, "12", `:1:1: cluster: invalid value "12"; use the cluster's UUID`},
		{"bad name", `"n1"`, `"n 1"`, `:3:1: name: invalid value "n 1"; a name must`},
		{"no port", `listen = "127.0.0.1:9501"`, `listen = "127.0.0.1"`, `:4:1: listen: "127.0.0.1" is not in the form host:port; use`},
		{"bad port", `listen = "127.0.0.1:9501"`, `listen = "127.0.0.1:95010"`, `:4:1: listen: "127.0.0.1:95010" has the invalid port "95010"`},
		{"bad master", `"n2=127.0.0.1:9502"`, `"127.0.0.1:9502"`, `:6:1: masters: "127.0.0.1:9502" is not in the form name=host:port; list`},
		{"master twice", `"n2=127.0.0.1:9502"`, `"n1=127.0.0.1:9502"`, `:6:1: masters: "n1" is listed twice`},
		{"master not named", `name = "n1"`, `name = "n9"`, `masters does not list "n9"`},
		{"disk without path", "path = \"d1\"\n", "", `:7:3: disk.path: missing`},
		{"disk twice", "reserve = \"64MiB\"\n", "[[disk]]\npath = \"./d1\"\n", `:11:1: disk.path:`},
		{"bad reserve", "64MiB", "64 parsecs", `:10:1: disk.reserve: "64 parsecs" is not a valid size`},
		{"bad label", `"ssd"`, `"s s d"`, `:9:1: disk.labels: invalid value "s s d"`},
		{"portal without role", "[[disk]]", "[gateway]\nportals = [\":3260\"]\n[[disk]]", `:7:2: gateway: this node has gateway settings but not the gateway role; add gateway to roles`},
		{"bad portal", "[[disk]]", "roles = [\"master\", \"chunkserver\", \"gateway\"]\n[gateway]\nportals = [\"10.0.0.1\"]\n[[disk]]", `:9:1: gateway.portals: "10.0.0.1" is not in the form host:port`},
		{"bad announcement", "[[disk]]", "roles = [\"master\", \"chunkserver\", \"gateway\"]\n[gateway]\nannounce = [\":3260\"]\n[[disk]]", `:9:1: gateway.announce: invalid value ":3260"; use a host:port that initiators can reach`},
		{"bad recovery", "[[disk]]", "roles = [\"master\", \"chunkserver\", \"gateway\"]\n[gateway]\nrecovery = 3\n[[disk]]", `:9:1: gateway.recovery: 3 is out of range; the error recovery level must be 0, 1 or 2`},
		{"bad role", "data =", "roles = [\"boss\"]\ndata =", `:5:1: roles: unknown role "boss"; the roles are`},
		{"disk without role", "data =", "roles = [\"master\"]\ndata =", `has disks but not the chunkserver role; add chunkserver`},
		{"bad lease", "[[disk]]", "[timing]\nlease = \"soon\"\n[[disk]]", `:8:1: timing.lease: invalid value "soon"; use a duration`},
		{"witness is no word", "[[disk]]", "[timing]\nwitness = \"no\"\n[[disk]]", `:8:1: timing.witness: invalid value no; use true or false`},
		{"renew too slow", "[[disk]]", "[timing]\nrenew = \"2s\"\n[[disk]]", `:8:1: timing.renew: 2s is too long for a lease of 3s; renew must be`},
		{"dead too early", "[[disk]]", "[timing]\ndead = \"2s\"\n[[disk]]", `:8:1: timing.dead: 2s is too short for a lease of 3s;`},
		{"too many copies", "[[disk]]", "[pool]\nreplicas = 6\n[[disk]]", `:8:1: pool.replicas: 6 is out of range; use a number from 1 to 5`},
		{"advertise nowhere", `["n1=127.0.0.1:9501", "n2=127.0.0.1:9502"]`, `["n2=127.0.0.1:9502"]` + "\nroles = [\"chunkserver\"]\nadvertise = \"0.0.0.0:1\"", `:8:1: advertise: missing`},
		{"advertise elsewhere", "data =", "advertise = \"10.0.0.1:1\"\ndata =", `:5:1: advertise: the address is "10.0.0.1:1", but masters lists this node at "127.0.0.1:9501"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := strings.Replace(good, tt.replace, tt.by, 1)
			if text == good {
				t.Fatalf("the good file does not hold %q", tt.replace)
			}
			file := dir(t, "ashlar.toml", text)
			_, err := LoadServe(file)
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got  %v\nwant ...%s...", err, tt.want)
			}
			if err != nil && !strings.Contains(err.Error(), file) {
				t.Errorf("error does not name the file: %v", err)
			}
			if !errors.Is(err, ashlar.Invalid) {
				t.Errorf("error is not of kind Invalid: %v", err)
			}
		})
	}
}

func TestAReadableSecretIsRefusedNamingChmod(t *testing.T) {
	file := dir(t, "ashlar.toml", good)
	secret := filepath.Join(filepath.Dir(file), "secret")
	if err := os.Chmod(secret, 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := LoadServe(file)
	if err == nil || !strings.Contains(err.Error(), "chmod 0600 "+secret) {
		t.Errorf("got %v", err)
	}
	if err := os.Remove(secret); err != nil {
		t.Fatal(err)
	}
	if _, err = LoadServe(file); err == nil || !strings.Contains(err.Error(), "does not exist; copy it from a node") {
		t.Errorf("got %v", err)
	}
}

func TestAnEmptyVariableDoesNotEraseAListeningAddress(t *testing.T) {
	file := dir(t, "ashlar.toml", "listen = \"127.0.0.1:9500\"\n[console]\nlisten = \"off\"\n")
	for _, name := range []string{"ASHLAR_LISTEN", "ASHLAR_CONSOLE"} {
		_, err := LoadServe(file, FromEnv(func(k string) (string, bool) { return "", k == name })...)
		if err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "is empty") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFlagsOverrideEnvironmentOverridesFile(t *testing.T) {
	file := dir(t, "ashlar.toml", good)
	env := FromEnv(func(k string) (string, bool) {
		v, ok := map[string]string{"ASHLAR_RACK": "r1", "ASHLAR_NAME": "n2", "ASHLAR_CLUSTER": "client.toml"}[k]
		return v, ok
	})
	over := append(env, Override{"name", "n1", "flag --name"}, Override{"disk", "/a,/b", "flag --disk"})
	c, err := LoadServe(file, over...)
	if err != nil {
		t.Fatal(err)
	}
	if c.Rack != "r1" || c.Name != "n1" || len(c.Disks) != 2 || c.Disks[1].Path != "/b" {
		t.Errorf("rack %q name %q disks %v", c.Rack, c.Name, c.Disks)
	}
	_, err = LoadServe(file, Override{"listen", "x", "flag --listen"})
	if err == nil || !strings.Contains(err.Error(), "flag --listen: listen:") {
		t.Errorf("got %v", err)
	}
}

func TestWhatIsWrittenReadsBack(t *testing.T) {
	file := dir(t, "ashlar.toml", good)
	c, err := LoadServe(file)
	if err != nil {
		t.Fatal(err)
	}
	c.Rack, c.Timing.Dead, c.Pool.RepairAfter = "r", 5*time.Second, time.Minute
	c.Gateway = &Gateway{Portals: []string{":3260", "10.0.0.1:3261"}, Announce: []string{"10.0.0.1:3260"}, NFS: "10.0.0.1:2050", NoNFS3: true, NoNFSDelegations: true, NFSCertificate: "/etc/nfs.pem", NFSKey: "/etc/nfs.key", Connections: 4, Recovery: 2}
	c.Gateway.S3 = S3{HTTP: "off", HTTPS: ":443", Certificate: "/etc/s3.pem", Key: "/etc/s3.key", Domains: []string{"s3.example.com"}}
	c.Console.Listen = ":9425" // beside the portals
	write(t, file, string(ServeText(c, "secret")), 0o644)
	got, err := LoadServe(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(c, got); diff != "" {
		t.Error(diff)
	}
	cf := filepath.Join(filepath.Dir(file), "client.toml")
	write(t, cf, string(ClientText(c.Cluster, c.Masters, "secret", "main")), 0o644)
	cl, err := LoadClient(cf, "")
	if err != nil {
		t.Fatal(err)
	}
	want := &Client{File: cf, Cluster: c.Cluster, Masters: []string{"127.0.0.1:9501", "127.0.0.1:9502"}, Named: c.Masters, Secret: c.Secret, NodeFile: TrustFile(c.Data), NodeAddr: c.Advertise, Volume: "main"}
	if diff := cmp.Diff(want, cl); diff != "" {
		t.Error(diff)
	}
}

func TestClientsAreFoundByFlagEnvironmentOrAddresses(t *testing.T) {
	file := dir(t, "client.toml", "masters = [\"127.0.0.1:1\"]\nsecret_file = \"secret\"\n")
	secret := filepath.Join(filepath.Dir(file), "secret")
	env := func(m map[string]string) func(string) (string, bool) {
		return func(k string) (string, bool) { v, ok := m[k]; return v, ok }
	}
	c, err := FindClient("", env(map[string]string{EnvCluster: file}))
	if err != nil || c.Masters[0] != "127.0.0.1:1" {
		t.Errorf("by environment: %+v, %v", c, err)
	}
	c, err = FindClient("a:1,n2=b:2", env(map[string]string{EnvSecretFile: secret}))
	if err != nil || !cmp.Equal(c.Masters, []string{"a:1", "b:2"}) || len(c.Secret) == 0 {
		t.Errorf("by addresses: %+v, %v", c, err)
	}
	for spec, want := range map[string]string{
		"/nowhere/client.toml": "the client file does not exist",
		"a:1":                  "ASHLAR_SECRET_FILE",
	} {
		if _, err := FindClient(spec, env(nil)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want ...%s...", spec, err, want)
		}
	}
}

func TestAnInlineSecretWantsAPrivateFile(t *testing.T) {
	text := "masters = [\"127.0.0.1:1\"]\nsecret = \"0123456789abcdef0123\"\n"
	file := dir(t, "client.toml", text)
	if _, err := LoadClient(file, ""); err == nil || !strings.Contains(err.Error(), "chmod 0600 "+file) {
		t.Errorf("got %v", err)
	}
	if err := os.Chmod(file, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadClient(file, ""); err != nil {
		t.Error(err)
	}
}

func TestSizesReadAndPrint(t *testing.T) {
	for in, want := range map[string]uint64{
		"0": 0, "4096": 4096, "64KiB": 64 << 10, "1 GiB": 1 << 30, "10GB": 10e9, "1.5k": 1536, "2T": 2 << 40, "10Gi": 10 << 30,
	} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "x", "-1", "1 parsec", "999999999PiB", "1..2"} {
		if got, err := ParseSize(in); err == nil {
			t.Errorf("ParseSize(%q) = %d", in, got)
		}
	}
	for in, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 64 << 20: "64 MiB", 1 << 30: "1 GiB", 123 << 30: "123 GiB"} {
		if got := FormatSize(in); got != want {
			t.Errorf("FormatSize(%d) = %q, want %q", in, got, want)
		}
	}
}

// FuzzServe holds the reader of configuration files to never panicking and
// to naming a place in every refusal.
func FuzzServe(f *testing.F) {
	f.Add([]byte(good))
	f.Add([]byte("[[disk]]\n[[disk]]\nx=1"))
	f.Add([]byte("[timing]\nlease=\"1s\"\na.b.c=[{d=1}]"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var raw serveFile
		src, err := decodeBytes("f.toml", b, &raw)
		if err == nil {
			_, err = raw.validate(src)
		}
		if err != nil && !errors.Is(err, ashlar.Invalid) {
			t.Errorf("%q: %v", b, err)
		}
	})
}

func TestTheMetadataCacheIsASizeWithinLimits(t *testing.T) {
	load := func(size string) (*Serve, error) {
		return LoadServe(dir(t, "ashlar.toml", good+"[metadata]\ncache = \""+size+"\"\n"))
	}
	if c, err := load(" 2 gib"); err != nil || c.MetadataCache != 2<<30 {
		t.Errorf("2 GiB: %+v, %v", c, err)
	}
	for size, want := range map[string]string{"512": "512 B is out of range", "2PiB": "out of range", "much": "not a valid size"} {
		if _, err := load(size); err == nil || !strings.Contains(err.Error(), "metadata.cache") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", size, err, want)
		}
	}
}
