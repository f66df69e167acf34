package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// The masters of a cluster change over time. Nodes and clients store the list that they last received from the
// leader, so that they find the cluster after a restart. See docs/internals/decisions/0038-masters-are-learned.md.

// rootCacheDir holds the lists of root. A mount that is started at boot has no home directory.
const rootCacheDir = "/var/cache/ashlar"

// mastersFile is a stored list of masters.
type mastersFile struct {
	Cluster string   `toml:"cluster"`
	Masters []string `toml:"masters"`
}

// MastersFile returns where a node with a data directory stores the list of masters.
func MastersFile(data string) string { return filepath.Join(data, "masters.toml") }

// ParseMasters parses entries of the form name=host:port.
func ParseMasters(texts []string) ([]Master, error) {
	out := make([]Master, len(texts))
	for i, s := range texts {
		var err error
		if out[i], err = ParseMaster(s); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// LoadMasters reads a file that SaveMasters wrote. It returns nil if the file does not exist or belongs to
// another cluster. The zero cluster matches every file.
func LoadMasters(file string, cluster ashlar.ClusterID) ([]Master, error) {
	var raw mastersFile
	_, err := decode(file, &raw)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case len(raw.Masters) == 0:
		return nil, &Error{Where: file, Key: "masters", What: "missing"}
	case !cluster.IsZero() && raw.Cluster != cluster.String():
		return nil, nil
	}
	return ParseMasters(raw.Masters)
}

// SaveMasters stores a list of masters durably, unless the file has that list already.
func SaveMasters(file string, cluster ashlar.ClusterID, masters []Master) error {
	if old, _ := LoadMasters(file, cluster); slices.Equal(old, masters) { // a damaged file is replaced
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return WriteFile(file, fmt.Appendf(nil, "# The masters that the cluster last reported. Ashlar maintains this file.\ncluster = %q\nmasters = %s\n",
		cluster, list(MasterTexts(masters))), 0o644)
}

// cachedMastersFile returns where this user stores the masters for a client file that cannot be changed.
func cachedMastersFile(clientFile string, cluster ashlar.ClusterID) (string, error) {
	name := "masters-" + cluster.String() + ".toml"
	if cluster.IsZero() {
		name = fmt.Sprintf("masters-%.16x.toml", sha256.Sum256([]byte(abs(clientFile))))
	}
	dir, err := CacheDir()
	return filepath.Join(dir, name), err
}

// CacheDir returns where this user keeps the files that Ashlar can recreate.
func CacheDir() (string, error) {
	if os.Geteuid() == 0 && os.Getenv("XDG_CACHE_HOME") == "" {
		return rootCacheDir, nil
	}
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "ashlar"), err
}

// addStoredMasters adds the masters that this user and this machine's node have stored. They are only more
// addresses to try, so a list that cannot be read is skipped.
func (c *Client) addStoredMasters() {
	var files []string
	if c.NodeFile != "" {
		files = append(files, MastersFile(filepath.Dir(c.NodeFile)))
	}
	if file, err := cachedMastersFile(c.File, c.Cluster); err == nil {
		files = append(files, file)
	}
	for _, file := range files {
		stored, _ := LoadMasters(file, c.Cluster)
		c.Masters = AppendAddrs(c.Masters, stored)
	}
}

// AppendAddrs appends the addresses of those masters that addrs lacks.
func AppendAddrs(addrs []string, masters []Master) []string {
	for _, m := range masters {
		if !slices.Contains(addrs, m.Addr) {
			addrs = append(addrs, m.Addr)
		}
	}
	return addrs
}

// MastersSaver returns a function that stores the masters of a cluster for the next user of a client file. The
// function updates the file. If it cannot, it stores the list in the user's cache directory, where LoadClient
// finds it. MastersSaver returns nil if there is no file. The logger may be nil.
func MastersSaver(clientFile string, cluster ashlar.ClusterID, log *slog.Logger) func(masters []string) {
	if clientFile == "" {
		return nil
	}
	clientFile = abs(clientFile)
	return func(masters []string) {
		if err := saveClientMasters(clientFile, cluster, masters); err != nil && log != nil {
			log.Warn("cannot store the cluster's current masters; update masters in the client file by hand", "file", clientFile, "masters", masters, "err", err)
		}
	}
}

func saveClientMasters(clientFile string, cluster ashlar.ClusterID, texts []string) error {
	masters, err := ParseMasters(texts)
	if err != nil {
		return err
	}
	fileErr := updateClientFile(clientFile, cluster, masters)
	if fileErr == nil {
		return nil
	}
	cache, err := cachedMastersFile(clientFile, cluster)
	if err == nil {
		err = SaveMasters(cache, cluster, masters)
	}
	if err != nil {
		return errors.Join(fileErr, err)
	}
	return nil
}
