package config

import (
	"errors"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

// OpenKeyRing returns the credentials of a client. If key is from clientFile, the client keeps its renewed
// certificates there. clientFile and nodeFile may be empty.
func OpenKeyRing(secret, key []byte, clientFile, nodeFile string) (*trust.KeyRing, error) {
	if clientFile == "" {
		return trust.OpenKeyRing(secret, key, nil, nodeFile)
	}
	return trust.OpenKeyRing(secret, key, keyFile(abs(clientFile)), nodeFile)
}

// keyFile is the setting key of a client file. It implements trust.KeyFile.
type keyFile string

func (f keyFile) Read() ([]byte, error) {
	var raw clientFile
	_, err := readClientFile(string(f), &raw)
	return []byte(raw.Key), err
}

func (f keyFile) Write(key []byte) error {
	return editClientFile(string(f), func(text []byte, _ *clientFile) ([]byte, error) {
		var p unstable.Parser
		for p.Reset(text); p.NextExpression(); {
			if e := p.Expression(); e.Kind == unstable.KeyValue {
				if name := e.Key(); name.Next() && strings.EqualFold(string(name.Node().Data), "key") {
					start := int(e.Value().Raw.Offset)
					return slices.Concat(text[:start], []byte("'''\n"), key, []byte("'''"), text[start+int(e.Value().Raw.Length):]), nil
				}
			}
		}
		return nil, errors.New("the client file has no key")
	})
}
