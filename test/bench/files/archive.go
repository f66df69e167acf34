package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// archive makes a tar file of some files of the Go source tree.
func archive(dir string, files int) (string, error) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	src := filepath.Join(strings.TrimSpace(string(root)), "src")
	var list strings.Builder
	n := 0
	for _, top := range []string{"cmd/compile", "cmd/go", "crypto"} {
		err := filepath.WalkDir(filepath.Join(src, top), func(p string, d os.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() || n >= files {
				return err
			}
			rel, err := filepath.Rel(src, p)
			list.WriteString(rel + "\n")
			n++
			return err
		})
		if err != nil {
			return "", err
		}
	}
	out := filepath.Join(dir, "tree.tar")
	c := exec.Command("tar", "cf", out, "-C", src, "-T", "-")
	c.Stdin = strings.NewReader(list.String())
	if b, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("tar: %v: %s", err, b)
	}
	return out, nil
}
