package enrol

import (
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
)

// Machine is where a node keeps its credentials. The zero value is the real machine. A simulation
// sets the fields.
type Machine struct {
	// Files holds the node's file and its mirror.
	Files Files
	// RPC has the options with which a Joiner connects.
	RPC rpc.ClientOptions
}

// Files reads and writes whole files.
type Files interface {
	Read(name string) ([]byte, error)
	// Write replaces a file atomically and durably. Only the file's owner may read it.
	Write(name string, text []byte) error
}

func (m Machine) files() Files {
	if m.Files == nil {
		return osFiles{}
	}
	return m.Files
}

type osFiles struct{}

func (osFiles) Read(name string) ([]byte, error) { return os.ReadFile(name) }

func (osFiles) Write(name string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return config.WriteFile(name, text, 0o600)
}
