// Package versioncmd implements `ashlar version` for this binary, and `ashlar upgrade` for the releases of the nodes.
package versioncmd
