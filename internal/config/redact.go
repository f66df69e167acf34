package config

import (
	"errors"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// Redacted replaces a secret in text that is given to others.
const Redacted = "***"

// Redact rewrites a node's configuration or a client file without its secrets. Only the values of
// documented settings that are no secrets remain, and each of their strings passes through filter.
// Comments and the values of misspelled settings are removed, because they may hold secrets.
func Redact(file []byte, filter func(string) string) ([]byte, error) {
	var tree map[string]any
	if toml.Unmarshal(textenc.Decode(file), &tree) != nil {
		return nil, errors.New("the file is not valid TOML, so its secrets cannot be found")
	}
	return toml.Marshal(redactValue("", tree, filter))
}

// redactValue redacts the value of a dotted key.
func redactValue(key string, v any, filter func(string) string) any {
	switch v := v.(type) {
	case map[string]any:
		for name, child := range v {
			v[name] = redactValue(strings.TrimPrefix(key+"."+name, "."), child, filter)
		}
		return v
	case []any:
		for i := range v {
			v[i] = redactValue(key, v[i], filter)
		}
		return v
	}
	isKey := func(s Setting) bool { return s.Key == key }
	if key == "secret" || key == "key" || !slices.ContainsFunc(NodeSettings, isKey) && !slices.ContainsFunc(ClientSettings, isKey) {
		return Redacted
	}
	if s, ok := v.(string); ok {
		return filter(s)
	}
	return v
}
