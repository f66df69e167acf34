package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// updateClientFile makes the masters setting of a client file name the given masters. It changes nothing else.
func updateClientFile(file string, cluster ashlar.ClusterID, masters []Master) error {
	return editClientFile(file, func(text []byte, raw *clientFile) ([]byte, error) {
		if id, _ := ashlar.ParseClusterID(raw.Cluster); id != cluster { // both are zero if the file names no cluster
			return nil, errors.New("the client file now belongs to another cluster")
		}
		return editMasters(text, masters), nil
	})
}

// readClientFile decodes a client file that can be read repeatedly, unlike a pipe. It returns the file's text in UTF-8.
func readClientFile(file string, raw *clientFile) ([]byte, error) {
	fi, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if !fi.Mode().IsRegular() || fi.Size() > fileMax {
		return nil, errors.New("the client file is not a small regular file")
	}
	text, err := os.ReadFile(file)
	if err == nil {
		_, err = decodeBytes(file, text, raw)
	}
	return textenc.Decode(text), err
}

// editing keeps the updates of the masters and of the key from undoing each other.
var editing sync.Mutex

// editClientFile replaces the text of a client file, unless edit returns the same text.
func editClientFile(file string, edit func(text []byte, raw *clientFile) ([]byte, error)) error {
	editing.Lock()
	defer editing.Unlock()
	file, err := filepath.EvalSymlinks(file)
	if err != nil {
		return err
	}
	var raw clientFile
	old, err := readClientFile(file, &raw)
	if err != nil {
		return err
	}
	text, err := edit(old, &raw)
	if err != nil || bytes.Equal(text, old) {
		return err
	}
	if _, err := decodeBytes(file, text, new(clientFile)); err != nil {
		return err
	}
	fi, err := os.Stat(file)
	if err != nil {
		return err
	}
	return rewriteFile(file, fi, text)
}

// listEntry is one string in the masters setting.
type listEntry struct {
	value      string
	start, end int // in the file, including the quotes
}

// masterEntries returns the entries of the masters setting in a valid client file.
func masterEntries(text []byte) (entries []listEntry) {
	var p unstable.Parser
	for p.Reset(text); p.NextExpression(); {
		e := p.Expression()
		if e.Kind != unstable.KeyValue || e.Value().Kind != unstable.Array {
			continue
		}
		if key := e.Key(); !key.Next() || !strings.EqualFold(string(key.Node().Data), "masters") {
			continue
		}
		for it := e.Value().Children(); it.Next(); {
			if n := it.Node(); n.Kind == unstable.String {
				start := int(n.Raw.Offset)
				entries = append(entries, listEntry{string(n.Data), start, start + int(n.Raw.Length)})
			}
		}
		break
	}
	return entries
}

// editMasters returns the text of a client file with the given masters. Entries of the form name=host:port
// follow the cluster. Entries without a name are the user's own, and stay. So do all comments.
func editMasters(text []byte, masters []Master) []byte {
	entries := masterEntries(text)
	if len(entries) == 0 || len(masters) == 0 {
		return text
	}
	missing := slices.DeleteFunc(MasterTexts(masters), func(m string) bool {
		return slices.ContainsFunc(entries, func(e listEntry) bool { return e.value == m || e.value == bare(m) })
	})
	values := make([][]string, len(entries)) // what replaces each entry
	for i, e := range entries {
		name, _, named := strings.Cut(e.value, "=")
		moved := slices.IndexFunc(missing, func(m string) bool { return strings.HasPrefix(m, name+"=") })
		switch {
		case !named || slices.Contains(MasterTexts(masters), e.value):
			values[i] = []string{e.value}
		case moved >= 0:
			values[i] = []string{missing[moved]}
			missing = slices.Delete(missing, moved, moved+1)
		}
	}
	values[len(values)-1] = append(values[len(values)-1], missing...)
	text = slices.Clone(text)
	for i, e := range slices.Backward(entries) {
		switch v := values[i]; {
		case len(v) == 0:
			text = removeEntry(text, e)
		case len(v) > 1 || v[0] != e.value:
			text = slices.Replace(text, e.start, e.end, []byte(quoteAll(v))...)
		}
	}
	return text
}

var (
	nextComma     = regexp.MustCompile(`^(?:\s|#[^\n]*\n)*(,[ \t]*)`)
	previousComma = regexp.MustCompile(`,[ \t]*$`)
)

// removeEntry removes an entry and its comma from a list.
func removeEntry(text []byte, e listEntry) []byte {
	if at := nextComma.FindSubmatchIndex(text[e.end:]); at != nil {
		text = slices.Delete(text, e.end+at[2], e.end+at[3])
	} else if at := previousComma.FindIndex(text[:e.start]); at != nil {
		e.start = at[0]
	}
	return slices.Delete(text, e.start, e.end)
}

// quoteAll returns the items of a TOML list, without the brackets.
func quoteAll(items []string) string {
	q := make([]string, len(items))
	for i, s := range items {
		q[i] = fmt.Sprintf("%q", s)
	}
	return strings.Join(q, ", ")
}
