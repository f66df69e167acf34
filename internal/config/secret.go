package config

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// SecretMin is the shortest cluster secret, in bytes; what NewSecret makes is
// longer.
const SecretMin = 16

// NewSecret makes a cluster secret: 32 random bytes in hexadecimal digits.
func NewSecret() []byte {
	b := make([]byte, 32)
	rand.Read(b) // never fails
	return []byte(hex.EncodeToString(b))
}

// SameSecret reports whether two secret files are of the same cluster. One may be from before a rotation.
func SameSecret(a, b []byte) bool { return bytes.Equal(vault.Parse(a).First(), vault.Parse(b).First()) }

// ReadSecret reads a secret file, which only its owner may read.
func ReadSecret(file string) ([]byte, error) {
	fi, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &Error{Where: file, What: "the secret file does not exist",
			Want: "copy it from a node of the cluster, or create a new cluster with `ashlar install`"}
	}
	if err != nil {
		return nil, err
	}
	if err := Private(file, fi); err != nil {
		return nil, err
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	b = bytes.TrimSpace(b)
	if len(b) < SecretMin {
		return nil, &Error{Where: file, What: fmt.Sprintf("the secret is only %d bytes long", len(b)),
			Want: fmt.Sprintf("it must be at least %d bytes (`ashlar install` generates a suitable secret)", SecretMin)}
	}
	return b, nil
}

// UpdateSecretFile adds the secrets of rotations to a node's secret file, because administrators keep copies
// of that file for restores. It never removes a secret. It does nothing if file is empty.
func UpdateSecretFile(file string, secret []byte) error {
	all := vault.Parse(secret)
	if file == "" || len(all.All) == 1 {
		return nil
	}
	old, err := ReadSecret(file)
	if err != nil {
		return err
	}
	if !SameSecret(old, secret) {
		return errors.New("the secret file belongs to another cluster")
	}
	text := all.With(vault.Parse(old).All...).Text()
	if bytes.Equal(text, old) {
		return nil
	}
	if file, err = filepath.EvalSymlinks(file); err != nil { // the secret must stay on its encrypted device
		return err
	}
	fi, err := os.Stat(file)
	if err != nil {
		return err
	}
	return rewriteFile(file, fi, append(text, '\n'))
}

// Private refuses a file that other users may read. It accepts every file on Windows, where
// access control lists protect files and the mode is always 0666 or 0444.
func Private(file string, fi fs.FileInfo) error {
	if runtime.GOOS != "windows" && fi.Mode().Perm()&0o077 != 0 {
		return &Error{Where: file, What: fmt.Sprintf("the file contains a secret, but other users can access it (mode %04o)", fi.Mode().Perm()),
			Want: fmt.Sprintf("run: chmod 0600 %s", file)}
	}
	return nil
}

// WriteFile writes a file by rename, so that it is there whole or not at all, also if power
// is lost once it has returned. mode is exact, whatever the umask.
func WriteFile(file string, b []byte, mode fs.FileMode) error {
	return replaceFile(file, b, func(f *os.File) error { return f.Chmod(mode) })
}

// replaceFile is WriteFile with a function that sets the attributes of the new file.
func replaceFile(file string, b []byte, setAttributes func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(file), "."+filepath.Base(file)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	err = errors.Join(err, setAttributes(f), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		os.Remove(f.Name())
		return err
	}
	return vfs.OS.SyncDir(filepath.Dir(file))
}
