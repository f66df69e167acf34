// Package configcmd implements `ashlar config`, which exports, compares and applies the configuration as one file.
package configcmd
