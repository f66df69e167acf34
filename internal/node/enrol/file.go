package enrol

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

// mirrorSuffix ends the name of the second copy of a node's file. A node must not start without
// its list of revoked keys, so with only one copy a damaged sector would stop all its roles.
const mirrorSuffix = ".mirror"

// Open returns the ring of a node, with what its file has if that is there. The mirror replaces
// a damaged or older file. The mirror does not replace
// a missing file: an administrator removes the file to discard the certificate.
func Open(file string, cluster ashlar.ClusterID, name string, secret []byte) (*trust.KeyRing, error) {
	return Machine{}.Open(file, cluster, name, secret)
}

// Open is the function [Open] on the machine m.
func (m Machine) Open(file string, cluster ashlar.ClusterID, name string, secret []byte) (*trust.KeyRing, error) {
	keyRing := trust.NewKeyRing(secret, nil)
	s, err := m.readFile(file, cluster)
	if errors.Is(err, fs.ErrNotExist) {
		return keyRing, nil
	}
	if mirror, merr := m.readFile(file+mirrorSuffix, cluster); merr == nil {
		switch {
		case errors.Is(err, ashlar.Corrupt), errors.Is(err, ashlar.WrongCluster): // the cluster's name has no checksum
			s, err = mirror, nil
		case err == nil && mirror.Trust.Version > s.Trust.Version:
			s = mirror
		}
	}
	if err != nil {
		return nil, err
	}
	if s.Credentials[0].Principal.Name != name { // a node that was renamed needs another
		s.Credentials = nil
	}
	keyRing.Restore(s)
	return keyRing, nil
}

func (m Machine) readFile(file string, cluster ashlar.ClusterID) (*trust.Stored, error) {
	text, err := m.files().Read(file)
	if err != nil {
		return nil, err
	}
	s, err := trust.ParseStored(text)
	if err != nil {
		return nil, ashlar.E("read", ashlar.Corrupt, file, err)
	}
	if !s.Credentials[0].OfCluster(cluster) {
		return nil, ashlar.E("read", ashlar.WrongCluster, file, nil)
	}
	return s, nil
}

// mirroredText returns the text of a node's file, or nil unless its mirror is equal.
func (m Machine) mirroredText(file string) []byte {
	text, err := m.files().Read(file)
	if second, secondErr := m.files().Read(file + mirrorSuffix); err != nil || secondErr != nil || !bytes.Equal(text, second) {
		return nil
	}
	return text
}

// save writes a node's file and its mirror.
func (m Machine) save(file string, s *trust.Stored) error {
	text, err := s.Text()
	if err != nil {
		return err
	}
	return m.saveText(file, text)
}

func (m Machine) saveText(file string, text []byte) error {
	if err := m.files().Write(file, text); err != nil {
		return err
	}
	return m.files().Write(file+mirrorSuffix, text)
}
