//go:build integration

package packages

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// ours is the module, as it will be released.
var ours = module.Version{Path: "github.com/ashlarfs/ashlar", Version: "v0.999.0"}

// TestGoInstall installs the last commit, as it comes from a proxy and as it comes from git, and
// starts a cluster where there is no checkout.
func TestGoInstall(t *testing.T) {
	dist(t)
	source := t.TempDir()
	if err := released.Source(t.Context(), "HEAD", source); err != nil {
		t.Fatal(err)
	}
	proxies := strings.TrimSpace(output(t, source, "go", "env", "GOPROXY"))
	for _, test := range []struct {
		name string
		env  []string
	}{
		{"proxy", []string{"GOPROXY=file://" + proxy(t, source) + "," + proxies}},
		{"git", append(repository(t, source), "GONOPROXY="+ours.Path)},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			// Of the version that is made up here nothing stays: modules go to a directory of their own.
			install := exec.Command("go", "install", ours.Path+"/cmd/ashlar@"+ours.Version)
			install.Dir = dir
			install.Env = append(os.Environ(), "GOBIN="+dir, "GOMODCACHE="+filepath.Join(dir, "modules"), "GOFLAGS="+os.Getenv("GOFLAGS")+" -modcacherw", "GONOSUMDB="+ours.Path)
			install.Env = append(install.Env, test.env...)
			if out, err := install.CombinedOutput(); err != nil {
				t.Fatalf("%v: %v\n%s", install, err, out)
			}
			bin := filepath.Join(dir, "ashlar")
			if said := output(t, dir, bin, "version"); !strings.HasPrefix(said, "ashlar "+ours.Version+" ") {
				t.Errorf("version %s says %q", ours.Version, said)
			}
			c, err := harness.Start(t.Context(), bin, filepath.Join(dir, "cluster"), "--mount", filepath.Join(dir, "mnt"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Stop()
			if err := os.WriteFile(filepath.Join(dir, "mnt/file"), []byte("kept"), 0o644); err != nil {
				t.Fatal(err)
			}
			if got := output(t, dir, bin, "--cluster", c.ClientFile(), "fs", "cat", "main:/file"); got != "kept" {
				t.Errorf("a file has %q", got)
			}
		})
	}
}

// proxy makes a directory as in https://go.dev/ref/mod#goproxy-protocol, with our module only.
func proxy(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	versions := filepath.Join(dir, ours.Path, "@v")
	if err := os.MkdirAll(versions, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(versions, ours.Version)
	mod, err := os.ReadFile(filepath.Join(source, "go.mod"))
	if err := errors.Join(err, os.WriteFile(file+".mod", mod, 0o644),
		os.WriteFile(file+".info", []byte(`{"Version":"`+ours.Version+`"}`), 0o644),
		os.WriteFile(filepath.Join(versions, "list"), []byte(ours.Version+"\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(file + ".zip")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(zip.CreateFromDir(f, ours, source), f.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// repository makes one of git that has the version as a tag, and returns what has git take it for
// the public one, and go nowhere else.
func repository(t *testing.T, source string) []string {
	t.Helper()
	dir := t.TempDir()
	output(t, dir, "cp", "-a", source+"/.", dir)
	for _, args := range []string{"init -q", "add -f .", "-c user.name=a -c user.email=a@example.com commit -q -m .", "tag " + ours.Version} {
		output(t, dir, "git", strings.Fields(args)...)
	}
	return []string{
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + dir + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + ours.Path,
	}
}

// output returns what a command says, which has to succeed.
func output(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	c := exec.Command(name, args...)
	c.Dir = dir
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", c, err, out)
	}
	return string(out)
}
