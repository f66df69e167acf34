package enrol

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// mirrorSuffix ends the name of the second copy of a node's file. A node must not start without
// its list of revoked keys, so with only one copy a damaged sector would stop all its roles.
const mirrorSuffix = ".mirror"

// Open returns the ring of a node, with what its file has if that is there. The mirror replaces
// a damaged file, and its list of revoked keys replaces an older one. The mirror does not replace
// a missing file: an administrator removes the file to discard the certificate.
func Open(file string, cluster ashlar.ClusterID, name string, secret []byte) (*trust.Ring, error) {
	ring := trust.NewRing(secret, nil)
	c, t, err := readFile(file, cluster)
	if errors.Is(err, fs.ErrNotExist) {
		return ring, nil
	}
	if mc, mt, merr := readFile(file+mirrorSuffix, cluster); merr == nil {
		switch {
		case errors.Is(err, ashlar.Corrupt), errors.Is(err, ashlar.WrongCluster): // the cluster's name has no checksum
			c, t, err = mc, mt, nil
		case err == nil && c.Of(mt.Authority) && mt.Version > t.Version:
			t = mt
		}
	}
	if err != nil {
		return nil, err
	}
	ring.RestoreTrust(t)
	if c.Holder.Name == name { // a node that was renamed needs another
		ring.SetCredential(c)
	}
	return ring, nil
}

func readFile(file string, cluster ashlar.ClusterID) (*trust.Credential, *wire.Trust, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, nil, err
	}
	c, t, err := trust.Parse(text)
	if err != nil {
		return nil, nil, ashlar.E("read", ashlar.Corrupt, file, err)
	}
	if !c.OfCluster(cluster) {
		return nil, nil, ashlar.E("read", ashlar.WrongCluster, file, nil)
	}
	return c, t, nil
}

// mirrored reports whether a node's file and its mirror are equal.
func mirrored(file string) bool {
	text, err := os.ReadFile(file)
	second, secondErr := os.ReadFile(file + mirrorSuffix)
	return err == nil && secondErr == nil && bytes.Equal(text, second)
}

// Save writes a node's file and its mirror.
func Save(file string, c *trust.Credential, t *wire.Trust) error {
	text, err := c.Text(t)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := config.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	return config.WriteFile(file+mirrorSuffix, text, 0o600)
}
