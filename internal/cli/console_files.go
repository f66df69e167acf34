package cli

import (
	"bytes"
	"io"
	"os"
	"regexp"
	"strings"
)

// open opens a file that the administrator has named. In the console that is one which came with
// the form, and never one of the node.
func (g *global) open(file string) (io.ReadCloser, error) {
	if g.hosted == nil {
		return os.Open(file)
	}
	b, ok := g.hosted.call.Files[file]
	if !ok {
		return nil, usagef("the file %q has not come with the form: choose it", file)
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

// readFile reads what open opens: of a file that is too large, enough to tell that.
func (g *global) readFile(file string, limit int64) ([]byte, error) {
	f, err := g.open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit+1))
}

// fileSecret finds the secrets of a keepalived.conf, also in lines that are broken.
// Shorter ones would be found in any message.
var fileSecret = regexp.MustCompile(`(?i)auth_pass[\s\\"]+([^\s"<]{4,})`)

// withoutSecrets takes those of files out of an error, which may quote a line that it cannot read.
func withoutSecrets(said string, files map[string][]byte) string {
	var pairs []string
	for _, b := range files {
		for _, m := range fileSecret.FindAllSubmatch(b, -1) {
			pairs = append(pairs, string(m[1]), withheld)
		}
	}
	return strings.NewReplacer(pairs...).Replace(said)
}
