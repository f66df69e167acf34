package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness/cache"
)

// Requirements that are not programs.
const (
	Root = "root"
	FUSE = "/dev/fuse"
)

// debianPackages names the package that installs a program, where the two names differ.
var debianPackages = map[string]string{
	"aws":                "awscli",
	"ctdbd":              "ctdb",
	"dpkg-deb":           "dpkg",
	"ip":                 "iproute2",
	"iscsi-test-cu":      "libiscsi-bin",
	"mke2fs":             "e2fsprogs",
	"ping_pong":          "ctdb",
	"qemu-img":           "qemu-utils",
	"qemu-io":            "qemu-utils",
	"qemu-system-x86_64": "qemu-system-x86",
	"xz":                 "xz-utils",
}

// Missing returns an error that names each requirement that this machine does not meet.
// A requirement is Root, the absolute path of a device, or the name of a program.
func Missing(requirements ...string) error {
	var errs []error
	for _, r := range requirements {
		switch {
		case r == Root:
			if os.Geteuid() != 0 {
				errs = append(errs, errors.New("this test needs root: run it with sudo"))
			}
		case strings.HasPrefix(r, "/"):
			if _, err := os.Stat(r); err != nil {
				errs = append(errs, fmt.Errorf("this test needs %s: load its kernel module, or pass the device to the container: %w", r, err))
			}
		default:
			if _, err := exec.LookPath(r); err != nil {
				name, ok := debianPackages[r]
				if !ok {
					name = r
				}
				errs = append(errs, fmt.Errorf("this test needs the program %s: install the package %s, or run scripts/deps.sh", r, name))
			}
		}
	}
	return errors.Join(errs...)
}

// Require fails the test if a requirement is Missing.
func Require(t testing.TB, requirements ...string) {
	t.Helper()
	if err := Missing(requirements...); err != nil {
		t.Fatal(err)
	}
}

// FindTool returns the path of a program that scripts/deps.sh installs in the cache for a package
// set, such as "s3-clients". If the cache lacks the program, FindTool searches /usr/bin and PATH.
func FindTool(set, program string) (string, error) {
	cached, err := cache.Dir()
	if err != nil {
		return "", err
	}
	for _, dir := range []string{filepath.Join(cached, set, "bin"), "/usr/bin"} {
		if path, err := exec.LookPath(filepath.Join(dir, program)); err == nil {
			return path, nil
		}
	}
	return exec.LookPath(program)
}
