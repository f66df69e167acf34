// Package cache locates the files that tests keep between runs.
package cache

import (
	"os"
	"path/filepath"
)

// Env is the environment variable that overrides the directory.
const Env = "ASHLAR_CACHE"

// Dir creates the directory of the cache and returns its absolute path. The default is
// ~/.cache/ashlar, as in the scripts.
func Dir() (string, error) {
	dir := os.Getenv(Env)
	if dir == "" {
		user, err := os.UserCacheDir()
		if err != nil {
			return "", err
		}
		dir = filepath.Join(user, "ashlar")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}
