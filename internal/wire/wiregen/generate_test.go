package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGeneratedCodeIsCurrent(t *testing.T) {
	files, err := generate("..")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join("..", name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("internal/wire/%s is outdated (%v): run `go generate ./internal/wire`", name, err)
		}
	}
}

func TestWrongDeclarationsAreRefused(t *testing.T) {
	for declaration, want := range map[string]string{
		"//wire:message 5\ntype B struct{}":                                          "which belongs to A",
		"//wire:message 6\ntype B struct{}":                                          "which belongs to retired",
		"//wire:message 70000\ntype B struct{}":                                      "not a number",
		"//wire:mesage 7\ntype B struct{}":                                           "unknown directive",
		"//wire:message 7\ntype B struct{ S string }":                                "needs a limit",
		"//wire:message 7\ntype B struct{ S []string `wire:\"9\"` }":                 "needs a limit",
		"//wire:message 7\ntype B struct{ N uint8 `wire:\"9\"` }":                    "takes no limit",
		"//wire:message 7\ntype B struct{ N int }":                                   "has no encoding",
		"//wire:message 7\ntype B struct{ N uint8 `wire:\"optional\"` }":             "not extensible",
		"//wire:message 2000\ntype B struct{ N uint8 `wire:\"optional\"`; M uint8 }": "M must be optional",
	} {
		dir := t.TempDir()
		text := "package wire\ntype Kind uint16\nconst retired Kind = 6\n//wire:message 5\ntype A struct{}\n" + declaration
		if err := os.WriteFile(filepath.Join(dir, "a.go"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := generate(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v, want %q", declaration, err, want)
		}
	}
}
